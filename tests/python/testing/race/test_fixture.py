"""The fixture `race` and the class `Race`: their server, their limits, and what they say."""

import asyncio
import os
import pickle
import socket
import threading
import time
from textwrap import dedent

import pytest
import redis
import redis.asyncio
from shared.processes.nested_pytest import run_pytest
from shared.processes.programs import run_python

import redislock
from redislock.testing import Race

LONG = 60  # the timeout of runs that must end


@pytest.fixture
def r(race):
    with redis.Redis.from_url(race.url) as client:
        yield client


@pytest.fixture
def run_suite(tmp_path):
    def run_suite(suite, *arguments, **variables):
        (tmp_path / "test_suite.py").write_text(dedent(suite), encoding="utf-8")
        return run_pytest(*arguments, cwd=tmp_path, **variables)

    return run_suite


def test_search_returns_its_number_of_runs_and_starts_each_without_data(race, r):
    sizes = []
    r.set("left over", 1)
    with pytest.warns(RuntimeWarning, match="are deleted.*: left over. Create them in setup="):
        runs = race(
            lambda: r.incr("n"),
            lambda: r.incr("n"),
            setup=lambda: sizes.append(r.dbsize()),
            faults=(),
            timeout=LONG,
        )
    assert sizes == [0] * runs
    assert runs > 10


def test_clients_without_a_url_use_the_proxy_even_with_another_server(race, redislock_server, r):
    redislock.init("alice", 5)
    assert os.environ["REDISLOCK_URL"] == race.url != redislock_server.url
    assert r.get("redislock:{alice}:balance") == b"5"


def test_it_listens_only_on_loopback(race, r):
    assert r.config_get("port") == {"port": "0"}
    assert race.url == f"redis://127.0.0.1:{race.port}"
    with pytest.raises((ConnectionRefusedError, TimeoutError)):  # all of 127/8 reaches a socket on 0.0.0.0
        socket.create_connection(("127.0.0.2", race.port), timeout=1)


@pytest.mark.ci
def test_application_keeps_its_clients_between_tests_but_not_its_keys(run_suite):
    suite = """
        import functools, os, pytest, redis, redislock

        @functools.cache
        def connect():
            return redis.Redis.from_url(os.environ["REDIS_URL"]), redislock.Client()

        @pytest.mark.parametrize("number", range(3))
        def test_it(race, number):
            r, client = connect()
            assert r.keys() == []
            client.init("alice", 5)
            race(lambda: r.incr("n"), lambda: r.incr("n"), faults=(), timeout=60)
            assert r.keys()
    """
    run_suite(suite).assert_outcomes(passed=3)


def test_object_that_is_created_directly_has_its_own_port_and_keys(race, r):
    r.set("key", 1)
    with Race() as other, redis.Redis.from_url(other.url) as other_client:
        assert other.port != race.port
        assert other_client.keys() == []
    assert r.keys() == [b"key"]


def test_missing_server_is_explained(monkeypatch, tmp_path):
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(Exception, match="install"):
        Race()


@pytest.mark.parametrize("in_test_loop", [False, True])
def test_it_works_in_a_running_event_loop(race, in_test_loop):
    async def test():
        client = redis.asyncio.Redis.from_url(race.url)

        async def buy():
            await client.set("stock", int(await client.get("stock")) - 1)

        options = {"setup": lambda: client.set("stock", 5), "timeout": LONG}
        if in_test_loop:
            await client.ping()  # its connection now belongs to this loop
            with pytest.raises(AssertionError, match="stock = 4"):
                await race.search_async(buy, buy, **options)
            await client.aclose()
        else:
            with pytest.raises(AssertionError, match="stock = 4"):
                race(buy, buy, **options)
            race.run(client.aclose)

    loop = asyncio.new_event_loop()
    try:
        loop.run_until_complete(test())
    finally:
        loop.close()


