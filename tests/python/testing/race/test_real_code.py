"""`race` with what real libraries do: finalizers, pickles, long data, transactions and consumers."""

import contextlib
import gc
import json
import pickle
import re
import time
import warnings

import pytest
import redis

import redislock
from redislock._core import script_names
from redislock._tools.servers.proxy import Proxy

pytestmark = pytest.mark.ci

LONG = 60  # the timeout of runs that must end


@pytest.fixture
def r(race):
    with redis.Redis.from_url(race.url) as client:
        yield client


def add(r, amount=1):
    """Lose an update, unless the callers exclude each other."""
    r.set("sold", int(r.get("sold") or 0) + amount)


def report_of(race, *callers, **options):
    with pytest.raises(AssertionError) as failure:
        race(*callers, timeout=LONG, **options)
    return str(failure.value)


@pytest.fixture
def eager_collector():
    thresholds = gc.get_threshold()
    gc.set_threshold(1, 1, 1)
    yield
    gc.set_threshold(*thresholds)


@pytest.mark.usefixtures("eager_collector")
def test_finalizer_of_an_abandoned_pipeline_does_not_block_the_search(race, r):
    def buy():
        r.incr("visits")
        pipe = r.pipeline()
        pipe.cycle = pipe  # only the garbage collector can delete it; then it sends UNWATCH
        pipe.watch("stock")
        r.incr("visits")

    race(buy, buy, check=lambda *_: True, timeout=LONG)
    assert gc.isenabled()


def test_finalizer_of_a_result_does_not_disturb_the_search(race, r, monkeypatch):
    notify = Proxy.notify  # a caller's thread calls this last; it still holds the result if it ends late
    monkeypatch.setattr(Proxy, "notify", lambda self: (notify(self), time.sleep(0.005)))

    class Receipt:
        def __del__(self):
            r.get("sold")

        def __repr__(self):
            return "receipt"

    def buy():
        r.incr("sold")
        return Receipt()

    assert race(buy, buy, timeout=LONG) == race(*[lambda: r.incr("sold") and None] * 2, timeout=LONG)
    gc.collect()


def test_report_of_long_data_shows_only_what_differs(race, r):
    def fill():
        r.mset({f"page:{number}": "text" * 10 for number in range(50)})

    report = report_of(race, lambda: add(r), lambda: add(r, 2), setup=fill)
    assert "this run: A None, B None; sold = 1\n  A then B: A None, B None; sold = 3\n" in report
    assert "page:" not in report


@pytest.mark.parametrize("start", ["", "\0"], ids=["text", "nul"])
def test_report_of_a_long_value_shows_where_it_differs(race, r, start):
    def append(word):
        r.set("log", r.get("log") + word)

    report = report_of(
        race, lambda: append(b" ann"), lambda: append(b" bob"), setup=lambda: r.set("log", start + "x " * 500)
    )
    assert "x ann\n" in report
    assert "x ann bob\n" in report


@pytest.mark.parametrize(
    ("layout", "size", "amount"), [("hash", 40, 30), ("hash", 600, 50), ("json", 40, 30)]
)
def test_long_command_shows_the_changed_value(race, r, layout, size, amount):
    field = f"field{size // 2}"

    def save(account):
        return r.hset("ann", mapping=account) if layout == "hash" else r.set("ann", json.dumps(account))

    def withdraw(amount):
        account = json.loads(r.get("ann")) if layout == "json" else start | {field: r.hget("ann", field)}
        save(account | {field: int(account[field]) - amount})

    start = {f"field{number}": 100 for number in range(size)}
    report = report_of(race, lambda: withdraw(30), lambda: withdraw(amount), setup=lambda: save(start))
    assert re.search(rf"A  H?SET ann .*{field}\W+70\b", report)
    assert max(map(len, report.splitlines())) < 2200


def test_transaction_is_one_step_with_the_reply_to_exec(race, r):
    def buy():
        sold = int(r.get("sold") or 0)
        with r.client() as one:  # sends each command by itself
            one.execute_command("MULTI")
            for number in range(12):
                one.execute_command("SET", f"k{number}", 1)
            one.execute_command("SET", "sold", sold + 1)
            one.execute_command("EXEC")

    report = report_of(race, buy, buy)
    assert 'order="AABBBA"' in report
    assert "QUEUED" not in report
    assert "-> [OK, OK" in report


