"""`load.run`: figures, consistency check, and deletion of the accounts.

With `rate`, it is an open loop: calls are due at fixed times, even if earlier calls have not ended.
"""

import json
import os
import signal

import pytest

import redislock
from redislock import load

SHORT = {"count": 200, "warmup": 0, "users": 16}
SAFE_STRATEGIES = ("lua", "lock", "watch")


@pytest.fixture(params=["server", "memory"])
def url(request, server):
    return server.url if request.param == "server" else "memory://"


class BalanceChanger:
    """Changes the accounts of a run after it has ended and before they are checked."""

    def __init__(self, raw, prefix, change):
        self.raw, self.prefix, self.change, self.done = raw, prefix, change, False

    def __call__(self, progress):
        if progress.phase == "over" and not self.done:
            self.done = True
            [balance] = self.raw.keys(f"{self.prefix}:load-*:balance")
            self.change(balance, balance.replace(":balance", ":history"))


@pytest.mark.parametrize("strategy", SAFE_STRATEGIES)
def test_safe_strategy_passes_under_contention(url, strategy):
    report = load.run(url, strategy=strategy, accounts=3, keys="zipf", jitter=2, **SHORT)
    assert report.consistency.summary == "passed"
    assert report.strategy == strategy
    assert report.statuses["ok"] > 0
    assert set(report.statuses) <= {"ok", "conflict", "lock_busy"}
    assert report.attempts >= sum(report.statuses.values())
    assert report.errors == {}
    assert not report.interrupted


def test_naive_loses_money_under_contention(url):
    report = load.run(url, strategy="naive", **SHORT)
    assert not report.consistency.passed
    assert report.consistency.summary == f"lost {report.consistency.lost:,}"
    assert report.consistency.lost % 3 == 0  # every withdrawal takes 3
    assert "lost" in report.consistency.detail


def test_figures_are_consistent(url):
    progress = []
    report = load.run(url, strategy="lua", users=16, duration=0.12, warmup=0, on_progress=progress.append)
    assert [each.fraction for each in progress] == sorted(each.fraction for each in progress)
    latency = report.latency
    assert 0 < latency.min <= latency.p50 <= latency.p95 <= latency.p99 <= latency.p999 <= latency.max < 5
    assert latency.count == report.statuses["ok"]
    assert report.latency_all.count == sum(report.statuses.values())
    assert 0.12 <= report.elapsed < 1
    # Throughput counts operations that end in the window, statuses those that start in it.
    assert abs(round(report.throughput * report.elapsed) - report.statuses["ok"]) <= 16


def test_count_is_exact(url):
    report = load.run(url, strategy="lua", count=777, warmup=0, users=10, balance=10_000)
    assert report.statuses == {"ok": 777}
    assert report.consistency.passed


def test_exhausted_balance_is_reported(url):
    report = load.run(url, strategy="lua", count=50, warmup=0, balance=31, amount=3)
    assert report.statuses == {"ok": 10, "insufficient": 40}
    assert report.consistency.summary == "passed"
    assert any("ran out" in note for note in report.notes)


@pytest.mark.parametrize("strategy", load.STRATEGIES)
def test_single_user_has_no_conflicts_and_round_trips_and_statements_are_counted(url, strategy):
    report = load.run(url, strategy=strategy, users=1, count=50, warmup=0)
    assert report.consistency.summary == "passed"
    assert report.attempts == report.statuses["ok"] == 50
    assert load.NO_CONFLICT in report.notes
    if strategy in SAFE_STRATEGIES:
        round_trips, statements = {"lua": (1, 1), "lock": (2, 7), "watch": (2, None)}[strategy]
        assert report.round_trips == 50 * round_trips
        # watch may also send UNWATCH or LTRIM. MULTI and EXEC count as statements.
        assert report.statements == 50 * statements if statements else report.statements >= 50 * 8


