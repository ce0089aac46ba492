"""Every operation on a cluster, with names in the slots of all masters."""

import itertools

import pytest
from shared.clients.adapters import ADAPTERS, call
from shared.cluster.topology_load import SLOTS, slot_of

import redislock
from redislock._tools.servers.cluster import TemporaryCluster

NAMES = [f"name-{number}" for number in range(12)]
STRATEGIES = ["lua", "lock", "watch", "naive"]

_numbers = itertools.count(1)


@pytest.fixture(scope="module", params=["threads", "asyncio"])
def client(request, cluster):
    adapter = ADAPTERS[request.param](cluster.url)
    yield adapter
    adapter.close()


@pytest.fixture
def names(client):
    """Names that no other test uses, in the slots of all masters."""
    number = next(_numbers)
    found = [f"{each}-{type(client).__name__}-{number}" for each in NAMES]
    assert {slot_of(client.client, each) * 3 // SLOTS for each in found} == {0, 1, 2}
    return found


@pytest.mark.ci
def test_deleted_stock_is_not_reported_as_unchanged_if_another_master_is_down(connect):
    with TemporaryCluster(2, config={"cluster-require-full-coverage": "no"}) as cluster:
        stock = connect(cluster.url).stock("b")  # on the first master
        stock.set(1)
        cluster.nodes[1].kill()
        with pytest.raises(redislock.OutcomeUnknownError, match=r"is deleted.*limits.*delete again"):
            stock.delete(timeout=1.5)
        assert stock.level() is None


def test_accounts(client, names):
    for name in names:
        assert client.init(name, 100).created
        for number, strategy in enumerate(STRATEGIES):
            assert client.withdraw(name, 2, strategy=strategy).balance == 98 - 4 * number
            if strategy != "naive":
                keyed = [
                    client.withdraw(name, 2, strategy=strategy, idempotency_key=strategy) for _ in range(2)
                ]
                assert [(each.status, each.balance, each.replayed) for each in keyed] == [
                    ("ok", 96 - 4 * number, False),
                    ("ok", 96 - 4 * number, True),
                ]
        assert client.withdraw_lua(name, 1000).status == "insufficient"
        assert client.deposit(name, 14).balance == 100
        assert [client.deposit(name, 1, idempotency_key="d").balance for _ in range(2)] == [101, 101]
        assert client.deposit_naive(name, 1).balance == 102
        assert client.outcome(name, "d").status == "ok"
        assert sum(each.amount for each in client.history(name)) == 2
        assert client.delete(name).status == "ok"
        assert client.balance(name) is None
    assert client.health().reachable


def test_reservations(client, names):
    for name in names:
        client.init(name, 100)
        assert client.reserve(name, 30, "a").status == "ok"
        assert client.reserve(name, 20, "b").status == "ok"
        assert client.extend(name, "a", 60).status == "ok"
        assert client.reservations(name).reserved == 50
        assert client.confirm(name, "a", 25).balance == 55
        assert client.cancel(name, "b").balance == 75
        assert client.reserve(name, 1000, "c").status == "insufficient"


def test_moves_and_rules(client, names):
    for name in names:
        gold, gems = f"{{{name}}}:gold", f"{{{name}}}:gems"
        client.init(gold, 100)
        client.init(gems, 0)
        assert client.transfer(gold, gems, 10).balances == {gold: 90, gems: 10}
        moved = [client.move({gold: -5, gems: 5}, exchange=True, idempotency_key="m") for _ in range(2)]
        assert [each.balances for each in moved] == [{gold: 85, gems: 15}] * 2
        for strategy in ("watch", "lock"):
            changes = [
                client.change(gold, lambda account: -account.balance // 5, strategy=strategy, **key)
                for key in ({}, {"idempotency_key": strategy}, {"idempotency_key": strategy})
            ]
            assert [each.status for each in changes] == ["ok"] * 3
            assert [each.replayed for each in changes] == [False, False, True]
    # Without a common hash tag, nothing changes.
    client.init(names[0], 1)
    client.init(names[1], 1)
    with pytest.raises(ValueError, match=r"hash tag.*separate calls.*payments\.md"):
        client.transfer(names[0], names[1], 1)
    assert [client.balance(each) for each in names[:2]] == [1, 1]


def test_stock(client, names):
    for name in names:
        stock = client.make("stock", name)
        assert stock.set(100).status == "ok"
        for strategy in STRATEGIES:
            assert stock.order(1, strategy, strategy=strategy, user="ann")
        assert stock.order(1, "limited", user="{ann}", limit=2)
        assert stock.reserve(1, "reserved", user="{ann}", limit=2)
        assert client.confirm(stock.wrapped, "reserved").status == stock.add(10, "delivery").status == "ok"
        assert client.refund(stock.wrapped, "lua", idempotency_key="undo").balance == 105
        assert client.expire(stock.wrapped, None).status == stock.delete().status == "ok"
        assert client.run(call(stock.wrapped.limit("{ann}", 2).peek)).used == 0


def test_orders_with_several_budgets(client, names):
    for name in names:
        tees, caps = (client.client.stock(f"{{{name}}}:{each}") for each in ("tee", "cap"))
        order = {tees: 2, tees.limit("ann", 2): 2, caps: 1, f"{{{name}}}:ann": 5}
        for each in (tees, caps, f"{{{name}}}:ann"):
            client.init(each, 10)
        assert client.reserve(order, "one")
        assert (
            client.confirm(caps, "one").amounts
            == client.refund(tees, "one", idempotency_key="undo").amounts
            == order
        )
    with pytest.raises(ValueError, match="hash tag"):
        client.reserve({tees: 1, "ann": 1}, "two")


def _hold_twice(client, lock):
    """Acquire a lock two times, and return both fencing tokens."""
    fences = []
    for _ in range(2):
        held = client.run(call(lock.acquire))
        client.run(call(held.extend, 60))
        fences.append(held.fence)
        client.run(call(held.release))
    return fences


def test_locks(client, names):
    for name in names:
        with_tag = [f"{{{name}}}:{each}" for each in "ab"]
        for lock in (
            client.client.lock(f"{name}-lock"),
            client.client.semaphore(f"{name}-semaphore", 2),
            client.client.rw_lock(f"{name}-rw").read(),
            client.client.rw_lock(f"{name}-rw").write(),
            client.client.multi_lock(with_tag),
        ):
            first, second = _hold_twice(client, lock)
            assert first <= second
        held = client.try_lock(name)
        assert client.try_lock(name) is None
        client.run(call(held.release))


def test_coordination(client, names):
    for name in names:
        calls = []
        if isinstance(client.client, redislock.Client):
            work = calls.append
        else:

            async def work(argument, calls=calls):
                calls.append(argument)

        once = client.make("once", f"{name}-once", ttl=60)
        assert [once.run(work, 1).ran for _ in range(2)] == [True, False]
        assert (calls, once.forget()) == ([1], True)

        entity = client.make("entity", f"{name}-entity")
        version = entity.create({"a": 1})
        assert entity.put({"a": 2}, if_match=version) != version
        entity.update(lambda value: {"a": value["a"] + 1})
        assert entity.get().value == {"a": 3}
        assert entity.delete()

        limit = client.make("rate_limit", f"{name}-rate", 2, 60)
        assert [bool(limit.acquire()) for _ in range(3)] == [True, True, False]
        limit.reset()
        quota = client.make("quota", f"{name}-quota", 2, "day")
        assert [bool(quota.acquire()) for _ in range(3)] == [True, True, False]
        quota.reset()
        assert quota.peek().allowed
