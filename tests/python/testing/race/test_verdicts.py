"""`race` finds the common mistakes, and reports no correct program."""

import itertools
import json
import re
import secrets
import time
import urllib.request
import uuid
from datetime import UTC, datetime

import pytest
import redis
import redis.asyncio
from redis.backoff import NoBackoff
from shared.clients.blocking import Blocking, finish
from shared.processes.programs import start_python

import redislock
import redislock.asyncio

LONG = 60  # the timeout of runs that must end
SELL = "if tonumber(redis.call('GET', KEYS[1])) < 1 then return -1 end return redis.call('DECR', KEYS[1])"
NOT_SERIAL = "no serial order gives these results and data"


@pytest.fixture(params=["blocking", pytest.param("asyncio", marks=pytest.mark.ci)])
def prepare(request, race):
    """Provide a function that turns a program into the arguments of `race`."""
    closers = []

    def prepare(program, stock=1, retries=0):
        module = redis if request.param == "blocking" else redis.asyncio
        client = module.Redis(
            host="127.0.0.1", port=race.port, retry=module.retry.Retry(NoBackoff(), retries)
        )
        closers.append(client.close if module is redis else client.aclose)

        def blocking():
            return finish(program(Blocking(client)))

        async def in_loop():
            return await program(client)

        caller = blocking if module is redis else in_loop
        return (caller, caller), {"setup": lambda: client.set("stock", stock)}

    yield prepare
    for each in closers:
        race.run(each)


async def get_then_set(r):
    await r.set("stock", int(await r.get("stock")) - 1)


async def check_then_decrby(r):
    if int(await r.get("stock")) < 1:
        return "sold out"
    await r.decrby("stock", 1)
    return "ok"


async def coupon(r):
    if await r.sismember("used", "SPRING"):
        return "used"
    await r.sadd("used", "SPRING")
    return "discount"


async def incr_then_expire(r):
    if await r.incr("calls") == 1:
        await r.expire("calls", 600)


async def lock_released_with_del(r):
    if not await r.set("lock", 1, nx=True, ex=600):
        return "busy"
    try:
        return await check_then_decrby(r)
    finally:
        await r.delete("lock")


async def script(r):
    return await r.eval(SELL, 1, "stock")


async def flag_of_its_own(r):
    if not await r.set("paid:order-1", 1, nx=True, ex=600):
        return "already paid"
    await r.decrby("stock", 1)
    return "ok"


# The program, its options, the order that fails, and what the report says.
MISTAKES = [
    (get_then_set, {"stock": 5}, "AABBBA", "this run: A None, B None; stock = 4"),
    (check_then_decrby, {}, "AABBBA", "this run: A 'ok', B 'ok'; stock = -1"),
    (coupon, {}, "AABBBA", "this run: A 'discount', B 'discount'"),
    (incr_then_expire, {}, "AAA!BB", "A crashed at step 2"),
    (lock_released_with_del, {}, "AAAA~BBBBBAA", "A was paused at step 3 until its lock had expired"),
    (
        script,
        {"stock": 5, "retries": 1},
        "AA?ABB",
        "reply to step 1 was lost, and the client sent the command again",
    ),
    (flag_of_its_own, {}, "AAA!BB", "this run: A crashed, B 'already paid'"),
]
mistakes = pytest.mark.parametrize(
    ("program", "options", "order", "text"), MISTAKES, ids=[program.__name__ for program, *_ in MISTAKES]
)


def report_of(race, *callers, **options):
    with pytest.raises(AssertionError) as failure:
        race(*callers, **options)
    return str(failure.value)


def order_in(report):
    return re.search(r'Repeat it with order="(.*)"', report)[1]


@mistakes
def test_mistake_is_found_and_can_be_repeated(race, prepare, program, options, order, text):
    callers, setup = prepare(program, **options)
    report = report_of(race, *callers, **setup, timeout=LONG)
    assert report.startswith(NOT_SERIAL)
    assert text in report
    assert order_in(report) == order
    assert report_of(race, *callers, **setup, timeout=LONG, order=order) == report


@pytest.mark.timing
@mistakes
def test_mistake_is_found_within_two_seconds(race, prepare, program, options, order, text):
    callers, setup = prepare(program, **options)
    start = time.monotonic()
    report = report_of(race, *callers, **setup)
    assert time.monotonic() - start < 2
    assert (text in report, order_in(report)) == (True, order)


