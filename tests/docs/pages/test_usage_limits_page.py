"""docs/how-to/usage-limits.md: the quota follows the database through crashes and losses of Redis's data."""

import os
import signal
import sqlite3
import time
from concurrent.futures import ThreadPoolExecutor

import pytest
from shared.examples.recipes import section
from shared.timing.waiting import wait_until

COST = 1_600_000_000  # of a request; the estimate is 2 of the 5 dollars
CALLS = range(1, 9)  # of the first request: find, reserve, sum, load, reserve, insert, find, confirm


@pytest.fixture
def app(recipes, tmp_path, monkeypatch):
    """Return the names of the page. `execute` counts as a call. No period ends during a test."""
    monkeypatch.chdir(tmp_path)
    for each in section("docs/how-to/usage-limits.md", "# Usage limits"):
        if not each.startswith("print("):
            recipes.run(each.replace("hours=5", "days=3650"))
    execute = recipes.names["execute"]

    def count_and_execute(*arguments):
        row = execute(*arguments)
        recipes.count_call()
        return row

    recipes.names["execute"] = count_and_execute
    return recipes.names


def ask(app, request_id):
    return app["ask"]("ann", "hello", request_id)[0]


def usage(app):
    """Return the usage in the database and in Redis."""
    return app["execute"]("SELECT coalesce(sum(cost), 0) FROM requests")[0], app["quota_of"](
        "ann"
    ).peek().used


def during_the_next_request(app, function):
    model = app["model"]

    def call_and_answer(prompt):
        app["model"] = model
        function()
        return model(prompt)

    app["model"] = call_and_answer


def test_request_is_killed_after_each_of_its_calls(recipes, app):
    assert recipes.calls_of(lambda: ask(app, "a")) == len(CALLS)


@pytest.mark.ci
@pytest.mark.parametrize("call", CALLS)
@pytest.mark.parametrize("redis_loses_data", [False, True])
def test_killed_request_counts_once_if_it_is_repeated(recipes, app, call, redis_loses_data):
    recipes.kill_after(call, lambda: ask(app, "a"))
    if redis_loses_data:
        recipes.raw.flushall()
    assert ask(app, "a") == ("running" if call == 5 and not redis_loses_data else "ok")
    recipes.pass_time(121)
    assert [ask(app, each) for each in "aabbcc"] == ["ok"] * 4 + ["insufficient"] * 2
    assert usage(app) == (2 * COST, 2 * COST)


def test_concurrent_workers_load_the_usage_once_after_a_loss(recipes, app):
    assert ask(app, "first") == "ok"
    recipes.raw.flushall()
    with ThreadPoolExecutor(8) as threads:
        list(threads.map(lambda number: ask(app, str(number // 2)), range(32)))
    assert usage(app) == (2 * COST, 2 * COST)


def test_only_rows_of_this_customer_and_period_are_loaded(app):
    for customer, started in ("ann", 1), ("bob", time.time()):
        app["execute"]("INSERT INTO requests VALUES (?, 'old', ?, '', ?, FALSE)", customer, started, 9 * COST)
    assert (ask(app, "a"), app["quota_of"]("ann").peek().used) == ("ok", COST)


@pytest.mark.parametrize("is_loaded_meanwhile", [False, True])
def test_request_that_runs_during_a_loss_is_recorded_and_never_counts_twice(
    recipes, app, is_loaded_meanwhile
):
    during_the_next_request(app, lambda: recipes.raw.flushall() and is_loaded_meanwhile and ask(app, "b"))
    assert [ask(app, each) for each in "aab"] == ["ok"] * 3
    assert usage(app) == (2 * COST, COST if is_loaded_meanwhile else 2 * COST)


def test_failed_work_counts_nothing_and_can_be_repeated(app):
    during_the_next_request(app, lambda: 1 / 0)
    with pytest.raises(ZeroDivisionError):
        ask(app, "a")
    assert usage(app) == (0, 0)
    assert (ask(app, "a"), usage(app)) == ("ok", (COST, COST))


@pytest.mark.redis_6
def test_partly_applied_confirm_is_not_repeated(recipes, app, caplog):
    def set_acl(*rules):
        recipes.raw.execute_command("ACL", "SETUSER", "default", *rules)

    during_the_next_request(app, lambda: set_acl("-incrby", "-set", "-zadd"))
    assert ask(app, "a") == "ok"
    assert "PartlyAppliedError" in caplog.text
    set_acl("+@all")
    before = usage(app)
    assert (ask(app, "a"), usage(app)) == ("ok", before)


def test_prepaid_credits_cover_an_overrun(recipes, app):
    paid = [2 * 10**9]
    app["quota_of"] = lambda customer: app["client"].quota(customer, sum(paid), per=None, create=False)
    app["model"] = lambda _: ("", 3 * 10**9)
    assert ask(app, "a") == "ok"
    paid.append(2 * 10**9)
    assert ask(app, "b") == "insufficient"
    recipes.raw.flushall()
    assert ask(app, "b") == "insufficient"
    paid.append(10**9)
    assert ask(app, "b") == "ok"


@pytest.mark.ci
def test_redis_is_down_and_returns_empty(app, own_server, caplog):
    during_the_next_request(app, own_server.kill)
    assert ask(app, "a") == "ok"  # `confirm` has waited for its timeout
    assert "request a may not count" in caplog.text
    assert [ask(app, "b") for _ in range(3)] == ["unavailable"] * 3  # without fail_fast: TimeoutError
    own_server.start()
    wait_until(lambda: ask(app, "b") == "ok")
    assert (ask(app, "c"), usage(app)) == ("insufficient", (2 * COST, 2 * COST))


@pytest.mark.ci
@pytest.mark.parametrize("failure", [signal.SIGKILL, signal.SIGSTOP])
def test_first_request_after_a_failure_of_redis_is_unavailable(app, own_server, failure):
    assert ask(app, "a") == "ok"
    os.kill(own_server.pid, failure)
    try:
        assert ask(app, "b") == "unavailable"
    finally:
        own_server.kill()


# --- stock ----------------------------------------------------------------------------------------


def sold_and_left(app):
    return app["execute"]("SELECT (SELECT sum(qty) FROM orders), stock FROM items")


def test_stock_is_not_oversold_by_concurrent_and_repeated_orders(app):
    with ThreadPoolExecutor(8) as threads:
        results = list(threads.map(lambda number: app["sell"]("tee", 1, str(number // 2)), range(16)))
    assert (results.count(True), sold_and_left(app)) == (6, (3, 0))


@pytest.mark.parametrize("order_id", [None, ""])
def test_order_without_an_id_sells_nothing(app, order_id):
    with pytest.raises(sqlite3.IntegrityError):
        app["sell"]("tee", 1, order_id)
    assert sold_and_left(app) == (None, 3)


@pytest.mark.parametrize("statement", ["INSERT", "UPDATE", "COMMIT"])
def test_killed_order_sells_nothing_until_it_is_repeated(recipes, app, statement):
    connect = sqlite3.connect

    def connect_and_die(path):
        connection = connect(path)
        connection.set_trace_callback(
            lambda sql: sql.startswith(statement) and os.kill(os.getpid(), signal.SIGKILL)
        )
        return connection

    def sell():
        sqlite3.connect = connect_and_die  # only in the child process
        app["sell"]("tee", 2, "order")

    recipes.kill_after(None, sell)
    assert sold_and_left(app) == (None, 3)
    assert [app["sell"]("tee", 2, "order") for _ in range(2)] == [True, True]
    assert sold_and_left(app) == (2, 1)
