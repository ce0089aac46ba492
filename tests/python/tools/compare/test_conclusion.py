"""The conclusion of `redislock compare`: which strategy it recommends, and why."""

import dataclasses
import functools
import itertools
import re

import pytest

from redislock import load
from redislock._tools.compare.conclusion import conclude, notes
from redislock._tools.compare.record import Results
from redislock._tools.compare.sweep import Cell, GridPoint

POSTGRESQL = "postgresql://localhost/shop"


@functools.cache
def measure():
    return load.run("memory://", users=1, count=1, warmup=0)


def cell(strategy, *rates, users=64, lost=0, url="redis://localhost", **changes):
    """Return a real result with other values. `rates` are the withdrawals per second of each round."""
    consistency = dataclasses.replace(measure().consistency, passed=not lost, lost=lost)
    changes |= {"strategy": strategy, "url": url, "consistency": consistency}
    reports = [dataclasses.replace(measure(), throughput=rate, **changes) for rate in rates]
    return Cell(GridPoint(users), strategy, reports)


def advise(*cells, **changes):
    results = Results(load.LoadSettings(), [each.point for each in cells], 1, list(cells), **changes)
    return " ".join(sentence for sentence, _ in conclude(results))


LUA, LOCK, WATCH = ("lua", 65), ("lock", 10), ("watch", 5)
NAIVE = "Do not use naive: it paid out 235,161 that it did not deduct."


def test_fastest_strategy_is_compared_with_each_other_one():
    naive = cell("naive", 99, lost=235_161)
    assert advise(cell(*LOCK), cell(*LUA), cell(*WATCH), naive) == (
        f"Use lua: it is 6.5 times as fast as lock and 13 times as fast as watch. {NAIVE}"
    )


def test_another_strategy_is_recommended_only_if_it_is_clearly_faster():
    assert advise(cell("lua", 10), cell("lock", 20)).startswith("Use lock: it is 2.0 times as fast as lua.")
    assert advise(cell("lua", 10), cell("lock", 11)).startswith("Use lua. ")
    assert advise(cell("lua", 10, 30), cell("lock", 25, 60)).startswith("Use lua. ")  # ranges overlap
    assert advise(cell("lua", 10, 30), cell("lock", 50, 60)).startswith("Use lock: it is 2.8 times")


def giving_up(percent):
    """Return the fields of a report in which this share of the withdrawals gave up."""
    latency_all = dataclasses.replace(measure().latency_all, count=100)
    return {"statuses": {"ok": 100 - percent, "conflict": percent}, "latency_all": latency_all}


@pytest.mark.parametrize(
    ("results", "beginning"),
    [
        (
            [("watch", 95, 31), ("lock", 90, 6)],
            (
                "Use lock. In speed, it is a tie between lock and watch. "
                "lock gave up 6.0% of its withdrawals. watch gave up 31.0% of its withdrawals."
            ),
        ),
        ([("watch", 90, 0), ("lock", 95, 1)], "Use watch. In speed, it is a tie between watch and lock. No "),
        ([("watch", 95, 0), ("lock", 90, 0)], "Use lock. In speed, it is a tie"),
        ([("lua", 90, 2), ("lock", 95, 0)], "Use lua. In speed, it is a tie between lua and lock. lua gave"),
        ([("lua", 100, 0), ("lock", 115, 0), ("watch", 130, 9)], "Use lock. In speed, it is a tie"),
        ([("watch", 0, 100)], "watch gave up 100.0%"),
    ],
)
def test_ties_and_shares_that_gave_up_are_named_in_any_order(results, beginning):
    cells = [cell(name, rate, **giving_up(percent)) for name, rate, percent in results]
    [advice] = {advise(*each) for each in itertools.permutations(cells)}
    assert advice.startswith(beginning)


def test_sweep_names_the_largest_share_that_gave_up():
    assert "watch gave up as much as 9.0%" in advise(cell(*WATCH, users=1), cell(*WATCH, **giving_up(9)))


def test_limits_are_named_if_withdrawals_gave_up():
    settings = load.LoadSettings(max_retries=3, lock_wait=0.25)
    assert "max_retries (3), lock_wait (250 ms)" in advise(cell(*WATCH, **giving_up(9), settings=settings))
    assert "max_retries" not in advise(cell(*WATCH, **giving_up(1), settings=settings))


def test_strategy_without_successes_is_slower():
    assert advise(cell(*LUA), cell("watch", 0)).startswith("Use lua: it is faster than watch")
    for rate in (10, 30):
        alone = cell("lock", 10, users=1), cell("watch", rate, users=1)
        advice = advise(*alone, cell(*LOCK), cell("watch", 0))
        assert advice.startswith("Use lock: it is faster than watch")
        assert "tie" not in advice
    assert advise(cell("lua", 0), cell("watch", 0)) == "No money was lost."


