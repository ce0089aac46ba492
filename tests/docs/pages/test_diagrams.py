"""The diagrams in docs/diagrams are up to date and show the commands that are really sent. Needs no Java."""

import json
import re
import runpy
import xml.etree.ElementTree as ET
from pathlib import Path

import pytest
import redis
from shared.processes.command_line import invoke

from redislock import Client
from redislock.demos._explain import redis as redis_race
from redislock.demos._explain import sql as sql_race

TOP = Path(__file__).parents[3]
DIAGRAMS = TOP / "docs" / "diagrams"
SOURCES = sorted(DIAGRAMS.glob("*.puml"))


def test_diagrams_are_up_to_date():
    script = runpy.run_path(str(DIAGRAMS / "make.py"))
    manifest = json.loads((DIAGRAMS / "manifest.json").read_text(encoding="utf-8"))
    assert manifest == script["describe"](), "run docs/diagrams/make.py"


def test_every_diagram_has_a_source():
    names = {each.stem for kind in ("png", "svg") for each in DIAGRAMS.glob(f"*.{kind}")}
    assert names == {each.stem for each in SOURCES}


@pytest.mark.parametrize("source", SOURCES, ids=lambda source: source.stem)
def test_diagram_was_drawn_without_an_error(source):
    text = source.read_text(encoding="utf-8")
    svg = ET.parse(source.with_suffix(".svg"))
    text_in_svg = "".join(svg.getroot().itertext()).replace("\N{NO-BREAK SPACE}", " ")
    assert re.search(r"^title (.+)$", text, re.MULTILINE)[1] in text_in_svg
    assert "syntax error" not in text_in_svg.lower()


SQL_COMMANDS = {"BEGIN", "SELECT", "UPDATE", "INSERT", "COMMIT", "ROLLBACK"}


def commands_drawn(source, relevant=None):
    """Return the commands in a diagram's messages, with their senders, up to the first separator."""
    first_part = source.read_text(encoding="utf-8").split("\n== ")[0]
    drawn = []
    for caller, message in re.findall(r"^([AB]) -> R: (.+)$", first_part, re.MULTILINE):
        commands = re.findall(r"(?:^|; |\\n)([A-Z]+)\b", message.replace('""', ""))
        drawn.append((caller, tuple(word for word in commands if relevant is None or word in relevant)))
    return drawn


@pytest.mark.parametrize("strategy", ["naive", "lua", "lock", "watch"])
def test_diagram_shows_the_commands_on_the_wire(server, strategy):
    race = redis_race.run(server.url, strategy=strategy, balance=5, amount=3, buyers=2)
    sent = [(step.buyer, tuple(each.split()[0] for each in step.commands)) for step in race.steps]
    assert commands_drawn(DIAGRAMS / f"{strategy}.puml") == sent


@pytest.mark.parametrize("strategy", ["for_update", "version", "atomic", "serializable"])
def test_diagram_shows_the_statements_of_a_sql_strategy(postgres, strategy):
    race = sql_race.run(postgres.url, strategy=strategy, balance=5, amount=3, buyers=2)
    drawn = commands_drawn(DIAGRAMS / f"{strategy}.puml", SQL_COMMANDS)
    for name in "AB":
        steps = [step for step in race.steps if step.buyer == name and step.text.reply != "none yet"]
        sent = [each.split()[0] for step in steps for each in step.commands]
        assert [each for caller, commands in drawn if caller == name for each in commands] == sent


# --- commands of scripts, read with MONITOR ---------------------------------------------------------


def commands_in_note(source):
    """Return the commands in the first note about a script."""
    text = source.read_text(encoding="utf-8")
    (note, *_) = re.findall(r"^note over R \$KEPT\n(.+?)\nend note$", text, re.MULTILINE | re.DOTALL)
    return [each for line in re.findall(r'""(.+?)""', note) for each in re.findall(r"(?:^|; )([A-Z]+)", line)]


@pytest.fixture
def idle_server(start_server):
    """The URL of a server that nothing else uses, and a redis-py client."""
    url = start_server(port=0).url
    with redis.Redis.from_url(url, decode_responses=True) as raw:
        yield url, raw


def monitored_commands(raw, call):
    """Return the commands that scripts call during a call."""
    commands = []
    with raw.monitor() as monitor:
        call()
        raw.echo("the end")
        while (each := monitor.next_command())["command"] != "ECHO the end":
            if each["client_type"] == "lua":
                commands.append(each["command"].split()[0])
    return commands


def is_subsequence(drawn, sent):
    """Return whether all commands in the diagram were sent, in this order."""
    remaining = iter(sent)
    return all(each in remaining for each in drawn)


def test_diagram_of_lua_shows_the_commands_of_the_script(idle_server):
    url, raw = idle_server
    with Client(url) as client:
        client.init("alice", 5)
        sent = monitored_commands(raw, lambda: client.withdraw_lua("alice", 3))
    # LTRIM is called only if the history is full.
    drawn = [each for each in commands_in_note(DIAGRAMS / "lua.puml") if each != "LTRIM"]
    assert drawn == sent


def test_diagram_of_lock_shows_the_commands_of_the_commit(idle_server):
    url, raw = idle_server
    with Client(url) as client:
        client.init("alice", 5)
        sent = monitored_commands(raw, lambda: client.withdraw_lock("alice", 3, lease=60))
    assert commands_in_note(DIAGRAMS / "lock.puml") == sent


def test_diagram_of_the_sale_shows_the_commands_of_the_script(idle_server):
    url, raw = idle_server
    with Client(url, change_stream=True) as client:
        stock = client.stock("lamp")
        stock.set(2)
        sent = monitored_commands(raw, lambda: stock.order(1, "a"))
    drawn = commands_in_note(DIAGRAMS / "flash_sale.puml")
    assert drawn
    assert is_subsequence(drawn, sent)


def test_diagram_of_the_outbox_shows_the_commands_of_the_relay(idle_server, tmp_path):
    url, raw = idle_server
    with Client(url, change_stream=True) as client:
        stock = client.stock("lamp")
        stock.set(1)
        stock.order(1, "a")
    relay = ["relay", "--once", "--url", url, "--database", f"sqlite:///{tmp_path}/orders.db"]
    sent = monitored_commands(raw, lambda: invoke(*relay))
    text = (DIAGRAMS / "outbox.puml").read_text(encoding="utf-8")
    drawn = re.findall(r'^W -> R: .*""(X[A-Z]+) ', text, re.MULTILINE)
    assert drawn == ["XRANGE", "XTRIM"]
    assert is_subsequence(drawn, sent)
