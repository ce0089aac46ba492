"""A model of the scripts of locks.

The model knows holders and queues, but neither keys nor time: leases expire, and waiting processes fall
silent, only when a rule says so.
"""

import dataclasses

from shared.locks.lock_scripts import make_token

NAMES = ["m0", "m1", "m2", "permits", "mixed", "shared"]
LIMIT = 2
TOKENS = [make_token(f"t{each}") for each in range(7)]  # callers are indexes of this list
CHANNELS = [b"redislock:wake:one", b"redislock:wake:two"]  # one for each of two processes
UNKNOWN_TICKET = 2**53  # greater than any ticket


def channel_of(caller):
    return CHANNELS[caller % 2]


def kind_of(name, caller):
    if name.startswith("m") and name != "mixed":
        return "m"
    return "wr"[caller % 3 > 0] if name == "shared" else "p"


def limit_of(name, caller):
    """Return the limit that a caller passes. Callers of "mixed" disagree about it."""
    return {"permits": LIMIT, "mixed": 1 + caller % 3}.get(name, 1)


@dataclasses.dataclass(eq=False)
class Waiter:
    caller: int
    names: tuple
    ticket: int
    handed: bool = False  # it was given the lock, and has to claim it

    def __lt__(self, other):
        return (self.ticket, TOKENS[self.caller]) < (other.ticket, TOKENS[other.caller])


class Lock:
    def __init__(self, name):
        self.name = name
        self.holders = set()  # callers
        self.queue = []  # waiters
        self.processes = {}  # "alive" or "silent" for each known channel

    def is_free_for(self, caller):
        kind = kind_of(self.name, caller)
        if kind == "p":
            return len(self.holders) < limit_of(self.name, caller)
        writing = any(kind_of(self.name, each) != "r" for each in self.holders)
        return not self.holders or (kind == "r" and not writing)

    def find_waiter(self, caller):
        return next((each for each in self.queue if each.caller == caller), None)

    def dequeue(self, caller):
        self.queue = [each for each in self.queue if each.caller != caller]

    def enqueue(self, waiter):
        self.queue = sorted([*self.queue, waiter])


class Model:
    def __init__(self):
        self.locks = {name: Lock(name) for name in NAMES}

    def hand_over(self, name, caller=None):
        """Hand a lock to its next waiters.

        Return whether `caller` is one of them, and whether a waiter of a living process still has to wait.
        """
        lock = self.locks[name]
        caller_holds = False
        if kind_of(name, 0) == "m" and lock.holders:
            return False, True
        for waiter in list(lock.queue):
            state = lock.processes.get(channel_of(waiter.caller))
            held = waiter.caller in lock.holders
            if waiter.handed and not held:  # it has not claimed the lock in time
                self.dequeue(waiter)
                if state == "alive":
                    lock.processes[channel_of(waiter.caller)] = "silent"
            elif state is None:
                self.dequeue(waiter)
            elif state == "alive" and not held:
                if not lock.is_free_for(waiter.caller):
                    return caller_holds, True
                if not self.hand_all(waiter):
                    continue  # a run ends before free locks are reserved for it
                caller_holds = caller_holds or waiter.caller == caller
                waiter.handed = waiter.caller != caller
        return caller_holds, False

    def dequeue(self, waiter):
        for name in waiter.names:
            self.locks[name].dequeue(waiter.caller)

    def hand_all(self, waiter):
        """Hand all its locks to a waiter, or none."""
        locks = [self.locks[name] for name in waiter.names]
        if len(locks) > 1 and not all(
            lock.is_free_for(waiter.caller) and self.is_next(lock, waiter) for lock in locks
        ):
            return False
        for lock in locks:
            lock.holders.add(waiter.caller)
        return True

    def is_next(self, lock, waiter):
        """Return whether no earlier waiter can take the lock."""
        for each in lock.queue:
            if each is waiter:
                break
            alive = lock.processes.get(channel_of(each.caller)) == "alive"
            single = len(each.names) == 1
            if single and alive and not each.handed and each.caller not in lock.holders:
                return False
        return True

    def acquire(self, names, caller, waiting, barging, ticket):
        locks = [self.locks[name] for name in names]
        held = [lock for lock in locks if caller in lock.holders]
        if len(held) == len(locks):
            return self.hold(locks, caller)
        for lock in held:
            lock.holders.remove(caller)
        # sum() instead of any(): has_waiters() hands over each lock.
        must_wait = not barging and sum(self.has_waiters(lock, waiting) for lock in locks) > 0
        if not must_wait and all(lock.is_free_for(caller) for lock in locks):
            return self.hold(locks, caller)
        if waiting:
            previous = next((each for each in (lock.find_waiter(caller) for lock in locks) if each), None)
            for lock in locks:
                lock.dequeue(caller)
                lock.processes[channel_of(caller)] = "alive"
            ticket = previous.ticket if previous else ticket or UNKNOWN_TICKET
            waiter = Waiter(caller, names, ticket)
            for lock in locks:
                lock.enqueue(waiter)
            caller_holds, _ = self.hand_over(names[0], caller)
            if caller_holds:
                return self.hold(locks, caller)
        for lock in held:
            self.hand_over(lock.name)
        return "queued" if waiting else "busy"

    def has_waiters(self, lock, waiting):
        """Return whether a caller has to queue. Without `waiting`, only waiters of living processes count."""
        if not lock.queue or waiting:
            return bool(lock.queue)
        _, alive = self.hand_over(lock.name)
        return alive

    def hold(self, locks, caller):
        for lock in locks:
            lock.holders.add(caller)
            lock.dequeue(caller)
        return "held"

    def claim(self, names, caller):
        locks = [self.locks[name] for name in names]
        if all(caller in lock.holders for lock in locks):
            return self.hold(locks, caller)
        for lock in locks:
            if waiter := lock.find_waiter(caller):
                waiter.handed = False
                lock.processes[channel_of(caller)] = "alive"
        return "lost"

    def release(self, names, caller):
        held = all(caller in self.locks[name].holders for name in names)
        lock = self.locks[names[0]]
        if (
            held
            and len(names) == 1
            and kind_of(lock.name, caller) == "m"
            and self.has_fast_path(lock, caller)
        ):
            lock.holders = {lock.queue[0].caller}
            lock.queue[0].handed = True
            return True
        for name in names:
            self.locks[name].holders.discard(caller)
            self.locks[name].dequeue(caller)
        for name in names:
            self.hand_over(name)
        return held

    def has_fast_path(self, lock, caller):
        """Return whether a release only looks at the first waiter. Dead waiters behind it stay for now."""
        if not lock.queue or lock.find_waiter(caller):
            return False
        first = lock.queue[0]
        return (
            len(first.names) == 1
            and not first.handed
            and lock.processes.get(channel_of(first.caller)) == "alive"
        )

    def refresh(self, names, channel):
        for name in names:
            self.locks[name].processes[channel] = "alive"
            self.hand_over(name)
