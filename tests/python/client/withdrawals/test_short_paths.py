"""The short paths have the same results and write the same data as the ledger's general code."""

import collections
import random
import re
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
from shared.models.account_model import MAX_AMOUNT, MAX_BALANCE
from shared.servers.server_version import require_permission_check
from shared.suite.matrix import LONG

import redislock

BALANCES = (0, 0, 1, 5, 100, -1, -5, 2**31 - 1, 2**31, 10**14, MAX_AMOUNT, MAX_AMOUNT + 1, MAX_BALANCE - 1)
AMOUNTS = (1, 1, 2, 5, 100, 2**31, 10**14, MAX_AMOUNT)
FLOORS = (0, 0, -1, -100, -MAX_AMOUNT)
NAME = "a b,c~d=e%"  # records must encode it
MEMOS = (None, NAME)
STRATEGIES = ("lua", "lock", "watch")


def random_call(rng, balance):
    """Return the name of a method, and its arguments."""
    floor = rng.choice(FLOORS)
    amount = rng.choice((*AMOUNTS, balance, balance - floor, balance - floor + 1))
    key = rng.choice((None, None, "often", f"key {rng.randrange(1000)}"))
    arguments = {
        "amount": min(max(1, amount), MAX_AMOUNT),
        "idempotency_key": key,
        "idempotency_ttl": rng.choice((None, 7200)) if key else None,
        "memo": rng.choice(MEMOS),
    }
    if rng.random() < 0.35:
        return "deposit", arguments
    return "withdraw", {**arguments, "floor": floor, "strategy": rng.choice(STRATEGIES)}


def random_call_on_stock(rng, level):
    """The same for a stock. About half of the orders are refused."""
    qty = min(max(1, rng.choice((1, 2, level, level + 1, MAX_AMOUNT))), MAX_AMOUNT)
    request = rng.choice(("often", f"id {rng.randrange(1000)}"))
    if rng.random() < 0.3:
        return "add", {"qty": rng.choice((qty, -qty)), "request_id": request, "memo": rng.choice(MEMOS)}
    strategy = rng.choice(STRATEGIES)
    return "order", {"qty": qty, "request_id": request, "user": rng.choice(MEMOS), "strategy": strategy}


def result_of(client, method, arguments):
    try:
        if method in ("add", "order"):
            return getattr(client.stock(NAME), method)(**arguments)
        return getattr(client, method)(NAME, **arguments)
    except (redislock.IdempotencyMismatchError, redislock.PermissionDeniedError) as error:
        return type(error)


def result_of_general_code(raw, client, budget, call):
    """Make a call while the budget has an expired reservation of 0, which no short path handles."""
    reservations = client.keys(budget)["reservations"]
    raw.zadd(reservations, {"0 expired": 1})
    result = result_of(client, *call)
    left = raw.zrem(reservations, "0 expired")
    if isinstance(result, redislock.Result) and result and not result.replayed:
        assert not left, "the general code has removed it"
    return result


def entries_of(raw, prefix):
    """Return the fields of each entry of the change stream, in their order. Times become their length."""
    return [
        [(name, len(value) if name == "at" else value) for name, value in fields.items()]
        for _, fields in raw.xrange(f"{prefix}:changes")
    ]


def data_of(raw, prefix):
    """Return the value of each key and the hours until it expires. Histories have no times."""
    data = {}
    for key in set(raw.keys(f"{prefix}:*")) - {f"{prefix}:changes"}:
        if key.endswith(":history"):
            value = [re.sub(r"^(\S+ \S+) \d{13} ", r"\1 ", each) for each in raw.lrange(key, 0, -1)]
        else:
            value = raw.get(key)
        data[key.removeprefix(prefix)] = value, (raw.ttl(key) - 1) // 3600
    return data


def count_general_calls(raw):
    """Only the general code calls ZCOUNT, once for each balance that it loads."""
    return raw.info("commandstats").get("cmdstat_zcount", {}).get("calls", 0)


