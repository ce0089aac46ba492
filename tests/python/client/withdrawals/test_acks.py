"""`acks`: a call succeeds only after this number of replicas has confirmed its change."""

import functools

import pytest
from shared.clients.adapters import call, on_server

import redislock
from redislock import NotReplicatedError

REPLICAS = 1  # of the fixture `sentinel`

CHANGES = {
    "create": lambda client, **acks: client.create("new", **acks),
    "init": lambda client, **acks: client.init("ann", 5, **acks),
    "deposit": lambda client, **acks: client.deposit("ann", 1, idempotency_key="k", **acks),
    "withdraw": lambda client, **acks: client.withdraw("ann", 1, strategy="lua", idempotency_key="k", **acks),
    "withdraw_lua": lambda client, **acks: client.withdraw_lua("ann", 1, idempotency_key="k", **acks),
    "withdraw_lock": lambda client, **acks: client.withdraw_lock("ann", 1, idempotency_key="k", **acks),
    "withdraw_watch": lambda client, **acks: client.withdraw_watch("ann", 1, idempotency_key="k", **acks),
    "reserve": lambda client, **acks: client.reserve("ann", 1, "k", **acks),
    "confirm": lambda client, **acks: client.confirm("ann", "open", **acks),
    "extend": lambda client, **acks: client.extend("ann", "open", 60, **acks),
    "move": lambda client, **acks: client.move({"ann": -1}, idempotency_key="k", **acks),
    "transfer": lambda client, **acks: client.transfer("{x}a", "{x}b", 1, idempotency_key="k", **acks),
    "change": lambda client, **acks: client.change("ann", lambda _: -1, idempotency_key="k", **acks),
    "change, lock": lambda client, **acks: client.change(
        "ann", lambda _: -1, strategy="lock", idempotency_key="k", **acks
    ),
    "stock.create": lambda client, **acks: client.make("stock", "new").create(**acks),
    "stock.set": lambda client, **acks: client.make("stock", "tee").set(10, **acks),
    "stock.add": lambda client, **acks: client.make("stock", "tee").add(1, "k", **acks),
    "stock.order": lambda client, **acks: client.make("stock", "tee").order(1, "k", **acks),
    "stock.reserve": lambda client, **acks: client.make("stock", "tee").reserve(1, "k", **acks),
    "stock.order with a limit": lambda client, **acks: client.make("stock", "tee").order(
        1, "k", user="ann", limit=5, **acks
    ),
    "refund": lambda client, **acks: client.refund("ann", "paid", idempotency_key="undo", **acks),
    "expire": lambda client, **acks: client.expire("ann", None, **acks),
}
LOCKS = {
    "lock": lambda client, name, acks: client.lock(name, acks=acks),
    "semaphore": lambda client, name, acks: client.semaphore(name, 1, acks=acks),
    "read lock": lambda client, name, acks: client.rw_lock(name, acks=acks).read(),
    "write lock": lambda client, name, acks: client.rw_lock(name, acks=acks).write(),
    "multi_lock": lambda client, name, acks: client.multi_lock([name], acks=acks),
}


@pytest.fixture
def url(sentinel):
    return sentinel.url


@pytest.fixture
def make_client(make_client, user):
    """Create clients of a master with one replica, for which they wait as long as necessary."""
    return functools.partial(make_client, prefix=user, acks_timeout=10)


# The other APIs create the same operations.
@pytest.mark.parametrize("api_and_backend", [("threads", "server")])
@pytest.mark.parametrize("name", CHANGES)
def test_repeated_call_waits_for_the_replicas_again_and_changes_nothing(make_client, name):
    client, impatient = make_client(), make_client(acks_timeout=0.05)
    for user in ("ann", "{x}a", "{x}b"):
        client.init(user, 100)
    client.reserve("ann", 1, "open")
    client.withdraw("ann", 1, idempotency_key="paid")
    stock = client.make("stock", "tee")
    stock.set(10)
    for _ in range(2):
        with pytest.raises(NotReplicatedError, match="of 2 replicas"):
            CHANGES[name](impatient, acks=REPLICAS + 1)
    before = client.balance("ann"), stock.level()
    assert CHANGES[name](client, acks=REPLICAS)
    # A reservation that is not confirmed is cancelled, and so is an account's lock.
    if "reserve" not in name and name != "withdraw_lock":
        assert (client.balance("ann"), stock.level()) == before


@on_server
def test_call_overrides_the_option_of_the_client(make_client):
    client = make_client(acks=REPLICAS + 1, acks_timeout=0.05)
    with pytest.raises(NotReplicatedError):
        client.init("ann", 100)
    assert client.withdraw_lua("ann", 1, acks=0).balance == 99
    assert client.balance("ann") == 99
    client = make_client(acks=REPLICAS)
    assert client.withdraw_lua("ann", 1).balance == 98


@on_server
def test_reservation_is_confirmed_with_the_acks_of_reserve(make_client):
    client = make_client(acks_timeout=0.05)
    client.init("ann", 100)
    reservation = client.reserve("ann", 1, "r", acks=0)
    reservation._acks = REPLICAS + 1
    with pytest.raises(NotReplicatedError):
        client.run(call(reservation.confirm))


@pytest.mark.parametrize("api_and_backend", [("threads", "server")])
@pytest.mark.parametrize("kind", LOCKS)
def test_lock_without_enough_replicas_is_released(make_client, name, kind):
    with pytest.raises(NotReplicatedError):
        LOCKS[kind](make_client(acks_timeout=0.05).client, name, REPLICAS + 1).acquire()
    lock = LOCKS[kind](make_client().client, name, REPLICAS)
    assert lock.acquire(wait=5)
    lock.release()


def test_values_are_checked_before_anything_is_sent():
    with redislock.Client("redis://localhost:1", timeout=0.1) as client:
        for acks, error in ((-1, ValueError), (101, ValueError), ("2", TypeError)):
            with pytest.raises(error, match="acks must be"):
                client.withdraw_lua("ann", 1, acks=acks)
            with pytest.raises(error, match="acks must be"):
                client.lock("report", acks=acks)
        stock = client.stock("tee")
        for request in (
            lambda: client.withdraw("ann", 1, strategy="naive", acks=1),
            lambda: stock.order(1, "web-1", strategy="naive", acks=1),
        ):
            with pytest.raises(ValueError, match=r"naive .* acks"):
                request()


def test_memory_has_no_replicas():
    with pytest.raises(redislock.ConfigurationError, match=r"acks .* memory://"):
        redislock.Client("memory://", acks=1)
    with redislock.Client("memory://", acks=0) as client:
        client.init("ann", 100, acks=0)
        with pytest.raises(ValueError, match=r"acks .* memory://"):
            client.withdraw_lua("ann", 1, acks=1)
        with pytest.raises(ValueError, match=r"acks .* memory://"):
            client.lock("report", acks=1)