@pytest.mark.timing
def test_lock_without_expiry_is_found_within_ten_seconds(race, prepare):
    async def slowly(r):
        while not await r.set("lock", 1, nx=True):
            time.sleep(0.05)  # noqa: ASYNC251 - it also runs without an event loop
        try:
            return await check_then_decrby(r)
        finally:
            await r.delete("lock")

    callers, setup = prepare(slowly)
    start = time.monotonic()
    report = report_of(race, *callers, **setup)
    assert time.monotonic() - start < 10
    assert report.startswith("B did not end")
    assert "SET lock 1 NX -> nil (repeated)" in report
    assert re.search("A crashed at step 3.*an expiry for each lock", report, re.DOTALL)
    assert report_of(race, *callers, **setup, order=order_in(report), timeout=1) == report


SERVICE = """
import http.server, sys, redis
r = redis.Redis.from_url(sys.argv[1])

class Shop(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        sold = int(r.get("stock")) > 0 and r.decrby("stock", 1) is not None
        self.send_response(200)
        self.end_headers()
        self.wfile.write(b"ok" if sold else b"sold out")

    def log_message(self, *_):
        pass

server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Shop)
print(server.server_port, flush=True)
server.serve_forever()
"""


@pytest.fixture
def r(race):
    with redis.Redis(host="127.0.0.1", port=race.port, retry=redis.retry.Retry(NoBackoff(), 0)) as client:
        yield client


@pytest.mark.ci
@pytest.mark.parametrize("seconds", [None, pytest.param(2, marks=pytest.mark.timing)])
def test_mistake_behind_http_in_another_process(race, r, seconds):
    port = int(start_python(SERVICE, race.url).stdout.readline())
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

    def buy():
        with opener.open(f"http://127.0.0.1:{port}", data=b"") as response:
            return response.read().decode()

    options = {"setup": lambda: r.set("stock", 1), "timeout": LONG}
    start = time.monotonic()
    report = report_of(race, buy, buy, **options)
    assert seconds is None or time.monotonic() - start < seconds
    assert "this run: A 'ok', B 'ok'; stock = -1" in report
    assert report_of(race, buy, buy, **options, order=order_in(report)) == report


@pytest.mark.usefixtures("shared_connection")
def test_mistake_on_a_connection_that_the_callers_share(race):
    def buy():
        return redislock.withdraw_naive("alice", 3)

    report = report_of(race, buy, buy, setup=lambda: redislock.init("alice", 5), timeout=LONG)
    assert "balance = 2" in report
    assert "this run: A Result(status='ok', balance=2, amount=-3), B" in report  # without attempts and so on
    assert "fault" not in report


def test_reading_a_key_twice_does_not_hide_a_lost_update(race, r):
    def buy():
        r.get("stock")
        r.set("stock", int(r.get("stock")) - 1)

    assert "stock = 4" in report_of(race, buy, buy, setup=lambda: r.set("stock", 5), timeout=LONG)


def test_reader_that_sees_half_of_a_transfer(race, r):
    def transfer():
        r.decrby("a", 1)
        r.incrby("b", 1)

    def audit():
        return sum(map(int, r.mget("a", "b")))

    report = report_of(race, transfer, audit, setup=lambda: r.mset({"a": 5, "b": 5}), timeout=LONG)
    assert "this run: A None, B 9" in report


@pytest.mark.ci
def test_mistake_that_needs_three_callers(race, r):
    def enter():
        return r.scard("seats") < 2 and bool(r.sadd("seats", uuid.uuid4().hex))

    race(enter, enter, faults=(), timeout=LONG)
    assert "A True, B True, C True" in report_of(race, enter, enter, enter, timeout=LONG)


def test_usual_watch_loop_charges_twice_after_a_lost_reply(race, r):
    def buy():
        r.transaction(sell, "stock")

    def sell(pipe):
        stock = int(pipe.get("stock"))
        pipe.multi()
        pipe.set("stock", stock - 1)

    options = {"setup": lambda: r.set("stock", 5), "timeout": LONG}
    race(buy, buy, **options, faults=["crash", "pause"], depth=1)
    report = report_of(race, buy, buy, **options)
    assert "was lost" in report
    assert "this run: A None, B None; stock = 2" in report


# --- Correct programs ------------------------------------------------------------------------------


