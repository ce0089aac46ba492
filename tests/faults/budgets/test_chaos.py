"""Random network faults while threads and tasks change a balance, which must match their results afterwards.

Each caller must get the correct result or `OutcomeUnknownError`, and an idempotency key must count once.
"""

import asyncio
import concurrent.futures
import dataclasses
import functools
import itertools
import random
import threading
import time

import pytest
from shared.clients.balance_changes import CHANGES
from shared.timing.waiting import in_background, wait_until

import redislock.asyncio
from redislock import OutcomeUnknownError

pytestmark = pytest.mark.gate

INITIAL_BALANCE = 10**6
SECONDS = 2.5


@dataclasses.dataclass
class Results:
    """Amounts withdrawn according to the callers; deposits are negative."""

    confirmed: int = 0
    unknown: list[int] = dataclasses.field(default_factory=list)
    keyed: dict[str, int] = dataclasses.field(default_factory=dict)
    calls: int = 0

    def add(self, amount, key, status):
        self.calls += 1
        if key is not None:
            self.keyed[key] = amount  # `check` looks up the recorded outcome
        elif status == "ok":
            self.confirmed += amount
        elif status is None:
            self.unknown.append(amount)


def inject_faults(proxy, rng, stop):
    """Inject a random fault every few milliseconds, with pauses in between."""
    while not stop.is_set():
        choice = rng.random()
        direction = rng.choice(["request", "reply"])
        if choice < 0.55:
            proxy.cut(direction, rng.randrange(900), rng.choice(["fin", "rst"]))
        elif choice < 0.65:
            proxy.cut("request", rng.randrange(900), late=True)
        elif choice < 0.75:
            proxy.hold(direction, new_connections=rng.random() < 0.3)
        elif choice < 0.85:
            proxy.drop(direction, new_connections=False)
        elif choice < 0.9:
            proxy.dribble(0.0005)
        elif choice < 0.95:
            proxy.refuse()
        else:
            proxy.cut_all(rng.choice(["fin", "rst"]))
        stop.wait(rng.random() * 0.03)
        proxy.dribble(0)
        proxy.refuse(False)
        proxy.release()
        stop.wait(rng.random() * 0.03)


def random_calls(client, user, rng, name, stop):
    """Yield calls until `stop` is set, each with the amount that it withdraws and its idempotency key."""
    for number in itertools.takewhile(lambda _: not stop.is_set(), itertools.count()):
        operation, amount = rng.choice(CHANGES), rng.randrange(1, 5)
        key = f"{name}-{number}" if rng.random() < 0.4 else None
        options = {"idempotency_key": key, "timeout": rng.choice([0.03, 0.2, 2.0])}
        if operation == "deposit":
            yield functools.partial(client.deposit, user, amount, **options), -amount, key
        else:
            options |= {"strategy": operation, "lease": 0.5, "max_retries": 50}
            yield functools.partial(client.withdraw, user, amount, **options), amount, key


def status_after(error):
    """Return None if the outcome is unknown, as after the timeout of `wait_for`, which cancels a call."""
    return (
        "failed"
        if isinstance(error, redislock.Error) and not isinstance(error, OutcomeUnknownError)
        else None
    )


def run_thread(*arguments):
    results = Results()
    for call, amount, key in random_calls(*arguments):
        try:
            results.add(amount, key, call().status)
        except redislock.Error as error:
            results.add(amount, key, status_after(error))
    return results


async def run_task(client, user, rng, name, stop):
    results = Results()
    for call, amount, key in random_calls(client, user, rng, name, stop):
        try:
            results.add(amount, key, (await asyncio.wait_for(call(), rng.choice([0.01, 0.1, 5]))).status)
        except (TimeoutError, redislock.Error) as error:
            results.add(amount, key, status_after(error))
    return results


def run_loop(url, user, seed, stop):
    async def run():
        async with redislock.asyncio.Client(url, max_connections=4, history_limit=1000) as client:
            return await asyncio.gather(
                *(run_task(client, user, random.Random(f"{seed}-{n}"), f"t{n}", stop) for n in range(8))
            )

    return asyncio.run(run())


@pytest.mark.ci
@pytest.mark.threads
@pytest.mark.parametrize("unix", [False, True], ids=["tcp", "unix"])
def test_balance_is_consistent_after_random_faults(unix, make_proxy, server, connect, raw, user):
    seed = random.randrange(10**9)
    print("seed", seed)  # noqa: T201 - to repeat a failed run
    direct = connect(server.url, history_limit=10**6)
    direct.init(user, INITIAL_BALANCE)
    proxy = make_proxy(server, unix=unix)
    shared = connect(proxy.url, max_connections=4, history_limit=10**6)
    stop, stop_faults = threading.Event(), threading.Event()
    fault_thread = in_background(lambda: inject_faults(proxy, random.Random(seed), stop_faults))
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        jobs = [
            pool.submit(
                run_thread,
                shared if number < 4 else connect(proxy.url, max_connections=2, history_limit=1000),
                user,
                random.Random(f"{seed}-{number}"),
                f"w{number}",
                stop,
            )
            for number in range(6)
        ]
        loop_results = pool.submit(run_loop, proxy.url, user, seed, stop)
        for _ in range(round(SECONDS * 100)):  # in steps, so that pauses of the machine do not count
            time.sleep(0.01)
        stop.set()
        results = [job.result(20) for job in jobs] + loop_results.result(20)
    stop_faults.set()
    fault_thread.result(10)
    proxy.release()
    proxy.cut_all()
    wait_until_settled(proxy, raw, direct.keys(user))
    check(results, direct, raw, user)


def wait_until_settled(proxy, raw, keys):
    """Wait until no delayed request is left, and all locks are released."""
    wait_until(lambda: not proxy._pairs)
    # The server may still have unread requests from connections that the proxy has closed.
    seen = []

    def unchanged():
        seen.append((raw.get(keys["balance"]), len(raw.client_list())))
        return len(seen) > 50 and len(set(seen[-50:])) == 1

    wait_until(unchanged, 20)
    wait_until(lambda: not raw.exists(keys["lock"]))


def check(results, direct, raw, user):
    confirmed = sum(each.confirmed for each in results)
    unknown = [amount for each in results for amount in each.unknown]
    recorded = 0
    for each in results:
        for key, amount in each.keyed.items():
            outcome = direct.outcome(user, key)
            if outcome is not None and outcome.status == "ok":
                recorded += amount
    withdrawn = INITIAL_BALANCE - int(raw.get(direct.keys(user)["balance"]))
    minimum = confirmed + recorded + sum(each for each in unknown if each < 0)
    maximum = confirmed + recorded + sum(each for each in unknown if each > 0)
    assert minimum <= withdrawn <= maximum, (confirmed, recorded, unknown)
    entries = direct.history(user)
    if len(entries) < 1000:  # the client in `run_loop` keeps only 1000
        assert sum(each.amount for each in entries) == -withdrawn
    keys = [each.idempotency_key for each in entries if each.idempotency_key]
    assert len(keys) == len(set(keys))
    assert sum(each.calls for each in results) > 100
    assert direct.withdraw_lock(user, 1).status == "ok"