@pytest.mark.parametrize(("has_setup", "error"), [(True, RuntimeError), (False, AssertionError)])
def test_failure_in_a_running_event_loop_names_search_async(race, has_setup, error):
    async def test():
        ask = asyncio.get_running_loop().create_future  # like a client whose connection belongs to this loop
        with pytest.raises(error, match=r"(?s)different loop.*await race\.search_async"):
            race(ask, ask, setup=ask if has_setup else None, timeout=LONG)

    asyncio.run(test(), loop_factory=asyncio.new_event_loop)


def test_failure_without_a_running_event_loop_does_not_name_search_async(race, r):
    with pytest.raises(AssertionError, match="check returned False") as failure:
        race(*[lambda: r.incr("n")] * 2, check=lambda *_: False, timeout=LONG)
    assert not hasattr(failure.value, "__notes__")


@pytest.mark.parametrize(
    ("fault", "sentence", "remedy"),
    [
        ("lost_reply", "The reply to step 1 was lost.", "idempotency key"),
        ("crash", "A crashed at step 3", "one script or transaction"),
        ("pause", "A was paused at step 4", "fencing token"),
    ],
)
def test_report_explains_the_fault_and_how_to_switch_it_off(race, r, fault, sentence, remedy):
    def buy():
        r.incr("orders")
        if not r.set("lock", 1, nx=True, ex=600):
            return r.decr("orders") and "busy"
        r.set("sold", int(r.get("sold") or 0) + 1)
        return r.delete("lock") and "ok"

    order = {"lost_reply": "AA?", "crash": "AAAA!", "pause": "AAAAA~B"}[fault]
    with pytest.raises(AssertionError) as failure:
        race(buy, buy, order=order, timeout=LONG)
    others = [each for each in ("lost_reply", "crash", "pause") if each != fault]
    for text in (sentence, remedy, f"pass faults={others}"):
        assert text in str(failure.value)


@pytest.mark.ci
def test_caller_that_retries_forever_stays_dead_after_its_crash(race, r):
    def buy():
        r.incr("started")
        while True:
            try:
                return r.incr("finished")
            except redis.ResponseError:
                pass

    with pytest.raises(AssertionError, match="this run: A crashed, B 1; finished = 1, started = 2"):
        race(buy, buy, faults=["crash"], timeout=LONG)


@pytest.mark.parametrize(
    ("check", "text"),
    [(lambda a, b: a < b, "check returned False"), (lambda a, _: 1 / (a - 2), "ZeroDivision")],
)
def test_check_gets_the_results(race, r, check, text):
    with pytest.raises(AssertionError, match=f"(?s){text}.*this run: A 2, B 1"):
        race(lambda: r.incr("n"), lambda: r.incr("n"), check=check, timeout=LONG)


def test_search_that_reaches_its_limit_fails(race, r):
    with pytest.raises(AssertionError, match=r"incomplete.* 12 runs.*max_runs"):
        race(lambda: r.incr("n"), lambda: r.incr("n"), max_runs=12, timeout=LONG)


def test_caller_that_sends_no_command_fails(race, r):
    with pytest.raises(AssertionError, match=r"no command of B .*race\.url"):
        race(lambda: r.incr("n"), lambda: "ok", timeout=LONG)


def test_caller_that_always_raises_fails(race, r):
    with pytest.raises(AssertionError, match="B raises an exception in every serial order") as failure:
        race(lambda: r.incr("n"), lambda: r.execute_command("INRC", "n"), timeout=LONG)
    assert isinstance(failure.value.__cause__, redis.ResponseError)


def test_assertion_of_a_caller_fails_even_if_the_data_is_right(race, r):
    def visit():
        assert r.incr("inside") == 1
        r.decr("inside")

    with pytest.raises(AssertionError, match="B raised AssertionError"):
        race(visit, visit, timeout=LONG)


def test_changing_binary_value_is_left_out_with_a_warning(race, r):
    def save():
        r.set("session", pickle.dumps(time.time_ns()))

    with pytest.warns(RuntimeWarning, match="binary values of session differ"):
        race(save, save, faults=(), timeout=LONG)
    race(save, save, check=lambda *_: r.exists("session"), faults=(), timeout=LONG)


