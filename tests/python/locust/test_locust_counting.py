"""What a `RedisLockUser` counts for the consistency check, in programs that use Locust as a library."""

from shared.locust.locust_runs import needs_locust

pytestmark = needs_locust


def test_consistency_check_counts_orders_and_refunds(run_with_buyer, own_server, user):
    run_with_buyer(f"""
from redislock.locust._checked_accounts import AccountSet, CheckedAccounts

ann, bob = {user!r}, {user!r} + "-bob"
accounts, totals, buyer = CheckedAccounts(), Totals(), Buyer(environment)
accounts.open([AccountSet("Buyer", {{ann: 100, bob: 10}}, redislock.Client, 100)])
measured, plain = buyer.client, redislock.Client()
stock = measured.stock(ann)

def check():
    totals.merge(recorder.take())
    return accounts.check(totals)

assert stock.set(5) and measured.withdraw(ann, 7, idempotency_key=0)
assert measured.move({{(bob, ann): -15}}, idempotency_key="m")
for _ in range(2):
    assert measured.refund(ann, 0, 2, idempotency_key=0)
    assert measured.refund(ann, 0, idempotency_key="undo")
    assert measured.refund(ann, "m", 8, idempotency_key=0)
assert measured.withdraw(ann, 7, idempotency_key=0).status == "refunded"
assert measured.refund(ann, "m", 8, idempotency_key=1).status == "insufficient"
assert check().summary == "passed" and not totals.empty
assert measured.reserve({{stock: 2, ann: 40}}, "o") and measured.confirm(stock, "o", {{ann: 30}})
assert measured.refund(stock, "o", {{stock: 1, ann: 4}}, idempotency_key="r")
assert check().summary == "passed" and plain.balance(ann) == 74

def refund_with_lost_reply(request):
    os.kill({own_server.pid}, signal.SIGSTOP)
    call = gevent.spawn(measured.refund, stock, request, idempotency_key="undo")
    gevent.sleep(0)  # starts the call
    call.kill()
    os.kill({own_server.pid}, signal.SIGCONT)
    assert events[-1]["exception"].outcome_unknown and plain.refund(stock, request, idempotency_key="undo")

refund_with_lost_reply("o")
assert check().summary == "passed, 1 unknown"
plain.deposit(ann, 5)
assert check().summary == "lost 1", "the refund cannot exceed the 30 that were paid"
assert plain.move({{stock: -1, bob: -1}}, idempotency_key="of another process")
refund_with_lost_reply("of another process")
assert check() is None
buyer.on_stop()
""")


def test_repetitions_are_recognized_with_ids_passed_by_keyword(run_with_buyer, user):
    run_with_buyer(f"""
ann, buyer = {user!r}, Buyer(environment)
with redislock.Client() as client:
    client.init(ann, 100)
measured, stock = buyer.client, buyer.client.stock(ann)
assert stock.set(0) and stock.add(2, request_id="delivery")
assert stock.order(1, request_id="order") and stock.reserve(1, request_id="open")
assert measured.extend(stock, request_id="open", hold=60) and measured.cancel(stock, request_id="open")
for name in ("a", "b"):
    assert measured.reserve(ann, 20, request_id=name)
    assert measured.confirm(ann, request_id=name)
    assert measured.confirm(ann, request_id=name).replayed and measured.confirm(ann, name).replayed
    assert measured.refund(ann, request_id=name, amount=3, idempotency_key="part")
    assert measured.refund(ann, name, 3, idempotency_key="part").replayed
    assert measured.outcome(ann, request_id=name).state == "confirmed"
record = recorder.money("Buyer", ann)
assert (record.ok, record.deposits) == (40, 6) and not record.unknown, record
buyer.on_stop()
""")