def test_failed_empty_transaction_is_shown(race, r):
    def validate():
        with r.pipeline() as pipe:
            pipe.watch("sold")
            pipe.multi()
            pipe.execute()

    report = report_of(race, validate, lambda: r.incr("sold"), check=lambda a, _: not a, faults=())
    assert "A  MULTI | EXEC -> nil" in report


def test_script_shows_its_first_line(race, r):
    read = r.register_script("-- reads the sales\nreturn redis.call('GET', KEYS[1])")

    def buy():
        r.set("sold", int(read(["sold"]) or 0) + 1)

    assert 'A  EVALSHA "-- reads the sales ..." 1 sold -> nil' in report_of(race, buy, buy)


@pytest.fixture
def trace_of(race):
    """Provide a function that returns the report's lines for the requests of a function with a client."""

    def setup():
        client.init("ann", 10)
        client.init("a b;c", 10)
        client.stock("seat").set(5)

    def trace_of(function):
        callers = lambda: function(client) and None, lambda: client.balance("bob")
        report = report_of(race, *callers, setup=setup, check=lambda *_: False)
        return re.findall(r"(?m)^ +\d+  A  (.* -> .*)", report)

    with redislock.Client(race.url) as client:
        yield trace_of


def test_report_shows_payments_with_their_amounts(trace_of):
    def pay(client):
        client.withdraw("ann", 1)
        client.withdraw("ann", 99)
        client.move({"a b;c": -2, client.stock("seat"): -1}, idempotency_key="m")
        client.reserve("ann", 3, "r").cancel()
        client.deposit("ann", 5, idempotency_key="d")
        client.deposit("ann", 5, idempotency_key="d")

    assert trace_of(pay) == [
        "withdraw ann 1 -> ok, balance 9",
        "withdraw ann 99 -> insufficient, balance 9",
        "move a b;c -2, seat (stock) -1 id=m -> ok, balances 8, 4",
        "reserve ann 3 id=r -> ok, reserved, balance 6",
        "cancel ann id=r -> ok, cancelled, balance 9",
        "deposit ann 5 id=d -> ok, balance 14",
        "deposit ann 5 id=d -> undecided",
        "deposit ann 5 id=d -> ok, replayed, balance 14",
    ]


@pytest.mark.parametrize(
    ("call", "line"),
    [
        (lambda client: client.withdraw_lock("ann", 3), r"withdraw ann 3 -> ok, balance 7"),
        (
            lambda client: client.withdraw_lock("a b;c", 3, idempotency_key="k 1"),
            r"withdraw a b;c 3 id=k 1 -> ok, balance 7",
        ),
        (
            lambda client: client.stock("seat").order(2, "o", strategy="lock"),
            r"withdraw seat \(stock\) 2 id=o -> ok, balance 3",
        ),
        (lambda client: client.withdraw("zed", 1), r"withdraw zed 1 -> missing"),
        (lambda client: client.change("ann", lambda _: 4), r"change ann 4 -> ok, balance 14"),
        (lambda client: client.move({("a b;c", "ann"): -12}), r"move a b;c,ann -12 .*-> ok, .*"),
        (lambda client: client.quota("api", 5).acquire(2), r"quota api .quota:month. -2 -> ok, used 2"),
        (lambda client: client.quota("api", 5).peek(2), r"quota api .quota:month. -2 peek -> ok, used 0"),
        (
            lambda client: client.rate_limit("api", 5, 60).acquire(2),
            r"rate_limit \S+ 2 -> allowed, remaining 3",
        ),
        (
            lambda client: client.rate_limit("api", 5, 60).peek(2),
            r"rate_limit \S+ 2 peek -> allowed, remaining 5",
        ),
        (
            lambda client: [client.rate_limit("api", 5, 3600).acquire(3) for _ in range(2)],
            r"rate_limit \S+ 3 -> refused, remaining 2",
        ),
        (lambda client: client.create("eve", 7), r"create eve 7 -> ok, balance 7"),
        (lambda client: client.refund("ann", "x", 2, idempotency_key="k"), r"refund ann 2 id=x key=k -> .*"),
        (lambda client: client.entity("order").put("paid"), r"entity_write order put .*paid.* -> ok"),
        (lambda client: client.delete("ann"), r"delete ann -> ok.*"),
    ],
    ids=lambda value: value.split()[0] if isinstance(value, str) else "",
)
def test_report_shows_the_amounts_of_other_calls(trace_of, call, line):
    assert re.fullmatch(line, trace_of(call)[-1])