def test_rtt_is_added_to_each_round_trip(url):
    lua = load.run(url, strategy="lua", users=2, accounts=2, keys="uniform", count=4, warmup=0, rtt=0.01)
    watch = load.run(url, strategy="watch", users=2, accounts=2, keys="uniform", count=4, warmup=0, rtt=0.01)
    assert lua.settings.rtt == 0.01
    assert 0.01 <= lua.latency.min < lua.latency.p50 * 1.01  # p50 is rounded
    assert watch.latency.min >= 0.02
    assert lua.consistency.passed
    assert watch.consistency.passed


@pytest.mark.timing
@pytest.mark.parametrize(
    ("url", "processes"), [("server", 1), ("memory", 1), ("server", 2)], indirect=["url"]
)
def test_open_loop_keeps_its_rate_and_measures_from_the_due_time(url, processes):
    report = load.run(url, strategy="lua", users=16, rate=500, duration=0.4, warmup=0.1, processes=processes)
    assert report.settings.rate == 500
    # On a busy machine the window may end late, and more calls are due in it. Not all processes end together.
    tolerance = 2 if processes == 1 else 20
    assert report.statuses["ok"] + report.missed == pytest.approx(500 * report.elapsed, abs=tolerance)
    assert report.missed <= 10
    assert report.latency.count == report.service.count
    assert report.latency.p50 >= report.service.p50 * 0.99
    assert report.consistency.passed


def test_open_loop_reports_calls_that_never_started(url):
    report = load.run(url, strategy="lua", users=1, rate=1000, rtt=0.005, duration=0.2, warmup=0)
    assert report.missed > 100  # 200 are due; one user makes at most 80, half of them late
    assert any("never started" in note for note in report.notes)
    assert report.latency.p50 > 2 * report.service.p50
    closed = load.run(url, strategy="lua", **SHORT)
    assert (closed.missed, closed.settings.rate, closed.service) == (0, None, closed.latency)


def test_default_seed_and_balance_are_reported(url):
    report = load.run(url, count=1, warmup=0)
    assert isinstance(report.settings.seed, int)
    assert report.settings.balance >= 1_000_000


def test_max_contenders_is_lifted_unless_the_url_has_it(monkeypatch):
    monkeypatch.setenv("REDISLOCK_URL", "memory://?max_contenders=3")
    assert load.run(count=1, warmup=0).settings.max_contenders == 3
    assert load.run("memory://", count=1, warmup=0).settings.max_contenders == 1_000_000


def test_withdrawn_amount_includes_all_accounts_and_the_warmup(url):
    report = load.run(url, count=50, warmup=0, amount=7, accounts=4, keys="uniform")
    assert report.withdrawn == 50 * 7
    report = load.run(url, count=50, warmup=0.05, amount=7)
    assert report.withdrawn > report.statuses["ok"] * 7


def test_progress_is_reported(url):
    def stop(progress):
        raise LookupError(progress.phase)

    with pytest.raises(LookupError, match="warming"):
        load.run(url, strategy="lua", warmup=60, on_progress=stop)
    progress = []
    load.run(url, strategy="lua", on_progress=progress.append, **SHORT)
    assert (progress[-1].phase, progress[-1].fraction) == ("over", 1)
    assert progress[-1].throughput > 0
    assert progress[-1].operations == progress[-1].statuses["ok"]


def test_report_can_be_converted_to_json(url):
    report = load.run(url, strategy="watch", **SHORT)
    parsed = json.loads(json.dumps(report.as_dict()))
    assert parsed["consistency"] == {
        "summary": "passed",
        "passed": True,
        "unknown": 0,
        "lost": 0,
        "detail": "",
    }
    assert parsed["latency"]["p999"] == report.latency.p999
    assert parsed["latency"] == vars(report.latency)
    assert parsed["settings"]["strategy"] == "watch"


# --- money is lost on purpose


@pytest.mark.parametrize("difference", [7, -5])
def test_changed_balance_is_found(server, raw, user, difference):
    changer = BalanceChanger(raw, user, lambda balance, _: raw.incrby(balance, difference))
    report = load.run(server.url, strategy="lua", prefix=user, on_progress=changer, **SHORT)
    assert changer.done
    assert report.consistency.summary == f"lost {abs(difference)}"


