"""Draw docs/figures/lock-fence.svg: a fencing token stops a holder that was paused past its lease.

    python docs/figures/make_locks.py

The style is that of the diagrams of `redislock explain`, for light and dark pages.
"""

from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

from redislock.demos._explain.diagram import _STYLE as STYLE
from redislock.demos._explain.diagram import _arrow as arrow
from redislock.demos._explain.diagram import _text as text

PICTURE = Path(__file__).with_name("lock-fence.svg")
TITLE = "The storage rejects the fencing token of a holder whose lease has ended"

# The lifelines, from left to right.
A, LOCK, B, STORE = range(4)
HEADS = (
    ("worker A", "head"),
    ("lock on Redis", "server"),
    ("worker B", "head"),
    ("storage", "server"),
)
# Pixels: margin, distance of lifelines, y of the first step, height of a call and of a line of text.
EDGE, LANE, TOP, ROW, LINE = 96, 200, 112, 58, 24


class Call(NamedTuple):
    """A request and its reply, and what the receiver stores afterwards."""

    sender: int
    receiver: int
    request: str
    reply: str
    stored: str


class Note(NamedTuple):
    """A note across the diagram."""

    kind: str
    text: str


class Label(NamedTuple):
    """A word on a lifeline."""

    lifeline: int
    text: str


STEPS = (
    Call(A, LOCK, "acquire", "acquired, token 41", "A"),
    Label(A, "paused"),
    Note("balance", "A is paused for longer than its lease: garbage collection, swapping, SIGSTOP"),
    Call(B, LOCK, "acquire", "acquired, token 42", "B"),
    Call(B, STORE, "read, token 42", "the data", "42"),
    Label(A, "resumed"),
    Call(A, STORE, "write, token 41", "rejected", "42"),
    Note("saved", "With the token in each read and write: the storage has seen 42, so it rejects 41"),
    Note("lost", "Without it: A would change the data that B has read"),
)


def column(number: int) -> int:
    """Return the x coordinate of a lifeline."""
    return EDGE + LANE * number


WIDTH = column(len(HEADS) - 1) + EDGE


def call(step: Call, y: int) -> Iterator[str]:
    """Draw a request and its reply, labelled next to the sender."""
    here, there = column(step.sender), column(step.receiver)
    middle = here + (LANE / 2 if there > here else -LANE / 2)
    yield text(middle, y - 6, step.request, "ink code", "middle")
    yield arrow(here, there, y)
    yield text(middle, y + 20, step.reply, "ink code", "middle")
    yield arrow(there, here, y + 26, dashed=True)
    width = 10 * len(step.stored) + 16
    yield f'<rect class="balance" x="{there - width / 2:g}" y="{y + 1}" width="{width}" height="24" rx="12"/>'
    yield text(there, y + 18, step.stored, "ink strong", "middle")


def note(step: Note, y: int) -> Iterator[str]:
    """Draw a note."""
    yield f'<rect class="{step.kind}" x="24" y="{y - 20}" width="{WIDTH - 48}" height="29" rx="6"/>'
    yield text(36, y, step.text, "ink note")


def label(step: Label, y: int) -> Iterator[str]:
    """Write a word on a lifeline."""
    x = column(step.lifeline)
    yield f'<rect class="paper" x="{x - 34}" y="{y - 15}" width="68" height="20"/>'
    yield text(x, y, step.text, "faint strong", "middle")


def body() -> tuple[list[str], int]:
    """Return the SVG elements of all steps, and the y coordinate below them."""
    lines: list[str] = []
    y = TOP
    for step in STEPS:
        if isinstance(step, Call):
            lines += call(step, y)
            y += ROW
        elif isinstance(step, Label):
            lines += label(step, y)
            y += LINE + 8
        else:
            lines += note(step, y)
            y += LINE + 14
    return lines, y - 14  # without the gap after the last note


def draw() -> str:
    """Return the diagram as SVG."""
    lines, height = body()
    heads: list[str] = []
    for number, (name, kind) in enumerate(HEADS):
        x = column(number)
        heads.append(f'<line class="life" x1="{x}" y1="84" x2="{x}" y2="{height - 84}"/>')
        heads.append(f'<rect class="{kind}" x="{x - 62}" y="52" width="124" height="32" rx="6"/>')
        heads.append(text(x, 73, name, "ink strong", "middle"))
    size = f'viewBox="0 0 {WIDTH} {height}" width="{WIDTH}" height="{height}"'
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" {size} role="img" aria-label="{TITLE}">',
        f"<title>{TITLE}</title>",
        f"<style>{STYLE.replace('LIGHT', 'none').replace('DARK', 'none')}</style>",
        f'<rect class="paper" width="{WIDTH}" height="{height}"/>',
        text(24, 32, TITLE, "ink title"),
        *heads,
        *lines,
        "</svg>",
    ]
    return "\n".join(parts) + "\n"


if __name__ == "__main__":
    PICTURE.write_text(draw(), encoding="utf-8")
