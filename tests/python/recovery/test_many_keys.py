"""What the commands print if there are many keys."""

import json

import pytest
from command_line import OK, REFUSED, invoke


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