@pytest.mark.parametrize(
    ("make_change", "expected"),
    [
        (lambda raw: lambda balance, _: raw.delete(balance), "no longer exists"),
        (lambda raw: lambda balance, _: raw.set(balance, "plenty"), "does not hold a balance"),
        (lambda raw: lambda balance, _: raw.set(balance, "-05"), "does not hold a balance"),
        (lambda raw: lambda _, history: raw.lpop(history), "newest history entry"),
        (lambda raw: lambda _, history: raw.lset(history, 3, "1 1 1 lua"), "history is inconsistent"),
        (lambda raw: lambda _, history: raw.lset(history, 3, "nonsense"), "not from redislock"),
        (lambda raw: lambda _, history: raw.delete(history), "history adds up to 0"),
        (lambda raw: lambda _, history: raw.rpop(history), "history adds up to"),
    ],
)
def test_other_changes_of_the_accounts_are_found(server, raw, user, make_change, expected):
    changer = BalanceChanger(raw, user, make_change(raw))
    report = load.run(
        server.url, strategy="lua", prefix=user, on_progress=changer, count=100, warmup=0, users=4
    )
    assert changer.done
    assert not report.consistency.passed
    assert expected in report.consistency.detail
    assert raw.keys(f"{user}*") == []


@pytest.mark.ci
def test_stalled_server_makes_outcomes_unknown(own_server):

    def stall(progress):
        if progress.phase != "measuring" or not progress.statuses:
            return  # until the connection is ready, nothing is sent that could have an unknown outcome
        if progress.operations == sum(progress.statuses.values()):
            os.kill(own_server.pid, signal.SIGSTOP)
        else:  # a withdrawal has ended with an error
            os.kill(own_server.pid, signal.SIGCONT)
            raise KeyboardInterrupt

    with pytest.raises(load.Interrupted) as caught:
        load.run(own_server.url, strategy="lua", users=8, duration=60, warmup=0, timeout=1, on_progress=stall)
    report = caught.value.report
    assert report.consistency.passed
    assert report.consistency.unknown > 0
    assert report.consistency.summary == f"passed, {report.consistency.unknown} unknown"
    assert report.errors["outcome_unknown"]["count"] == report.consistency.unknown
    assert "may or may not" in report.errors["outcome_unknown"]["first"]
    assert report.latency_all.max >= 0.99
    errors = sum(each["count"] for each in report.errors.values())
    assert report.gave_up == errors / (errors + report.statuses.get("ok", 0))


@pytest.mark.ci
def test_timeouts_before_the_last_retry_count_as_gave_up(server):
    # At most one withdrawal succeeds in each round trip, and there is time for only 5 attempts.
    report = load.run(server.url, strategy="watch", users=32, count=32, warmup=0, rtt=0.1, timeout=1)
    assert "conflict" not in report.statuses
    assert report.gave_up == 1 - report.statuses.get("ok", 0) / 32 > 0.5
    assert report.consistency.passed


@pytest.mark.ci
def test_dead_server_raises_an_error(own_server):

    def kill(progress):
        if own_server.running:
            own_server.kill()

    with pytest.raises((redislock.ConnectionError, redislock.TimeoutError)):
        load.run(own_server.url, strategy="lua", duration=0.2, warmup=0, timeout=1, on_progress=kill)


# --- deletion of keys


@pytest.mark.parametrize("strategy", load.STRATEGIES)
def test_run_deletes_only_its_own_keys(server, raw, user, strategy):
    raw.set(f"{user}:load-mine", "1")
    load.run(server.url, strategy=strategy, prefix=user, accounts=100, keys="uniform", **SHORT)
    assert raw.keys(f"{user}*") == [f"{user}:load-mine"]


