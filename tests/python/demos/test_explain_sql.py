"""Races on PostgreSQL: the interleaving is always the same, and the result names what prevented a loss."""

import json
import re

import pytest
from shared.processes.command_line import invoke
from shared.servers.sql_query import query

from redislock import sql
from redislock.demos._explain import sql as sql_race


def run_race(postgres, strategy, **options):
    return sql_race.run(postgres.url, strategy=strategy, **options)


def test_for_update_waits_for_the_row_lock(postgres):
    race = run_race(postgres, "for_update")
    assert [(each.buyer, each.text.action) for each in race.steps] == [
        ("A", "locks the row, reads 5"),
        ("B", "waits for the row"),
        ("A", "UPDATE: 5 - 1 = 4"),
        ("B", "gets the lock, reads 4"),
        ("B", "UPDATE: 4 - 1 = 3"),
    ]
    assert "row locked" in race.steps[1].text.prevented
    assert (
        race.steps[0].commands[1]
        == "SELECT balance FROM redislock_accounts WHERE user_id = 'shared' FOR UPDATE"
    )
    assert (race.end, race.withdrawn, race.consistency.summary) == (3, 2, "passed")


def test_only_one_buyer_waits_for_the_row_lock_at_a_time(postgres):
    # If two waited, PostgreSQL could choose either.
    race = run_race(postgres, "for_update", buyers=4, balance=3)
    assert [(each.buyer, each.text.action.partition(" ")[0]) for each in race.steps] == [
        ("A", "locks"),
        *(("B", "waits"), ("A", "UPDATE:"), ("B", "gets")),
        *(("C", "waits"), ("B", "UPDATE:"), ("C", "gets")),
        *(("D", "waits"), ("C", "UPDATE:"), ("D", "gets")),
    ]
    assert [str(each.status) for each in race.results.values()] == ["ok", "ok", "ok", "insufficient"]
    assert race.consistency.passed


def test_version_reads_again_after_a_conflict(postgres):
    race = run_race(postgres, "version", balance=1)
    assert re.search("version .* the 0 that B read.* A changed", race.steps[3].text.prevented)
    assert [str(each.status) for each in race.results.values()] == ["ok", "insufficient"]
    assert race.consistency.passed


def test_atomic_and_serializable(postgres):
    atomic = run_race(postgres, "atomic", buyers=3)
    assert [each.text.action for each in atomic.steps] == [
        "UPDATE: 5 - 1 = 4",
        "UPDATE: 4 - 1 = 3",
        "UPDATE: 3 - 1 = 2",
    ]
    assert "one statement" in atomic.steps[1].text.prevented
    serializable = run_race(postgres, "serializable")
    assert "SQLSTATE 40001" in next(each.text.prevented for each in serializable.steps if each.text.prevented)
    assert serializable.results["B"].attempts == 2
    assert atomic.consistency.passed
    assert serializable.consistency.passed


def test_naive_loses_an_update(postgres):
    race = run_race(postgres, "naive")
    assert race.consistency.summary == "lost 1"
    assert "B overwrites the withdrawal of A" in race.steps[3].text.lost


@pytest.mark.parametrize("strategy", ["for_update", "version", "serializable", "naive"])
def test_race_is_reproducible_and_deletes_its_accounts(postgres, strategy):
    first, second = (run_race(postgres, strategy, buyers=3, balance=2) for _ in range(2))
    assert first.as_dict() == second.as_dict()
    assert (
        query(postgres.url, "SELECT user_id FROM redislock_accounts WHERE substr(user_id, 1, 8) = 'explain-'")
        == []
    )


def explain(*arguments):
    return invoke("explain", *arguments)


def test_command(postgres, tmp_path):
    result = explain("for_update", "--url", postgres.url, "--svg", str(tmp_path / "r.svg"))
    assert (result.exit_code, result.stderr) == (0, "")
    assert "SAVED: row locked: B gets no reply" in result.stdout
    assert "FOR UPDATE" in (tmp_path / "r.svg").read_text(encoding="utf-8")
    lost = explain("naive", "--url", postgres.url, "--json")
    assert lost.exit_code == 0, "a loss by naive is expected"
    assert json.loads(lost.stdout)["consistency"]["lost"] == 1


@pytest.mark.ci
def test_command_starts_a_private_postgres():
    on_temporary = explain("version")
    assert on_temporary.exit_code == 0
    assert on_temporary.stdout.startswith("PostgreSQL")


def test_command_creates_missing_tables(postgres):
    import psycopg

    with psycopg.connect(postgres.url, autocommit=True) as admin:
        admin.execute("DROP DATABASE IF EXISTS bare")
        admin.execute("CREATE DATABASE bare")
    url = postgres.url.replace("/postgres?", "/bare?")
    assert explain("atomic", "--url", url).exit_code == 0
    with sql.connect(url) as client:
        assert client.health()