def test_report_shows_the_condition_of_a_write_and_a_conflict(trace_of):
    etags = []

    def work(client):
        order = client.entity("order")
        etags[:] = [order.create("new")]
        order.put("x" * 200, if_match=etags[0])
        with pytest.raises(redislock.ConcurrencyError):
            order.delete(if_match=etags[0])
        order.put("paid")

    create, put, delete, blind = trace_of(work)
    assert re.fullmatch(r"entity_write order put if_match=None .*new.* -> ok", create)
    assert re.fullmatch(rf"entity_write order put if_match={etags[0]} .*xxx\.\.\. -> ok", put)
    assert delete == f"entity_write order delete if_match={etags[0]} -> conflict"
    assert re.fullmatch(r"entity_write order put \S*paid\S* -> ok", blind)


@pytest.mark.parametrize("key", [None, "k"])
def test_report_shows_the_lock_of_an_account_in_a_short_line(trace_of, key):
    first, _ = trace_of(lambda client: client.withdraw_lock("ann", 3, idempotency_key=key))
    assert first == "acquire redislock:{ann}:lock -> held, balance 10"


def test_report_shows_that_the_lock_of_an_account_is_busy(race):
    with redislock.Client(race.url, lock_lease=LONG, lock_wait=LONG, timeout=LONG) as client:
        callers = [lambda: client.withdraw_lock("ann", 3)] * 2
        options = {"setup": lambda: client.init("ann", 10), "check": lambda *_: False}
        report = report_of(race, *callers, order="AABB", **options)
    assert "B  acquire redislock:{ann}:lock -> busy, balance 10" in report


def test_lock_of_an_account_hides_no_error_and_shows_no_long_value(race, r):
    callers = [lambda: redislock.withdraw_lock("ann", 3)] * 2
    report = report_of(race, *callers, setup=lambda: r.sadd("redislock:{ann}:lock", "x"))
    assert "busy" not in report
    assert "| WRONGTYPE" in report
    report = report_of(race, *callers, setup=lambda: r.set("redislock:{ann}:balance", "x\n" * 500))
    assert re.search(r"(?m)held, balance [x ]{,160}\.\.\.$", report)


def test_report_appears_if_a_caller_reads_a_long_history(race, r):
    key = "redislock:{ann}:history"

    def read():
        count = len(redislock.history("ann", limit=40_000))
        r.delete(key)  # comparing it would take seconds
        return count

    def setup():
        r.rpush(key, *["-1 4 1700000000000 lua"] * 33_000)

    report = report_of(race, read, lambda: r.delete(key), setup=setup, check=lambda *_: False)
    assert f"A  measure_history {key} -> -1" in report
    assert "A  returns 33000" in report


@pytest.mark.parametrize("script", ["accounts/reserve", "coordination/entity_write", "locks/acquire"])
def test_script_of_redislock_with_unknown_arguments_is_a_plain_command(trace_of, r, script):
    [digest] = [digest for digest, name in script_names().items() if name == script]

    def work(_client):
        with contextlib.suppress(redis.ResponseError):
            r.evalsha(digest, 0)
        r.get("done")

    with contextlib.suppress(redislock.Error), redislock.Client() as client:  # the server learns the scripts
        client.entity("order").put("new")
        client.lock("lock").acquire().release()
        client.reserve("ann", 1, "r")
    r.flushall()
    assert re.fullmatch(r'EVALSHA ".*" 0 -> .*', trace_of(work)[0])


def test_report_shows_the_mode_of_a_read_write_lock(trace_of):
    def work(client):
        with client.rw_lock("rw").read():
            pass
        with client.rw_lock("rw").write():
            pass

    read, _, write, _ = trace_of(work)
    assert read.startswith("acquire rw (read) -> held ")
    assert write.startswith("acquire rw (write) -> held ")