def test_sweep_gives_a_range():
    many = cell(*LUA), cell(*LOCK)
    assert "lua: it is 1.5 to 6.5 times as" in advise(
        *many, cell("lua", 30, users=2), cell("lock", 20, users=2)
    )
    assert "lua: it is up to 6.5 times as" in advise(
        *many, cell("lua", 21, users=2), cell("lock", 20, users=2)
    )


def test_strategy_that_lost_money_is_never_recommended():
    assert advise(cell("lua", 65, lost=1), cell(*LOCK), cell(*WATCH)) == (
        "Use lock: it is 2.0 times as fast as watch. lua lost 1."
    )
    # With a single user, naive loses nothing.
    assert advise(cell(*LUA), cell(*LOCK), cell("naive", 99)).endswith(
        "Do not use naive: it can lose updates that other callers make between its read and its write."
    )


def test_each_server_has_its_own_recommendation():
    on_sql = [
        cell(name, rate, url=POSTGRESQL) for name, rate in (("for_update", 4), ("version", 3), ("atomic", 6))
    ]
    atomic = "use atomic: it is 1.5 times as fast as for_update and 2.0 times as fast as version."
    assert advise(*on_sql) == f"U{atomic[1:]} No money was lost."
    assert advise(cell(*LUA), cell(*LOCK), *on_sql) == (
        f"On Redis, use lua: it is 6.5 times as fast as lock. On PostgreSQL, {atomic} No money was lost."
    )
    assert advise(cell(*LUA), *on_sql) == f"On PostgreSQL, {atomic} No money was lost."
    assert advise(cell(*LUA), on_sql[0]) == "No money was lost."  # not comparable


def test_speeds_on_memory_are_not_compared():
    cells = [cell(name, rate, url="memory://") for name, rate in (LUA, ("lock", 90))]
    assert advise(*cells) == "Use lua. No money was lost."
    assert sum("not show which strategy is faster" in text for text, _ in notes(cells)) == 1


@pytest.mark.parametrize(
    ("changes", "reason"),
    [
        ({"settings": load.LoadSettings(rate=20)}, "There is no recommendation, because .*--rate. "),
        ({"statuses": {"ok": 5, "insufficient": 5}}, ""),  # refused withdrawals are cheaper
    ],
)
def test_incomparable_results_lead_to_no_recommendation(changes, reason):
    assert re.fullmatch(
        rf"{reason}No money was lost\.", advise(cell(*LUA, **changes), cell(*LOCK, **changes))
    )


def test_nothing_is_claimed_for_a_strategy_that_had_only_errors():
    failed = cell("lock", 0, statuses={}, errors={"timeout": {"count": 1, "first": "too late"}})
    advice = advise(cell(*LUA), failed, cell(*WATCH))
    assert re.match(r"Not compared, .* errors: lock\. Use lua: it is 13 times as fast as watch\. ", advice)
    assert advice.endswith(". lua and watch lost no money in the runs that were checked.")


def test_interrupted_comparison_only_names_losses():
    assert advise(cell(*LUA), cell(*LOCK), cell("naive", 99, lost=235_161), interrupted=True) == NAIVE


def test_incomplete_sweep_says_where_each_strategy_was_not_measured():
    grid, cells = [GridPoint(users) for users in (1, 2, 3)], [cell(*LUA, users=1)]
    results = Results(load.LoadSettings(), grid, 1, cells, interrupted=True, strategies=["lua", "lock"])
    assert list(conclude(results)) == [
        ("Not measured: lock.", True),
        ("Not measured (2 users and 3 users): lua.", True),
        ("lua lost no money in the runs that were checked.", False),
    ]


def test_note_says_that_losses_are_summed():
    rounds = cell("naive", 99, 98, lost=5, notes=())
    assert advise(rounds) == "Do not use naive: it paid out 10 that it did not deduct."
    assert [text for text, _ in notes([rounds])] == [
        "the table shows medians; money lost is the sum of all rounds"
    ]


@pytest.mark.parametrize(
    ("applies", "subject"),
    [
        (lambda point: point.users == 1, "1 user"),
        (lambda point: point.users > 3 and not point.rtt, "4 users and 5 users, no added latency"),
        (lambda point: point.users > 1, "12 of 15 combinations"),
        (lambda point: point.users == 1 or not point.rtt, "7 of 15 combinations"),
    ],
)
def test_note_does_not_list_every_combination(applies, subject):
    grid = [GridPoint(users, rtt=rtt) for rtt in (0, 0.001, 0.002) for users in range(1, 6)]
    cells = [dataclasses.replace(cell(*LUA, notes=("slow",) * applies(each)), point=each) for each in grid]
    assert list(notes(cells)) == [(f"{subject}: slow", None)]