def test_money_record_includes_reservations_and_transfers(run_with_buyer, user):
    run_with_buyer(f"""
ann, bob = {user!r}, {user!r} + "-bob"
buyer = Buyer(environment)
with redislock.Client() as client:
    client.init(ann, 100)
    client.init(bob, 0)
assert buyer.client.transfer(ann, bob, 30, idempotency_key="a")
assert buyer.client.transfer(ann, bob, 30, idempotency_key="a").replayed
assert buyer.client.move({{ann: -5, bob: 5}})
assert not buyer.client.move({{ann: 50, bob: -50}})
assert buyer.client.change(ann, lambda account: -account.balance // 5, floor=-1)
for name, amount in (("r-1", None), ("r-1", None), ("r-2", 50)):
    assert buyer.client.reserve(ann, 20, name)
    result = buyer.client.confirm(ann, name, amount)
assert (result.status, result.shortfall) == ("partial", 18)
record = recorder.money("Buyer", ann)
assert (record.ok, record.deposits, record.floor, record.reservations) == (100, 0, -1, 3), record
assert recorder.money("Buyer", bob).deposits == 35
assert not record.reset and not record.unknown
buyer.client.confirm(ann, "unknown")
buyer.on_stop()
""")


def test_reservation_that_expires_during_the_consistency_check_is_counted_once(run_with_buyer, user):
    run_with_buyer(f"""
from redislock.locust._checked_accounts import AccountSet, CheckedAccounts

class SlowClient(redislock.Client):
    def reservations(self, user):
        found = super().reservations(user)
        if found.open:
            wait_until(lambda: not redislock.Client.reservations(self, user).open)
        return found

with SlowClient() as client:
    client.init({user!r}, 100)
    client.reserve({user!r}, 40, "r-1", hold=0.3)
accounts = CheckedAccounts()
accounts.open([AccountSet("Buyer", {{{user!r}: None}}, SlowClient, 100)])
found = accounts.check(Totals())
assert found and not found.unknown, found
""")


def test_money_record_includes_deposits_repetitions_and_unknown_outcomes(run_with_buyer, own_server, user):
    run_with_buyer(f"""
buyer = Buyer(environment)
with redislock.Client() as client:
    client.init({user!r}, 100)
buyer.client.withdraw_lua({user!r}, 3, idempotency_key="a")
buyer.client.withdraw_lua({user!r}, 3, idempotency_key="a")
buyer.client.withdraw({user!r}, amount=4, strategy="lock")
buyer.client.withdraw_lua({user!r}, 1000)
buyer.client.deposit({user!r}, 20)
os.kill({own_server.pid}, signal.SIGSTOP)
events.clear()
names = {{"deposit": 5, "withdraw_lua": 3, "withdraw_watch": 2}}
calls = [gevent.spawn(getattr(buyer.client, name), {user!r}, names[name], timeout=1) for name in names]
assert [each.get() for each in calls] == [None] * 3
os.kill({own_server.pid}, signal.SIGCONT)
(event,) = (each for each in events if each["name"] == "withdraw_lua")
assert isinstance(event["exception"], redislock.OutcomeUnknownError), event
assert event["response_time"] > 0
record = recorder.money("Buyer", {user!r})
assert (record.ok, record.deposits) == (7, 25), record
# The withdrawal whose WATCH was not answered took nothing, so it is not unknown.
assert (record.unknown, record.unknown_count) == (5 + 3, 2), record
assert not record.reset
buyer.on_stop()
""")


def test_repeated_outcome_counts_as_unknown_if_the_first_reply_was_lost(run_with_buyer, server, user):
    counts = run_with_buyer(f"""
from shared.network.proxy import Proxy
with Proxy({server.port}) as proxy:
    environment.host = proxy.url
    buyer = Buyer(environment)
    with redislock.Client() as client:
        client.init({user!r}, 100)
    buyer.client.withdraw_lua({user!r}, 3)  # loads the script
    proxy.cut("reply", 0)  # applied, but the reply is lost; the client repeats the request
    buyer.client.withdraw_lua({user!r}, 3, idempotency_key="a")
    assert events[-1]["response"].replayed and not events[-1]["exception"]
    for _ in range(3):  # repetitions that are already counted
        buyer.client.withdraw_lua({user!r}, 3, idempotency_key="a")
    record = recorder.money("Buyer", {user!r})
    balance = buyer.client.balance({user!r})
    buyer.on_stop()
print(json.dumps([balance, record.ok, record.unknown, record.unknown_count]))
""")
    assert counts == [94, 3, 3, 1]