def test_keys_are_deleted_when_a_callback_fails(server, raw, user):
    def fail(progress):
        if progress.operations > 0:
            raise LookupError("enough")

    with pytest.raises(LookupError, match="enough"):
        load.run(server.url, strategy="lock", prefix=user, duration=60, warmup=0, on_progress=fail)
    assert raw.keys(f"{user}*") == []


def test_keys_are_deleted_after_ctrl_c(server, raw, user):
    def interrupt(progress):
        if progress.phase == "measuring" and "ok" in progress.statuses:
            signal.raise_signal(signal.SIGINT)

    with pytest.raises(load.Interrupted) as caught:
        load.run(server.url, strategy="lock", prefix=user, duration=60, warmup=0, on_progress=interrupt)
    report = caught.value.report
    assert report.interrupted
    assert report.elapsed < 20
    assert report.consistency.passed
    assert report.statuses["ok"] > 0
    assert isinstance(caught.value, KeyboardInterrupt)
    assert raw.keys(f"{user}*") == []


# --- arguments


@pytest.mark.parametrize(
    ("options", "error", "expected"),
    [
        ({"strategy": "hope"}, ValueError, "strategy must be one of"),
        ({"keys": "pareto"}, ValueError, "keys must be one of"),
        ({"users": 0}, ValueError, "users"),
        ({"users": 1.5}, TypeError, "users"),
        ({"accounts": 0}, ValueError, "accounts"),
        ({"accounts": "3"}, TypeError, "accounts"),
        ({"accounts": True}, TypeError, "accounts"),
        ({"amount": 0}, ValueError, "amount"),
        ({"amount": 10**15}, OverflowError, "amount"),
        ({"amount": 10**15 - 1, "jitter": 1}, ValueError, "jitter"),
        ({"jitter": -1}, ValueError, "jitter"),
        ({"balance": -1}, ValueError, "balance"),
        ({"balance": 2**53}, OverflowError, "balance"),
        ({"balance": 1.0}, TypeError, "balance"),
        ({"duration": 0}, ValueError, "duration"),
        ({"duration": "5"}, TypeError, "duration"),
        ({"warmup": float("nan")}, ValueError, "warmup"),
        ({"count": 0}, ValueError, "count"),
        ({"seed": "x"}, TypeError, "seed"),
        ({"max_retries": -1}, ValueError, "max_retries"),
        ({"max_contenders": 0}, ValueError, "max_contenders"),
        ({"max_contenders": 1.5}, TypeError, "max_contenders"),
        ({"lock_wait": -1.0}, ValueError, "lock_wait"),
        ({"timeout": 0.0}, ValueError, "timeout"),
        ({"rtt": -0.001}, ValueError, "rtt"),
        ({"rtt": 11.0}, ValueError, "rtt"),
        ({"rate": 0}, ValueError, "rate"),
        ({"rate": "5"}, TypeError, "rate"),
        ({"rate": True}, TypeError, "rate"),
        ({"rate": float("inf")}, ValueError, "rate"),
        ({"prefix": "a{b"}, ValueError, "prefix"),
        ({"colour": "red"}, TypeError, "colour"),
        ({"processes": 0}, ValueError, "processes .* 1 to 256"),
        ({"processes": True}, TypeError, "processes"),
        ({"processes": 4, "users": 3}, ValueError, "users .* less than processes"),
        ({"processes": 4, "count": 3}, ValueError, "count .* less than processes"),
        ({"processes": 4, "rate": 0.002}, ValueError, "rate .* at least 0.001"),
    ],
)
def test_invalid_options_are_refused_before_anything_is_sent(options, error, expected):
    with pytest.raises(error, match=expected):
        load.run("redis://localhost:1", **options)


def test_unreachable_server_raises_connection_error():
    with pytest.raises(redislock.ConnectionError, match="localhost:1"):
        load.run("redis://localhost:1")


def test_default_balance_is_large_enough():
    assert load.default_balance(3, 0, seconds=6) == 10**8
    assert load.default_balance(1, 0, seconds=0, count=10**9) >= 10**9
    assert load.default_balance(10**14, 5, seconds=1) == 2**53 - 1
