"""The requests that the client of a `RedisLockUser` reports to Locust."""

import pytest
from shared.locust.locust_runs import needs_locust

pytestmark = needs_locust


def test_one_event_per_operation(run_with_buyer, user):
    events = run_with_buyer(f"""
buyer = Buyer(environment)
results = [
    buyer.client.init({user!r}, 100),
    buyer.client.withdraw_lua({user!r}, 3),
    buyer.client.withdraw({user!r}, 3, strategy="watch"),
    buyer.client.withdraw_lock({user!r}, 5),
    buyer.client.deposit({user!r}, 1, idempotency_key="k"),
    buyer.client.balance({user!r}),
    buyer.client.history({user!r}, limit=1),
    buyer.client.outcome({user!r}, "k"),
    buyer.client.health(),
    buyer.client.delete({user!r}),
]
assert buyer.client.keys({user!r})["balance"]
for event, result in zip(events, results, strict=True):
    assert event["response"] is result
    if isinstance(result, redislock.Result) and event["name"] != "outcome":
        assert event["response_time"] == result.elapsed * 1000
    assert isinstance(event["response_time"], float) and 0 < event["response_time"] < 5000
    assert time.time() - 60 < event["start_time"] < time.time()
    assert event["url"].startswith(os.environ["REDIS_CONN"])
    del event["response"], event["response_time"], event["start_time"], event["url"]
print(json.dumps(events))
""")
    names = "init withdraw_lua withdraw_watch withdraw_lock deposit balance history outcome health"
    assert [event.pop("name") for event in events] == [*names.split(), "delete"]
    expected = {
        "request_type": "redislock",
        "response_length": 0,
        "context": {"api": "buyer"},
        "exception": None,
    }
    assert events == [expected] * 10


def test_reservation_reports_each_request_once(run_with_buyer, user):
    names = run_with_buyer(f"""
buyer = Buyer(environment)
buyer.client.init({user!r}, 100)
with buyer.client.reserve({user!r}, 30, "r-1") as reservation:
    assert reservation.extend(60)
    assert reservation.confirm(12)
with buyer.client.reserve({user!r}, 30, "r-0"):
    pass
with buyer.client.reserve({user!r}, 30, "r-2"):
    try:
        with buyer.client.reserve({user!r}, 30, "r-2"):
            raise SystemExit("the block of a repetition has run")
    except redislock.ReservationError as error:
        assert error.result.replayed
    assert buyer.client.balance({user!r}) == 58  # a repetition must not cancel the first call's money
assert buyer.client.balance({user!r}) == 58  # no block ends a shared reservation
try:
    with buyer.client.reserve({user!r}, 1000, "r-3"):
        raise SystemExit("nothing was reserved")
except redislock.ReservationError as error:
    assert error.result.status == "insufficient"
Buyer.host = "redis://127.0.0.1:1"
buyer = Buyer(environment)
reservation = buyer.client.reserve({user!r}, 1, "r-4")
assert not reservation and reservation.result is None
assert isinstance(events[-1]["exception"], redislock.ConnectionError)
print(json.dumps([event["name"] for event in events]))
""")
    expected = "init reserve extend confirm reserve cancel reserve reserve (replayed) balance"
    assert " ".join(names) == f"{expected} cancel (missing) balance reserve (insufficient) reserve (error)"


def test_id_after_a_dict_can_be_a_keyword(run_with_buyer, user):
    balance = run_with_buyer(f"""
client = Buyer(environment).client
client.init({user!r}, 100)
with client.reserve({{{user!r}: 30}}, request_id="r-1") as reservation:
    assert reservation.confirm()
print(client.balance({user!r}))
""")
    assert balance == 70


def test_each_call_with_a_stock_is_one_request(run_with_buyer, user):
    requests = run_with_buyer(f"""
buyer = Buyer(environment)
measured, name = buyer.client, {user!r}
stock = measured.stock(name)
assert stock.set(10) and stock.add(5, "d-1")
assert stock.order(2, "o-1", user="bob", limit=2)
assert measured.refund(stock, "o-1", idempotency_key="undo").amounts[stock] == 2
assert stock.order(2, "o-1", user="bob", limit=2).status == "refunded"
with stock.reserve(1, "o-2") as reservation:
    assert reservation.extend(60)
    assert reservation.confirm()
with stock.reserve(1, "o-3"):
    pass
with measured.reserve({{stock: 1, stock.limit("bob", 2): 1}}, "c-1") as reservation:
    assert reservation.confirm()
assert not stock.order(100, "o-4") and not measured.withdraw(stock, 100)
assert (stock.level(), measured.stock("nothing").level()) == (13, None)
with redislock.Client() as client:
    held = client._run(client._locks.acquire([measured.keys(stock)["lock"].encode()], "m", b"other", 60, 0))
    assert stock.order(1, "o-5", strategy="lock", wait=0.01).status == "lock_busy"
    client._run(client._locks.release(held))
try:
    with stock.reserve(100, "o-6"):
        raise SystemExit("nothing was reserved")
except redislock.ReservationError as error:
    assert error.result.refused_by == stock
assert measured.expire(stock, None) and measured.expires_at(stock) is None
assert stock.delete()
print(json.dumps([event["name"] for event in events]))
""")
    assert requests == [
        *("stock_set", "stock_add", "stock_order", "refund", "stock_order (refunded)"),
        *("stock_reserve", "extend", "confirm", "stock_reserve", "cancel", "reserve", "confirm"),
        *(
            "stock_order (insufficient)",
            "withdraw_lua (insufficient)",
            "stock_level",
            "stock_level (missing)",
        ),
        *(
            "stock_order_lock (lock_busy)",
            "stock_reserve (insufficient)",
            "expire",
            "expires_at",
            "stock_delete",
        ),
    ]