def test_order_that_cannot_be_followed_warns(race, r):
    with pytest.warns(RuntimeWarning, match="could not follow its order"):
        race(lambda: r.incr("n"), lambda: r.incr("n"), order="AAAAB", timeout=LONG)


@pytest.mark.ci
def test_callers_may_wait_for_a_mutex_of_their_process(race, r):
    mutex = threading.Lock()

    def buy():
        with mutex:
            r.set("sold", int(r.get("sold") or 0) + 1)

    with pytest.warns(RuntimeWarning, match="no run has mixed"):
        race(buy, buy, depth=1, faults=(), timeout=LONG)


def test_invalid_arguments_are_named(race):
    for callers, options, error, text in [
        ([print], {}, ValueError, "two or three callers"),
        ([print, "ok"], {}, TypeError, "each caller must be a function"),
        ([print, print], {"setup": True}, TypeError, "setup must be a function"),
        ([print, print], {"faults": "crash"}, ValueError, "faults must be a list.*lost_reply"),
        ([print, print], {"faults": ["die"]}, ValueError, "faults must be a list.*lost_reply"),
        ([print, print], {"faults": iter(["crash"])}, ValueError, "faults must be a list"),
        ([print, print], {"faults": None}, ValueError, "faults must be a list"),
        ([print, print], {"order": "ABC"}, ValueError, "order must consist of the letters AB"),
        ([print, print], {"repeat": 3}, TypeError, "repeat must be True or False"),
        ([print, print], {"depth": 1.5}, TypeError, "depth must be an int"),
        ([print, print], {"max_runs": 0}, ValueError, "max_runs must be from 1"),
        ([print, print], {"timeout": 0}, ValueError, "timeout must be a number of seconds above 0"),
    ]:
        with pytest.raises(error, match=text):
            race(*callers, **options)


@pytest.mark.ci
def test_class_needs_neither_pytest_nor_redis_py_nor_psycopg():
    program = """
        import sys
        sys.modules.update(redis=None, pytest=None, psycopg=None, sqlalchemy=None)
        import redislock, redislock.testing

        with redislock.testing.Race() as race, redislock.Client(race.url) as client:
            buy = lambda: client.withdraw_naive("alice", 3)
            try:
                race(buy, buy, setup=lambda: client.init("alice", 5), timeout=60)
            except AssertionError as error:
                print(error)
    """
    assert "no serial order" in run_python(dedent(program))


@pytest.mark.ci
def test_callers_that_hang_do_not_keep_pytest_from_ending(run_suite):
    suite = """
        import asyncio, threading, pytest, redis

        def blocks(): threading.Event().wait()
        async def waits(): await asyncio.Event().wait()
        async def blocks_the_loop(): blocks()
        def pops(): redis.Redis.from_url(__import__("os").environ["REDIS_URL"]).blpop(["empty"], 0)

        @pytest.mark.parametrize("caller", [blocks, waits, blocks_the_loop, pops])
        def test_it(race, caller):
            race(caller, caller, timeout=0.2)
    """
    result = run_suite(suite)
    result.assert_outcomes(failed=4)
    assert sum(line.startswith("E ") and "A did not end" in line for line in result.outlines) == 4


@pytest.mark.ci
def test_xdist_workers_use_their_own_servers_and_not_the_given_one(run_suite, start_server):
    suite = """
        import pytest, redislock

        @pytest.mark.parametrize("number", range(2))
        def test_it(race, number):
            buy = lambda: redislock.withdraw_lua("alice", 3)
            race(buy, buy, setup=lambda: redislock.init("alice", 5), faults=(), timeout=60)
    """
    url = start_server(port=0).url
    with redis.Redis.from_url(url) as given:
        given.set("precious", 1)
        run_suite(suite, "-p", "xdist", "-n", "2", "--redislock-url", url).assert_outcomes(passed=2)
        assert given.keys() == [b"precious"]