@pytest.mark.timeout(1200 if LONG else 600)
@pytest.mark.parametrize("is_stock", [False, True], ids=["account", "stock"])
def test_short_path_agrees_with_the_general_code(own_server, is_stock):
    seed = random.randrange(2**32)
    rng = random.Random(seed)
    fast_calls = collections.Counter()
    with redis.Redis.from_url(own_server.url, decode_responses=True) as raw:
        for limit in (0, 1, 3, 10, 1000):
            options = {"history_limit": limit, "timeout": 60, "lock_lease": 60}
            with (
                redislock.Client(own_server.url, prefix="fast", **options) as fast,
                redislock.Client(own_server.url, prefix="general", **options) as general,
            ):
                budget = fast.stock(NAME) if is_stock else NAME
                for balance in (100, 0, -5, *rng.choices(BALANCES, k=100 if LONG else 2)):
                    raw.flushall()
                    fast.init(budget, balance)
                    general.init(budget, balance)
                    for _ in range(15):
                        call = (random_call_on_stock if is_stock else random_call)(rng, fast.balance(budget))
                        expected = result_of_general_code(raw, general, budget, call)
                        before = count_general_calls(raw)
                        assert result_of(fast, *call) == expected, (seed, call)
                        is_new = isinstance(expected, redislock.Result) and not expected.replayed
                        fast_calls[call[1].get("strategy")] += is_new and count_general_calls(raw) == before
                    assert data_of(raw, "fast") == data_of(raw, "general"), seed
    assert fast_calls.total() > 20
    assert all(fast_calls[each] > 0 for each in (None, *STRATEGIES)), (seed, fast_calls)  # None: deposits


@pytest.mark.timeout(1200 if LONG else 600)
@pytest.mark.parametrize("is_stock", [False, True], ids=["account", "stock"])
def test_short_path_appends_the_same_entries_as_the_general_code(start_server, is_stock):
    """Also while XADD is forbidden, while a reservation is open, and with a full stream."""
    require_permission_check()
    seed = random.randrange(2**32)
    rng = random.Random(seed)
    server = start_server(port=0, config={"user": "u on >pw ~* +@all"})
    options = {"username": "u", "password": "pw", "change_stream": True, "backlog": 30, "timeout": 60}
    with (
        redis.Redis.from_url(server.url, decode_responses=True) as raw,
        redislock.Client(server.url, prefix="fast", lock_lease=60, **options) as fast,
        redislock.Client(server.url, prefix="general", lock_lease=60, **options) as general,
    ):
        budget = fast.stock(NAME) if is_stock else NAME

        def compare(phase):
            """Return the result of the usual payment, and whether it has taken the short path."""
            order = "order", {"qty": 1, "request_id": phase, "user": NAME}
            withdrawal = "withdraw", {"amount": 1, "idempotency_key": phase, "memo": NAME}
            first = compare_call(*(order if is_stock else withdrawal))
            for _ in range(6):
                compare_call(*(random_call_on_stock if is_stock else random_call)(rng, 3))
            return first

        def compare_call(*call):
            expected = result_of_general_code(raw, general, budget, call)
            before = count_general_calls(raw)
            assert result_of(fast, *call) == expected, (seed, call)
            return expected, count_general_calls(raw) == before

        def refill():
            raw.mset({client.keys(budget)["balance"]: 1000 for client in (fast, general)})

        for _ in range(100 if LONG else 3):
            raw.flushall()
            refill()
            raw.execute_command("ACL", "SETUSER", "u", "-xadd")
            assert compare("forbidden")[0] is redislock.PermissionDeniedError
            raw.execute_command("ACL", "SETUSER", "u", "+xadd")
            assert data_of(raw, "fast") == data_of(raw, "general"), seed
            assert all(compare("usual"))

            refill()
            for client in (fast, general):
                raw.zadd(client.keys(budget)["reservations"], {"5 open": 10**13})
            assert all(compare("reserved"))
            assert ("balance", "") in entries_of(raw, "fast")[-1]

            refill()
            for client in (fast, general):
                raw.delete(client.keys(budget)["reservations"])
                while raw.xlen(f"{client.prefix}:changes") < options["backlog"]:
                    assert client.withdraw(budget, 1)
            assert compare("full")[0].status == "retry_later"
            assert data_of(raw, "fast") == data_of(raw, "general"), seed
            assert entries_of(raw, "fast") == entries_of(raw, "general"), seed


@pytest.mark.threads
def test_among_callers_of_lock_no_commit_finds_a_changed_balance(own_server, own_raw):
    """A commit that finds one calls the ledger, as the other tests of `withdraw_lock` show."""
    with redislock.Client(own_server.url, timeout=60, lock_wait=60, lock_lease=60) as client:
        client.init("ann", 300)
        before = count_general_calls(own_raw)
        with ThreadPoolExecutor(8) as threads:
            results = list(threads.map(lambda _: client.withdraw_lock("ann", 1), range(400)))
        assert count_general_calls(own_raw) == before
    assert sorted(each.balance for each in results if each) == list(range(300))
    assert {each.status for each in results if not each} == {"insufficient"}
    assert any(each.attempts > 1 for each in results), "the callers have met"


