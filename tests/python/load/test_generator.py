"""The native load generator: its seed, its snapshots and its histograms."""

import concurrent.futures
import threading

import pytest

import redislock
from redislock import _core


def make_generator(options, **changes):
    settings = {"strategy": "lua", "users": 4, "keys": "hot", "amount": 1, "jitter": 0, "seed": 1}
    return _core.LoadGenerator(options, warmup=0, duration=0.2, **(settings | changes))


def test_same_seed_makes_the_same_withdrawals(server, user):
    # With a single user, only the seed decides which accounts are used.
    def balances_after(seed):
        with redislock.Client(server.url, prefix=user) as client:
            for each in range(8):
                client.init(each, 1_000_000)
            generator = make_generator(
                client._options,
                prefix=user,
                accounts=range(8),
                users=1,
                keys="zipf",
                amount=50,
                jitter=49,
                count=100,
                seed=seed,
            )
            while generator.step(0.05):
                pass
            assert generator.report()["statuses"] == {"ok": 100}
            generator.close()
            return [client.balance(each) for each in range(8)]

    assert balances_after(1) == balances_after(1)
    assert balances_after(1) != balances_after(2)


def test_report_is_computed_from_the_histograms(server, user):
    with redislock.Client(server.url, prefix=user) as client:
        client.init("1", 10**9)
        generator = make_generator(client._options, prefix=user, accounts=["1"], count=500)
        while generator.step(0.05):
            pass
        report = generator.report()
        for name, each in generator.histograms().items():
            merged = _core.Histogram()
            merged.merge(each)
            assert merged.summary() == report[name]
        generator.close()


@pytest.mark.threads
def test_snapshots_can_be_taken_by_other_threads():
    generator = make_generator(_core.Options("memory://"), prefix="threads", accounts=["a"], count=None)
    stop = threading.Event()

    def take_snapshots():
        while not stop.is_set():
            generator.snapshot()

    threads = [threading.Thread(target=take_snapshots) for _ in range(3)]
    for each in threads:
        each.start()
    while generator.step(0.01):
        pass
    stop.set()
    for each in threads:
        each.join()
    assert generator.report()["statuses"]["missing"] > 0  # no account was created
    generator.close()
    with pytest.raises(ValueError, match="closed"):
        generator.report()


@pytest.mark.threads
def test_histogram_counts_the_latencies_of_all_threads():
    """Without a lock of its own, it would lose some in free-threaded Python."""
    histogram, other = _core.Histogram(), _core.Histogram()
    other.record(0.5)
    encoded = other.encode()

    def work(_):
        for _ in range(200):
            for _ in range(10):
                histogram.record(0.001)
            histogram.merge(encoded)
            assert histogram.summary()["max"] == 0.5

    with concurrent.futures.ThreadPoolExecutor(4) as threads:
        list(threads.map(work, range(4)))
    expected = _core.Histogram()
    for seconds in [0.001] * 8000 + [0.5] * 800:
        expected.record(seconds)
    assert histogram.encode() == expected.encode()