def test_script_without_retries(race, prepare):
    callers, setup = prepare(script, stock=5)
    assert race(*callers, **setup, timeout=LONG) > race(*callers, **setup, timeout=LONG, faults=())


@pytest.mark.parametrize("strategy", ["lua", pytest.param("lock", marks=pytest.mark.ci), "watch"])
@pytest.mark.parametrize(
    ("api", "keys"), [("blocking", "ab"), pytest.param("asyncio", "aa", marks=pytest.mark.ci)]
)
def test_withdrawal_with_an_idempotency_key(race, strategy, api, keys):
    """Each caller has its own connection, so that all orders are possible."""
    clients = [(redislock if api == "blocking" else redislock.asyncio).Client(timeout=LONG) for _ in keys]
    callers = [
        lambda client=client, key=key: getattr(client, f"withdraw_{strategy}")(
            "alice", 3, idempotency_key=key
        )
        for client, key in zip(clients, keys, strict=True)
    ]
    race(*callers, setup=lambda: redislock.init("alice", 7), timeout=LONG)
    for each in clients:
        race.run(each.close if api == "blocking" else each.aclose)


def test_order_with_reserve_and_confirm(race):
    with redislock.Client(timeout=LONG) as client:
        tickets = client.stock("ticket")

        def buy(user):
            with client.reserve({tickets: 1, user: 50}, f"order-{user}", hold=600) as reservation:
                return bool(reservation.confirm())

        def setup():
            tickets.set(1)
            client.init("ann", 50)
            client.init("bob", 50)

        def check(*results):
            assert results.count(True) <= 1
            assert client.balance("ann") + client.balance("bob") == 50 + 50 * tickets.level()

        race(lambda: buy("ann"), lambda: buy("bob"), setup=setup, check=check, timeout=LONG)


FENCED_READ = """
if tonumber(ARGV[1]) > tonumber(redis.call('GET', 'fence') or 0) then redis.call('SET', 'fence', ARGV[1]) end
return redis.call('GET', 'stock')"""
FENCED_WRITE = "return redis.call('GET', 'fence') == ARGV[1] and redis.call('SET', 'stock', ARGV[2]) and 1"


@pytest.mark.ci
@pytest.mark.filterwarnings("ignore:race. a run could not follow")  # locks send requests in the background
@pytest.mark.parametrize(("fenced", "one_connection"), [(True, False), (True, True), (False, False)])
def test_lock_needs_a_fencing_token(race, r, request, fenced, one_connection):
    def buy(amount):
        with client.lock("lock") as held:
            left = int(r.eval(FENCED_READ, 0, held.fence)) - amount
            return bool(r.eval(FENCED_WRITE, 0, held.fence, left) if fenced else r.set("stock", left))

    if one_connection:
        request.getfixturevalue("shared_connection")
    with redislock.Client() as client:
        callers = (lambda: buy(1), lambda: buy(2))
        options = {"setup": lambda: r.set("stock", 5), "timeout": LONG}
        if fenced:
            race(*callers, **options)
        else:
            assert "until its lock had expired" in report_of(race, *callers, **options, faults=["pause"])


def test_random_tokens_and_timestamps(race, r):
    def buy():
        order = {
            "token": secrets.token_urlsafe(),
            "at": datetime.now(UTC).isoformat(),
            "seconds": int(time.time()),
        }
        with r.pipeline() as pipe:
            pipe.decr("stock").hset(f"order:{uuid.uuid4()}", mapping=order).xadd(
                "log", {"order": json.dumps(order)}
            )
            return order, pipe.zadd("times", {secrets.token_hex(): time.time()}).execute()[0], object()

    race(buy, buy, setup=lambda: r.set("stock", 5), timeout=LONG)


@pytest.mark.ci
@pytest.mark.parametrize("calls_per_second", [13, 15, 17, 19])
def test_timestamp_that_changes_only_after_the_serial_runs(race, r, calls_per_second):
    calls = itertools.count()

    def visit():
        return r.incr("visits"), 1_800_000_000 + next(calls) // calls_per_second

    race(visit, visit, faults=(), timeout=LONG)


def test_callers_that_wait_in_blpop(race, r):
    def buy():
        r.blpop(["mutex"], 0)
        r.set("stock", int(r.get("stock")) - 1)
        r.rpush("mutex", "free")

    def setup():
        r.set("stock", 5)
        r.rpush("mutex", "free")

    race(buy, buy, setup=setup, faults=(), depth=1, timeout=LONG)
