"""`RedisLockUser`, in programs that use Locust as a library."""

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
    del event["response"], event["response_time"]
buyer.on_stop()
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
buyer.on_stop()
Buyer.host = "redis://127.0.0.1:1"
buyer = Buyer(environment)
reservation = buyer.client.reserve({user!r}, 1, "r-4")
assert not reservation and reservation.result is None
assert isinstance(events[-1]["exception"], redislock.ConnectionError)
buyer.on_stop()
print(json.dumps([event["name"] for event in events]))
""")
    expected = "init reserve extend confirm reserve cancel reserve reserve balance cancel balance"
    assert " ".join(names) == f"{expected} reserve reserve"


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
counts = recorder.take()
assert not counts["money"] and not counts["empty"], "a stock is no account"
buyer.on_stop()
print(json.dumps([[event["name"], str(event["exception"] or "")] for event in events]))
""")
    assert [name if not error else f"{name}: {error}" for name, error in requests] == [
        *("stock_set", "stock_add", "stock_order", "refund", "stock_order"),
        *("stock_reserve", "extend", "confirm", "stock_reserve", "cancel", "reserve", "confirm"),
        *("stock_order", "withdraw_lua", "stock_level", "stock_level: missing", "stock_order: lock_busy"),
        *("stock_reserve", "expire", "expires_at", "stock_delete"),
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
    buyer.on_stop()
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
buyer.on_stop()
""")


def test_invalid_host_from_the_web_ui_stops_the_run(run_with_buyer):
    run_with_buyer("""
Buyer.host = "http://localhost"
try:
    Buyer(environment)
except Exception as stop:
    assert type(stop).__name__ == "StopTest"
    assert "locust/service.py" in str(stop)
else:
    raise SystemExit("no error")
""")


def test_stopped_user_reports_unknown_outcomes_and_keeps_the_connection_usable(
    run_with_buyer, own_server, user
):
    run_with_buyer(f"""
stopped_user, other_user = Buyer(environment), Buyer(environment)
stopped_user.client.init({user!r}, 100)
events.clear()
os.kill({own_server.pid}, signal.SIGSTOP)
greenlets = [
    gevent.spawn(getattr(stopped_user.client, name), {user!r}, 3)
    for name in ("withdraw_lua", "withdraw_lock", "withdraw_watch", "withdraw_lua")
]
read = gevent.spawn(stopped_user.client.balance, {user!r})
gevent.sleep(0.1)  # until the requests are sent
gevent.killall([*greenlets, read], timeout=30)
assert all(each.dead for each in greenlets) and read.dead
assert len(events) == 4, events  # an interrupted read is not reported
for event in events:
    assert event["response_time"] > 0 and event["response"] is None
    assert isinstance(event["exception"], redislock.OutcomeUnknownError), event
os.kill({own_server.pid}, signal.SIGCONT)
stopped_user.on_stop()
result = other_user.client.withdraw_lua({user!r}, 3)
assert result and 100 - 5 * 3 <= result.balance <= 97, result
other_user.on_stop()
""")


def test_users_share_connections_until_the_last_one_stops(run_with_buyer, own_server, user):
    run_with_buyer(f"""
def connections():
    with redislock.Client() as client:
        return int(client.health().details["connected_clients"]) - 1

users = [Buyer(environment) for _ in range(50)]
assert connections() == 0  # none before the first call, because --processes forks first
users[0].client.init({user!r}, 1000)
gevent.joinall([gevent.spawn(each.client.withdraw_lua, {user!r}, 3) for each in users])
assert len(events) == 51 and not any(event["exception"] for event in events)
assert 1 <= connections() <= 3
for each in users[1:]:
    each.on_stop()
assert connections() >= 1
users[0].on_stop()
wait_until(lambda: not connections())
new_user = Buyer(environment)
assert new_user.client.withdraw_lua({user!r}, 3)
new_user.on_stop()
""")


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