def test_failure_statuses_are_configurable(run_with_buyer, user):
    exceptions = run_with_buyer(f"""
class Strict(Buyer):
    failure_statuses = ("insufficient",)

exceptions = []
for user_class in (Buyer, Strict):
    buyer = user_class(environment)
    buyer.client.init({user!r}, 1)
    assert not buyer.client.withdraw_lua({user!r}, 3)
    assert not buyer.client.withdraw_lua("nobody", 3)
    exceptions.append([repr(event["exception"]) for event in events])
    events.clear()
print(json.dumps(exceptions))
""")
    assert exceptions == [
        ["None", "None", "RefusedError('missing')"],
        ["None", "RefusedError('insufficient')", "None"],
    ]


def test_connection_error_is_reported_and_invalid_argument_raises(run_with_buyer, user):
    run_with_buyer(f"""
Buyer.host = "redis://127.0.0.1:1"
buyer = Buyer(environment)
assert buyer.client.withdraw_lua({user!r}, 3) is None
(event,) = events
assert isinstance(event["exception"], redislock.ConnectionError)
assert event["response"] is None and event["response_time"] > 0
assert not buyer.client.health()
assert isinstance(events[1]["exception"], redislock.ConnectionError)
for wrong in (0, -1, 10**15, 1.5, "3", True):
    try:
        buyer.client.withdraw_lua({user!r}, wrong)
    except (ValueError, TypeError, OverflowError):
        continue
    raise SystemExit("no error for " + repr(wrong))
assert len(events) == 2
""")


def test_users_share_connections_until_the_run_ends(run_with_buyer, own_server, user):
    run_with_buyer("""
import locust

def connections():
    with redislock.Client() as client:
        return int(client.health().details["connected_clients"]) - 1

Buyer.tasks = [lambda user: user.client.balance("ann")]
runner = Environment(user_classes=[Buyer], events=locust.events).create_local_runner()
assert connections() == 0
runner.start(50, spawn_rate=50)
wait_until(lambda: runner.stats.num_requests > 500)
assert 1 <= connections() <= 3
runner.stop()
wait_until(lambda: not connections())
""")


@pytest.mark.parametrize(
    ("make", "name"),
    [
        ("lock(name, wait=0)", "lock"),
        ("semaphore(name, 1, wait=0)", "semaphore"),
        ("multi_lock([name, name + '2'], wait=0)", "multi_lock"),
        ("rw_lock(name).write(wait=0)", "write_lock"),
    ],
)
def test_wait_for_a_lock_is_a_request_and_a_failure_skips_the_block(run_with_buyer, user, make, name):
    requests = run_with_buyer(f"""
import contextlib
from locust.exception import RescheduleTask, StopUser

def enter(lock):
    with contextlib.suppress(RescheduleTask), lock:
        raise SystemExit("the block has run without the lock")

def stop_user(**_):
    raise StopUser

name = {user!r}
lock = Buyer(environment).client.{make}
with lock as held:
    assert held.fence and lock.locked()
    gevent.spawn(enter, lock).get()
    assert gevent.spawn(lock.acquire).get() is None
assert lock.acquire()
lock.release()
environment.events.request.add_listener(stop_user)
with contextlib.suppress(StopUser):
    enter(lock)
assert not lock.locked()
environment.events.request.remove_listener(stop_user)
Buyer.host = "redis://127.0.0.1:1"
enter(Buyer(environment).client.{make})
print(json.dumps([event["name"] for event in events]))
""")
    assert requests == [name, f"{name} (lock_busy)", f"{name} (lock_busy)", name, name, f"{name} (error)"]


def test_readers_share_a_lock_and_try_lock_does_not_wait(run_with_buyer, user):
    requests = run_with_buyer(f"""
client = Buyer(environment).client
with client.rw_lock({user!r}).read(), client.rw_lock({user!r}).read(), client.try_lock({user!r} + "2"):
    assert client.try_lock({user!r} + "2") is None
print(json.dumps([event["name"] for event in events]))
""")
    assert requests == ["read_lock", "read_lock", "try_lock", "try_lock (lock_busy)"]


def test_blocked_call_does_not_block_other_greenlets(run_with_buyer, own_server, user):
    ticks = run_with_buyer(f"""
buyer = Buyer(environment)
buyer.client.init({user!r}, 100)
os.kill({own_server.pid}, signal.SIGSTOP)
waiting = gevent.spawn(buyer.client.withdraw_lua, {user!r}, 3)
ticks = 0
for _ in range(20):
    gevent.sleep(0.01)
    ticks += not waiting.dead
os.kill({own_server.pid}, signal.SIGCONT)
assert waiting.get(timeout=30)
print(ticks)
""")
    assert ticks == 20