@pytest.mark.parametrize("strategy", ["lock", "watch"])
def test_client_refuses_by_itself_only_in_the_usual_case(own_server, own_raw, strategy):
    def asks_ledger(client, name, **options):
        before = own_raw.info("commandstats").get("cmdstat_time", {}).get("calls", 0)
        if name == "stock":
            assert not client.stock(name).order(10, "id", strategy=strategy)
        else:
            assert not client.withdraw(name, 10, strategy=strategy, **options)
        return own_raw.info("commandstats")["cmdstat_time"]["calls"] > before + 1  # both read the time

    with (
        redislock.Client(own_server.url, timeout=60) as client,
        redislock.Client(own_server.url, timeout=60, change_stream=True) as with_stream,
    ):
        client.init("poor", 1)
        client.init("reserved", 2)
        assert client.reserve("reserved", 1, "id", hold=600)
        for name in ("poor", "missing"):
            assert not asks_ledger(client, name)
            assert asks_ledger(with_stream, name) == (strategy == "lock")  # which must also release
            assert asks_ledger(client, name, idempotency_key="key")
        assert asks_ledger(client, "reserved")
        assert asks_ledger(client, "stock")


def test_orders_of_one_item_take_the_short_path_even_if_they_are_refused(own_server):
    with redis.Redis.from_url(own_server.url) as raw, redislock.Client(own_server.url, timeout=60) as client:
        stock = client.stock(NAME)
        stock.set(3)
        before = count_general_calls(raw)
        assert stock.order(1, "with the lock", strategy="lock", lease=60)
        assert [bool(stock.order(1, each, user=MEMOS[each % 2])) for each in range(4)] == [True] * 2 + [
            False
        ] * 2
        assert stock.add(-1, "lost").balance == stock.order(1, "negative").balance == -1
        assert count_general_calls(raw) == before


@pytest.mark.parametrize(
    ("call", "change"),
    [
        (lambda client, key: client.withdraw_lua(NAME, 1, idempotency_key=key), -1),
        (lambda client, key: client.deposit(NAME, 1, idempotency_key=key), 1),
        (lambda client, key: client.stock(NAME).order(1, key), -1),
    ],
    ids=["withdrawal", "deposit", "order"],
)
def test_short_path_runs_until_a_reservation_has_expired(own_server, own_raw, call, change):
    with redislock.Client(own_server.url, timeout=60) as client:
        budgets = NAME, client.stock(NAME)
        for budget in budgets:
            client.init(budget, 100)
            assert client.reserve(budget, 10, "stays", hold=600)
            assert client.reserve(budget, 20, "expires", hold=900)
        before = count_general_calls(own_raw)
        assert call(client, "first").balance == 70 + change
        assert count_general_calls(own_raw) == before
        assert call(client, "first").replayed
        for budget in budgets:
            own_raw.zadd(client.keys(budget)["reservations"], {"20 expires": 1})
        assert call(client, "second").balance == 90 + 2 * change


def test_short_path_of_quotas_agrees_with_the_general_code(own_server):
    seed = random.randrange(2**32)
    rng = random.Random(seed)
    fast_calls = 0
    with (
        redis.Redis.from_url(own_server.url, decode_responses=True) as raw,
        redislock.Client(own_server.url, prefix="fast", timeout=60) as fast,
        redislock.Client(own_server.url, prefix="general", timeout=60) as general,
    ):
        for limit in (10, *rng.choices((1, 100, 2**31, MAX_AMOUNT), k=100 if LONG else 3)):
            raw.flushall()
            # Both quotas begin with a usage of 1. The one with a reservation never takes the short path.
            assert general.reserve(general.quota(NAME, limit, "year"), 1, "open", hold=3600)
            assert fast.quota(NAME, limit, "year").acquire()
            left = limit - 1
            for _ in range(15):
                now_limit = rng.choice((limit, limit, limit // 2))
                cost = max(1, rng.choice((1, 1, 2, left // 2, left, left + 1)))
                expected = general.quota(NAME, now_limit, "year").acquire(cost)
                before = count_general_calls(raw)
                result = fast.quota(NAME, now_limit, "year").acquire(cost)
                fast_calls += count_general_calls(raw) == before
                assert (result.allowed, result.used) == (expected.allowed, expected.used), seed
                left -= cost * result.allowed
            [used], [expected_use] = (raw.keys(f"{each}:*:year:*-*[0-9]") for each in ("fast", "general"))
            assert int(raw.get(used)) == int(raw.get(expected_use)) == left - limit, seed
    assert fast_calls > 10