def test_report_names_the_locks_and_leaves_a_similar_script_of_the_application(trace_of, r):
    def work(client):
        with client.multi_lock(["ann", "bob"]):
            r.eval("-- Mine.\nreturn 'status=ok balances=9'", 2, "x:balance", "x:history")

    acquire, mine, release = trace_of(work)
    assert acquire.startswith("acquire ann bob -> held ")
    assert mine == 'EVAL "-- Mine. ..." 2 x:balance x:history -> status=ok balances=9'
    assert release == "release ann bob -> 1"


def test_all_orders_are_searched_before_any_fault(race, r):
    """One crash loses a job. It takes two switches until the observer sees a wrong count."""

    def move():
        r.incr("a")
        r.incr("b")

    def observe():
        return r.get("b"), r.get("a"), r.get("b")

    def check(moved, seen):
        return seen != (None, b"1", b"1") and r.get("a") == r.get("b")

    assert "crashed" not in report_of(race, move, observe, check=check)
    assert "crashed" in report_of(race, move, observe, check=check, depth=1)


def test_lost_update_beside_a_changing_pickle_is_found(race, r):
    def buy():
        r.hset("job", mapping={"state": "done", "payload": pickle.dumps(time.time_ns())})
        add(r)

    assert "sold = 1" in report_of(race, buy, buy)


def test_key_of_a_changing_pickle_is_still_compared(race, r):
    def claim(name):
        if not r.exists("job:ann", "job:bob"):
            r.set(f"job:{name}", pickle.dumps(time.time_ns()))

    assert "no serial order" in report_of(race, lambda: claim("ann"), lambda: claim("bob"))


def test_pickle_that_a_caller_reads_and_overwrites_needs_a_check(race, r):
    def save(count=0):
        r.set("cart", pickle.dumps((count, time.time_ns())))

    def add_item():
        save(pickle.loads(r.get("cart"))[0] + 1)

    report = report_of(race, add_item, add_item, setup=save)
    assert (
        report
        == "binary data in cart, which a caller reads and overwrites, differ between equal runs: pass check="
    )


def has_control_characters(text):
    return bool(re.search(r"[\x00-\x09\x0b-\x1f\x7f-\x9f]", text))


def test_report_escapes_the_control_characters_of_a_pickle(race, r):
    def save(count=7):
        r.set("cart", pickle.dumps((count, "a\tb")))

    def add_item():
        save(pickle.loads(r.get("cart"))[0] + 1)

    report = report_of(race, add_item, add_item, setup=save)
    assert not has_control_characters(report)
    assert re.search(r"A  GET cart -> .*\\x00K\\x07.*a b", report)


def test_report_escapes_control_characters_in_locks_data_and_results(race, r):
    class Receipt:
        def __repr__(self):
            return "\x1b[32mpaid\x9b0m"

    def pay():
        if not r.set("lock\x01", 1, nx=True, ex=600):
            return "busy"
        r.set("marks", (r.get("marks") or b"") + b"\x7f")
        r.delete("lock\x01")
        return Receipt()

    report = report_of(race, pay, pay, order="AAAA~BBBBBAA")
    assert not has_control_characters(report)
    for text in (r"lock\x01 expires", r"marks = \x7f", r"returns \x1b[32mpaid\x9b0m"):
        assert text in report


def test_other_messages_escape_control_characters_in_keys(race, r):
    def save():
        r.set("cart\x00", pickle.dumps(time.time_ns()))

    def read_and_save():
        r.get("cart\x00")
        save()

    with pytest.warns(RuntimeWarning, match=r"binary values of cart\\x00 differ"):
        race(save, save, faults=(), timeout=LONG)
    assert r"binary data in cart\x00," in report_of(race, read_and_save, read_and_save, setup=save)


def test_consumer_that_waits_for_a_producer_needs_a_check(race, r):
    callers = [lambda: r.blpop(["jobs"], 0), lambda: r.rpush("jobs", "mail")]
    with pytest.raises(AssertionError, match="If it waits for another caller, pass check="):
        race(*callers, timeout=0.5)
    race(*callers, check=lambda job, _: job == (b"jobs", b"mail"), faults=(), timeout=LONG)
    race(*callers, check=lambda *_: r.llen("jobs") <= 1, timeout=LONG)


