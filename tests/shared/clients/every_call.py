"""Every public call that reaches the server, with the data that it needs.

A call has the name of its method, which a variant can follow after a space.
"""

import datetime as dt
import functools
from collections.abc import Callable
from typing import Any, NamedTuple

import redislock

HOUR = 3600
LEASE = 600  # so long that nothing expires or is renewed during a test
KEY = {"idempotency_key": "key"}
LOCK_OPTIONS = {"lease": LEASE, "wait": 0}


class Call(NamedTuple):
    prepare: Callable[[redislock.Client, str], Any]
    """Creates the subject of the call. All its keys contain the name."""
    run: Callable[[redislock.Client, Any], Any]
    """Makes the call with this subject."""


CALLS: dict[str, Call] = {}


def add_calls(prepare, calls):
    CALLS.update({name: Call(prepare, run) for name, run in calls.items()})


def enter(manager):
    with manager:
        pass


def now():
    return dt.datetime.now(dt.UTC)


# --- accounts


def account(client, name):
    client.init(name, 100)
    client.init(f"{name}other", 100)
    client.withdraw(name, 10, idempotency_key="paid")
    client.reserve(name, 10, "reserved", hold=LEASE)
    return name


add_calls(
    account,
    {
        "Client.accounts": lambda client, name: list(client.accounts(name)),
        "Client.balance": lambda client, name: client.balance(name),
        "Client.cancel": lambda client, name: client.cancel(name, "reserved"),
        "Client.change": lambda client, name: client.change(name, lambda _: -1, **KEY),
        "Client.change lock": lambda client, name: client.change(name, lambda _: -1, strategy="lock", **KEY),
        "Client.confirm": lambda client, name: client.confirm(name, "reserved", 5),
        "Client.delete": lambda client, name: client.delete(name),
        "Client.deposit": lambda client, name: client.deposit(name, 1),
        "Client.deposit key": lambda client, name: client.deposit(name, 1, **KEY),
        "Client.deposit_naive": lambda client, name: client.deposit_naive(name, 1),
        "Client.expire": lambda client, name: client.expire(name, now() + dt.timedelta(hours=1)),
        "Client.expires_at": lambda client, name: client.expires_at(name),
        "Client.extend": lambda client, name: client.extend(name, "reserved", HOUR),
        "Client.health": lambda client, _: client.health(),
        "Client.history": lambda client, name: client.history(name),
        "Client.init": lambda client, name: client.init(name, 1),
        "Client.create": lambda client, name: client.create(f"{name}new", 1),
        "Client.move": lambda client, name: client.move({name: -1, f"{name}other": 1}, **KEY),
        "Client.outcome": lambda client, name: client.outcome(name, "paid"),
        "Client.refund": lambda client, name: client.refund(name, "paid", idempotency_key="undo"),
        "Client.reservations": lambda client, name: client.reservations(name),
        "Client.reserve": lambda client, name: client.reserve(name, 1, "id", hold=LEASE),
        "Client.transfer": lambda client, name: client.transfer(name, f"{name}other", 1, **KEY),
        "Client.withdraw": lambda client, name: client.withdraw(name, 1),
        "Client.withdraw refused": lambda client, name: client.withdraw(name, 1000),
        "Client.withdraw_lock": lambda client, name: client.withdraw_lock(name, 1),
        "Client.withdraw_lock key": lambda client, name: client.withdraw_lock(name, 1, **KEY),
        "Client.withdraw_lua key": lambda client, name: client.withdraw_lua(name, 1, **KEY),
        "Client.withdraw_naive": lambda client, name: client.withdraw_naive(f"{name}other", 1),
        "Client.withdraw_watch": lambda client, name: client.withdraw_watch(name, 1),
        "Client.withdraw_watch key": lambda client, name: client.withdraw_watch(name, 1, **KEY),
    },
)


def reservation(client, name):
    client.init(name, 100)
    return client.reserve(name, 10, "id", hold=LEASE)


add_calls(
    reservation,
    {
        "Reservation.cancel": lambda _, reserved: reserved.cancel(),
        "Reservation.confirm": lambda _, reserved: reserved.confirm(),
        "Reservation.extend": lambda _, reserved: reserved.extend(HOUR),
    },
)


# --- stock and quotas


def stock_with_a_buyer(client, name):
    stock = client.stock(name)
    stock.set(100)
    stock.order(1, "first", user="ann", limit=10)
    return stock