def test_refunds_of_transfers_and_floors_of_confirmations_are_recorded(run_with_buyer, user):
    run_with_buyer(f"""
buyer, ann, bob = Buyer(environment), {user!r}, {user!r} + "-bob"
client = buyer.client
for each in (ann, bob):
    client.init(each, 100)
assert client.transfer(ann, bob, 30, idempotency_key="sale")
# What the check allows if the outcome of the refund is unknown.
assert client._meter.largest_changes(bob, "sale", None, 1) == {{ann: 30, bob: -30}}
assert client._meter.largest_changes(ann, "sale", 5, 1) == {{ann: 5, bob: -5}}
assert client.reserve(ann, 1, "debt").confirm(80, floor=-10)
assert recorder.money("Buyer", ann).floor == -10
stock = client.stock(ann)
stock.set(1)
for _ in range(2):  # the end of a block leaves the id usable
    with stock.reserve(1, "order"):
        pass
    assert (events[-1]["name"], events[-1]["response"].status) == ("cancel", "ok")
buyer.on_stop()
""")


def test_malformed_reply_is_unknown(run_with_buyer, user):
    counts = run_with_buyer(f"""
from shared.network.fake_server import FakeServer
with FakeServer(lambda command: b"+garbage\\r\\n") as fake:
    environment.host = fake.url
    buyer = Buyer(environment)
    buyer.client.withdraw_lua({user!r}, 3)
    buyer.client.balance({user!r})
    record = recorder.money("Buyer", {user!r})
    totals = Totals()
    totals.merge(recorder.take())
    ((_, read, _), (_, withdrawn, _)) = totals.rows()
    buyer.on_stop()
    assert isinstance(events[0]["exception"], redislock.ProtocolError), events
times = [event["response_time"] > 0 for event in events]
print(json.dumps([withdrawn, read, times, record.ok, record.unknown, record.unknown_count]))
""")
    assert counts == [{"unknown": 1}, {"error": 1}, [True, True], 0, 3, 1]


def test_counts_and_histograms_of_workers_are_merged_exactly(run_with_buyer):
    run_with_buyer("""
single, workers, merged = Recorder(), [Recorder() for _ in range(3)], Totals()
seconds = [1e-6 * 1.01 ** each for each in range(1500)]
for index, each in enumerate(seconds):
    status = ("ok", "conflict", "unknown")[index % 3]
    for recorder in (single, workers[index % 2]):
        recorder.count("withdraw_lua", status, None if status == "unknown" else each)
        recorder.money("Buyer", "alice").ok += 2**63 - 1
    if index % 100 == 0:
        for worker in workers:
            merged.merge(worker.take())
for worker in workers:
    merged.merge(worker.take())
    assert worker.take() == {"names": {}, "money": [], "empty": {}, "turns": []}
expected = Totals()
expected.merge(single.take())
assert merged.rows() == expected.rows(), (merged.rows(), expected.rows())
((name, counts, latency),) = merged.rows()
assert counts == {"ok": 500, "conflict": 500, "unknown": 500} and latency.count == 1000
assert merged.money(iter(["Buyer", "Other"]), "alice").ok == 1500 * (2**63 - 1)
""")


def test_unknown_outcome_is_counted_even_if_a_listener_stops_the_user(run_with_buyer, own_server, user):
    unknown = run_with_buyer(f"""
import contextlib
from locust.exception import StopUser

def stop_user(**_):
    raise StopUser

def withdraw(amount):
    with contextlib.suppress(StopUser):
        buyer.client.withdraw({user!r}, amount, timeout=0.3)

buyer = Buyer(environment)
assert buyer.client.init({user!r}, 100) and buyer.client.withdraw({user!r}, 1)
environment.events.request.add_listener(stop_user)
os.kill({own_server.pid}, signal.SIGSTOP)
killed, timed_out = gevent.spawn(withdraw, 3), gevent.spawn(withdraw, 20)
gevent.sleep(0)  # starts the calls
killed.kill()
timed_out.join()
os.kill({own_server.pid}, signal.SIGCONT)
buyer.on_stop()
print(recorder.money("Buyer", {user!r}).unknown)
""")
    assert unknown == 23
