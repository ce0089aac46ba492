"""Read the numbered steps of the guides for operators.

Each step ends with a marker that readers do not see, such as `<!-- step: wait replica -->`. Only the marker
decides what a test does. Commands, links and numbers come from the visible text, so that they are tested.

    run PLACE                 run the step's first command on the machines of `Operator._places`
    run-with-fallback PLACE   the same; if it prints the step's "quoted message", also run the second command
    wait PLACE                repeat the command until it prints each `code span` that follows it
    wait-for-values PLACE     repeat it while the field of the next `code span` has a value besides the others
    stop PLACE                if the server runs, run the command, and wait until its process has ended
    start-or-repair PLACE     if the server exits, do the numbered step of the linked section, and start again
    follow                    perform the linked section
    follow-from-step          the same, from the step whose number the text names
    do ACTION                 call this entry of `Operator.actions`

`if-stopped` after a place skips the machines on which the command's server runs.
"""

import dataclasses
import re

from shared.examples.acl_rules import DOCS

PROCEDURES = (DOCS / "how-to" / "own-server.md").read_text(encoding="utf-8")
MOVE = (DOCS / "how-to" / "move-to-a-cluster.md").read_text(encoding="utf-8")
COMMAND = re.compile(
    r"`((?:redis-cli|redis-server|REDISLOCK_URL=\S+|cp|rm|find|grep|sed|printf|export) [^`]+)`"
)
CODE = re.compile(r"`(.+?)`")
MARKED_STEP = re.compile(
    r"(?P<text>.+) <!-- step: (?P<kind>\S+)(?: (?P<target>\S+))?(?P<if_stopped> if-stopped)? -->"
)


@dataclasses.dataclass(frozen=True)
class Step:
    text: str
    kind: str
    target: str | None  # a place or an action
    if_stopped: bool

    @property
    def commands(self):
        return COMMAND.findall(self.text)

    @property
    def expected(self):
        """The code spans after the first command."""
        return CODE.findall(self.text, COMMAND.search(self.text).end())

    @property
    def message(self):
        return re.search(r'"(.+?)"', self._prose)[1]

    @property
    def linked_title(self):
        return re.search(r"\[(.+?)\]\(", self._prose)[1]

    @property
    def linked_number(self):
        return int(re.search(r"\d+", self._prose)[0])

    @property
    def _prose(self):
        return CODE.sub("", self.text)


def steps_of(title, part=0):
    """Return the steps of a section's numbered list. `part` chooses one of several lists."""
    [section] = re.findall(rf"(?ms)^#+ {re.escape(title)}\n\n(.*?)(?=^##|\Z)", f"{PROCEDURES}\n{MOVE}")
    steps = [paragraph for paragraph in section.split("\n\n") if paragraph.startswith("1. ")][part]
    return [_parse(" ".join(step.split())) for step in re.split(r"(?m)^\d+\. ", steps)[1:]]


def _parse(line):
    found = MARKED_STEP.fullmatch(line)
    assert found, f"this step must end with a marker, see {__file__}: {line}"
    return Step(found["text"], found["kind"], found["target"], bool(found["if_stopped"]))