add_calls(
    stock_with_a_buyer,
    {
        "Stock.add": lambda _, stock: stock.add(1, "id"),
        "Stock.delete": lambda _, stock: stock.delete(),
        "Stock.level": lambda _, stock: stock.level(),
        "Stock.order": lambda _, stock: stock.order(1, "id"),
        "Stock.order limit": lambda _, stock: stock.order(1, "id", user="ann", limit=10),
        "Stock.reserve": lambda _, stock: stock.reserve(1, "id", hold=LEASE),
        "Stock.create": lambda _, stock: stock.create(1),
        "Stock.set": lambda _, stock: stock.set(1),
    },
)


def used_quota(client, name):
    quota = client.quota(name, 100, "month", start=now().date() - dt.timedelta(days=10))
    quota.acquire()
    return quota


add_calls(
    used_quota,
    {
        "Quota.acquire": lambda _, quota: quota.acquire(),
        "Quota.peek": lambda _, quota: quota.peek(),
        "Quota.reset": lambda _, quota: quota.reset(),
    },
)
add_calls(
    lambda client, name: client.quota(name, 100, create=False),
    {"Quota.load": lambda _, quota: quota.load(5, at=now())},
)


# --- locks

LOCKS = {
    "Lock": lambda client, name: client.lock(name, **LOCK_OPTIONS),
    "MultiLock": lambda client, name: client.multi_lock([name, f"{name}other"], **LOCK_OPTIONS),
    "ReadLock": lambda client, name: client.rw_lock(name, **LOCK_OPTIONS).read(),
    "Semaphore": lambda client, name: client.semaphore(name, 2, **LOCK_OPTIONS),
    "WriteLock": lambda client, name: client.rw_lock(name, **LOCK_OPTIONS).write(),
}


def acquired(make_lock, client, name):
    lock = make_lock(client, name)
    assert lock.acquire()
    return lock


for kind, make in LOCKS.items():
    add_calls(
        make,
        {
            f"{kind}.__enter__": lambda _, lock: enter(lock),
            f"{kind}.acquire": lambda _, lock: lock.acquire(),
        },
    )
    add_calls(
        functools.partial(acquired, make),
        {
            f"{kind}.locked": lambda _, lock: lock.locked(),
            f"{kind}.release": lambda _, lock: lock.release(),
        },
    )


add_calls(
    lambda _, name: name,
    {
        "Client.locked": lambda client, name: client.locked(name, **LOCK_OPTIONS)(lambda: 1)(),
        "Client.try_lock": lambda client, name: client.try_lock(name, **LOCK_OPTIONS),
    },
)
add_calls(
    lambda client, name: client.try_lock(name, **LOCK_OPTIONS),
    {
        "Client.close": lambda client, _: client.close(),
        "Client.locks": lambda client, held: client.locks(held.name),
        "Client.unlock": lambda client, held: client.unlock(held.name),
        "HeldLock.__enter__": lambda _, held: enter(held),
        "HeldLock.extend": lambda _, held: held.extend(HOUR),
        "HeldLock.release": lambda _, held: held.release(),
        "Lock.acquire busy": lambda client, held: client.lock(held.name).acquire(wait=0.02),
    },
)


# --- coordination


def used_rate_limit(client, name):
    limit = client.rate_limit(name, 10, per=10 * HOUR)
    limit.acquire()
    return limit


add_calls(
    used_rate_limit,
    {
        "RateLimit.__call__": lambda _, limit: limit(lambda: 1)(),
        "RateLimit.__enter__": lambda _, limit: enter(limit),
        "RateLimit.acquire": lambda _, limit: limit.acquire(),
        "RateLimit.peek": lambda _, limit: limit.peek(),
        "RateLimit.reset": lambda _, limit: limit.reset(),
        "RateLimit.wait": lambda _, limit: limit.wait(),
    },
)


def new_work(client, name):
    return client.once(name, ttl=HOUR, wait=0)


def finished_work(client, name):
    once = new_work(client, name)
    once.run(lambda: 1)
    return once


add_calls(
    new_work,
    {
        "Once.__call__": lambda _, once: once(lambda: 1)(),
        "Once.__enter__": lambda _, once: enter(once),
        "Once.run": lambda _, once: once.run(lambda: 1),
    },
)
add_calls(
    finished_work, {"Once.forget": lambda _, once: once.forget(), "Once.peek": lambda _, once: once.peek()}
)


def stored_entity(client, name):
    entity = client.entity(name)
    entity.put(1)
    return entity


add_calls(redislock.Client.entity, {"Entity.create": lambda _, entity: entity.create(1)})
add_calls(
    stored_entity,
    {
        "Entity.delete": lambda _, entity: entity.delete(),
        "Entity.get": lambda _, entity: entity.get(),
        "Entity.put": lambda _, entity: entity.put(2),
        "Entity.update": lambda _, entity: entity.update(lambda value: value + 1),
    },
)
