"""What the commands print if there are many keys."""

import json

import pytest
from shared.processes.command_line import OK, REFUSED, invoke
from shared.recovery.relay_steps import finish, step_until

from redislock._cli import _recovery_progress

TERMINAL = {"FORCE_COLOR": "1", "TERM": "xterm"}
HIDE_CURSOR, SHOW_CURSOR = "\x1b[?25l", "\x1b[?25h"


@pytest.fixture
def keys(raw, make_relay):
    """The keys of 2,500 balances on Redis. Recovery is off."""
    client = make_relay().stream.client
    keys = [client.keys(f"user-{number:04}")["balance"] for number in range(2500)]
    raw.mset(dict.fromkeys(keys, 1))
    return keys


@pytest.fixture
def run(own_server, database):
    def run(command, code=OK, **variables):
        options = ["--url", own_server.url, "--database", database, "--timeout", 30]
        return invoke(*command.split(), *options, code=code, **variables)

    return run


def test_reconcile_prints_counts_and_100_rows_but_json_has_all(keys, run, raw):
    run("recovery enable")
    raw.delete(*keys[:150])
    raw.incr(keys[-1])
    text = run("reconcile", REFUSED).stdout
    assert [each for each in keys if each in text] == keys[:100]
    for part in ("151 differ", "0 are only on Redis", "150 only in the copy", "--json"):
        assert part in text
    assert len(json.loads(run("reconcile --json", REFUSED).stdout)) == 151


@pytest.mark.parametrize("variables", [{}, TERMINAL], ids=["lines", "bar"])
def test_long_activities_show_their_progress(keys, run, raw, monkeypatch, variables):
    def check(command, progress):
        result = run(command, **variables)
        assert progress in result.stderr
        assert progress not in result.stdout
        assert ("━" in result.stderr) == bool(variables)
        assert result.stderr.count(HIDE_CURSOR) == result.stderr.count(SHOW_CURSOR)
        return result

    monkeypatch.setattr(_recovery_progress, "_INTERVAL", 0)
    check("recovery enable", "copying: 2,5")  # SCAN can return a key twice
    assert json.loads(check("reconcile --json", "comparing: 2,500 of 2,500 keys").stdout) == []
    raw.flushall()
    check("relay --once", "restoring: 2,500 keys")
    output = check("reconcile --trust database --yes --force", "restoring: 2,500 keys").stderr
    before_question = output[: output.index("warning:")]
    assert before_question.count(HIDE_CURSOR) == before_question.count(SHOW_CURSOR)


def test_no_line_is_printed_before_it_is_due(keys, run, monkeypatch):
    monkeypatch.setattr(_recovery_progress, "_INTERVAL", 1000)
    assert run("recovery enable").stderr == ""


def test_bar_disappears_if_another_relay_ends_the_restore(keys, make_relay, raw, monkeypatch, capsys):
    for name, value in TERMINAL.items():
        monkeypatch.setenv(name, value)
    relay = make_relay(switch_on=True)
    relay.progress = _recovery_progress.choose_progress()
    raw.flushall()
    step_until(relay, lambda: HIDE_CURSOR in capsys.readouterr().err)
    finish(make_relay())
    assert relay.drain(30)
    assert SHOW_CURSOR in capsys.readouterr().err
