"""Random sequences of requests: a deadlock is reported if, and only if, some owners can never continue.

To find out, every owner that can continue acquires the lock that it waits for and releases its locks, until
no owner can continue.
"""

import random

import pytest
from shared.locks.lock_scripts import make_token
from shared.suite.matrix import LONG

RUNS = 400 if LONG else 60  # random sequences per test
OWNERS = 5
REQUESTS = [  # names and kind
    (("m0",), "m"),
    (("m1",), "m"),
    (("m2",), "m"),
    (("m0", "m1"), "m"),
    (("m1", "m2"), "m"),
    (("permits",), "p"),
    (("shared",), "r"),
    (("shared",), "w"),
]


class Owners:
    """Owners that acquire locks. Each waits in at most one queue."""

    def __init__(self, scripts, prefix):
        self.scripts = scripts
        self.prefix = prefix
        self.requests = 0
        self.held = {owner: [] for owner in range(OWNERS)}  # request and token of each held lock
        self.waiting = {}  # request and token of each owner that waits

    def full_names(self, names):
        return [f"{self.prefix}-{name}".encode() for name in names]

    def acquire(self, request, token, **options):
        names, kind = request
        return self.scripts.acquire(self.full_names(names), token, kind, limit=2, **options)[0].decode()

    def request(self, owner, request):
        """Acquire or wait; return whether a deadlock was reported."""
        names, _ = request
        if owner in self.waiting or any(set(names) & set(held[0]) for held, _ in self.held[owner]):
            return False  # not sent: an owner that waits for its own lock is not reported as a deadlock
        self.requests += 1
        token = make_token(f"o{owner}", self.requests)
        reply = self.acquire(request, token)
        if reply == "busy":
            reply = self.acquire(request, token, waiter=self.requests)
        if reply == "held":
            self.held[owner].append((request, token))
            return False
        self.waiting[owner] = request, token
        if reply == "deadlock":  # wait nevertheless; finish() shows whether the owner really cannot continue
            self.acquire(request, token, waiter=self.requests, detect=False)
        return reply == "deadlock"

    def finish(self):
        """Let all owners continue and release their locks, as far as they can."""
        progress = True
        while progress:
            progress = False
            for owner in range(OWNERS):
                if owner in self.waiting:
                    (names, kind), token = self.waiting[owner]
                    if self.scripts.claim(self.full_names(names), token, kind)[0] == b"held":
                        self.held[owner].append(self.waiting.pop(owner))
                        progress = True
                elif self.held[owner]:
                    for (names, kind), token in self.held[owner]:
                        assert self.scripts.release(self.full_names(names), token, kind)
                    self.held[owner].clear()
                    progress = True


@pytest.mark.parametrize(
    "locks", ["all", *(pytest.param(each, marks=pytest.mark.ci) for each in ("mutexes", "permits", "shared"))]
)
def test_deadlock_is_reported_exactly_if_owners_are_stuck(locks, scripts, bytes_client, user):
    requests = {
        "all": REQUESTS,
        "mutexes": REQUESTS[:5],
        "permits": REQUESTS[1:6],
        "shared": [*REQUESTS[:2], *REQUESTS[5:]],
    }[locks]
    deadlocks = 0
    for seed in range(RUNS):
        rng = random.Random(seed)
        bytes_client.delete(b"redislock:waits:host:1:nonce")  # the waits of owners that got stuck before
        owners = Owners(scripts, f"{user}-{seed}")
        sequence = [(rng.randrange(OWNERS), rng.choice(requests)) for _ in range(30)]
        victim = next((owner for owner, request in sequence if owners.request(owner, request)), None)
        owners.finish()
        if victim is None:
            assert not owners.waiting, f"seed {seed}: unreported deadlock"
        else:
            assert victim in owners.waiting, f"seed {seed}: reported deadlock, but the owner could continue"
            deadlocks += 1
    assert RUNS // 10 < deadlocks < RUNS, "the sequences should contain both outcomes"