def test_consumer_that_loses_its_job_is_found(race, r):
    def consume():
        r.rpush("done", r.blpop(["jobs"], 0)[1])

    def check(_, pushed):
        return pushed != 1 or r.llen("jobs") + r.llen("done") == 1

    report = report_of(race, consume, lambda: r.rpush("jobs", "mail"), check=check, faults=["crash"])
    assert "A crashed" in report


def test_result_that_no_serial_order_gives_warns_once(race, r):
    def move():
        r.decrby("a", 1)
        r.incrby("b", 1)

    def is_balanced():
        r.set("heartbeat", 1)
        return "yes" if sum(int(each or 0) for each in r.mget("a", "b")) == 0 else "no"

    with pytest.warns(RuntimeWarning) as caught:
        race(move, is_balanced, faults=(), timeout=LONG)
    [text] = [str(each.message) for each in caught]
    assert "B returns 'no' (order=" in text
    assert '"busy" is harmless' in text
    assert "check= ends this warning" in text


@pytest.mark.parametrize(
    "refusal", [redislock.LockBusyError("busy"), redislock.StatusError("busy"), redislock.Status.lock_busy]
)
def test_refusals_of_redislock_do_not_warn(race, r, refusal):
    def buy():
        if not r.set("lock", 1, nx=True, ex=600):
            if isinstance(refusal, Exception):
                raise refusal
            return refusal
        add(r)
        r.delete("lock")
        return "ok"

    with warnings.catch_warnings(action="error"):
        race(buy, buy, faults=(), timeout=LONG)


def test_callers_with_keys_of_their_own_need_few_runs(race, r):
    def work(name):
        for number in range(18):
            if number == 9:
                r.incr("total")
            else:
                r.get(f"{name}:{number}")

    assert race(lambda: work("a"), lambda: work("b"), timeout=LONG) <= 120


def test_single_switch_is_tried_before_a_command_on_an_own_key(race, r):
    shared = {"sold": 0}

    def buy(name):
        sold = shared["sold"] if r.set(f"{name}:first", 1) else None
        r.set(f"{name}:second", 1)
        shared["sold"] = sold + 1

    options = {"setup": lambda: shared.update(sold=0), "check": lambda *_: shared["sold"] == 2}
    assert "check returned False" in report_of(race, lambda: buy("a"), lambda: buy("b"), faults=(), **options)


def test_result_whose_repr_sends_a_command(race, r):
    class Order:
        def __repr__(self):
            return f"order {r.get('sold')}"

    def buy():
        add(r)
        return Order()

    assert "this run: A order b'1', B order b'1'" in report_of(race, buy, buy)


def test_consumer_that_polls_does_not_outlive_its_run(race, r):
    def consume():
        while True:
            with contextlib.suppress(redis.RedisError):
                if job := r.blpop(["jobs"], 0):
                    return job[1]

    race(
        consume, lambda: r.rpush("jobs", "mail"), check=lambda job, _: job == b"mail", faults=(), timeout=LONG
    )


def test_lock_thread_does_not_release_for_a_crashed_caller(race, r):
    """If its request arrived during the next run, it would also count as one of another caller."""

    def buy():
        with client.lock("lock", lease=LONG):
            r.incr("sold")

    def is_still_locked(*_):
        time.sleep(0.5)  # the lock thread repeats the release at once
        return bool(r.exists("lock"))

    with redislock.Client() as client:
        race(lambda: r.incr("visits"), buy, order="AABBB!", check=is_still_locked, timeout=LONG)


@pytest.mark.parametrize("order", ["ABBA", "ABBA!"])
def test_server_may_close_the_connection_of_a_held_request(race, r, order):
    """For example, redislock sends CLIENT KILL for a connection that it has lost."""
    ids = []

    def buy():
        with redis.Redis.from_url(race.url) as own, contextlib.suppress(redis.ConnectionError):
            ids.append(own.client_id())
            own.incr("sold")

    def kill():
        while ids:
            r.client_kill_filter(_id=ids.pop())
        r.incr("kills")

    race(buy, kill, order=order, check=lambda *_: not r.exists("sold"), timeout=LONG)
