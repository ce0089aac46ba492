"""The command `redislock quota`."""

import json
from datetime import date

import pytest
from command_line import OK

import redislock


@pytest.fixture
def client(server):
    with redislock.Client(server.url) as client:
        yield client


@pytest.fixture
def cli(cli):
    """Run `redislock quota` for a quota of this test, with a limit of 1,000."""
    return lambda *arguments: cli("quota", "USER", "1000", *arguments)


def remaining(result):
    assert result.exit_code == OK, result.output
    return json.loads(result.stdout)["remaining"]


def test_shows_what_is_left_and_when_the_next_period_begins(cli, client, user):
    quota = client.quota(user, 1000)
    quota.acquire(40)
    begins = quota.peek().reset_at
    result = cli()
    assert result.exit_code == OK
    assert result.stdout == (
        f"{user} has 960 of 1,000 left; the next month begins {begins:%Y-%m-%d} 00:00+00:00\n"
    )
    found = json.loads(cli("--json").stdout)
    assert 0 < found.pop("reset_after") <= 31 * 86400
    assert found == {
        "name": user,
        "limit": 1000,
        "used": 40,
        "remaining": 960,
        "reset_at": begins.isoformat(),
    }


def test_period_is_that_of_the_options(cli, client, user):
    start = date(2026, 1, 17)
    client.quota(user, 1000, "year", start=start, tz="Asia/Tokyo").acquire(40)
    result = cli("--per", "year", "--start", "2026-01-17", "--tz", "Asia/Tokyo", "--json")
    assert remaining(result) == 960
    assert json.loads(result.stdout)["reset_at"].endswith("-01-17T00:00:00+09:00")
    for per in ("year", "hour"):
        assert remaining(cli("--per", per, "--json")) == 1000


def test_nothing_left_is_no_error(cli, client, user):
    client.quota(user, 1000).acquire(1000)
    assert cli().stdout.startswith(f"{user} has 0 of 1,000 left; ")
    assert cli().exit_code == OK


def test_reset(cli, client, user):
    client.quota(user, 1000).acquire(900)
    assert remaining(cli("--reset", "--json")) == 1000
