"""examples/cpp and Python's callers use one account at the same time, and no money is lost.

The step `cpp_example` of .ci/run builds the program, and names it in REDISLOCK_TEST_CPP_EXAMPLE.
"""

import os
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from shared.processes.programs import LIMIT, start

from redislock import Client

PROGRAM = os.environ.get("REDISLOCK_TEST_CPP_EXAMPLE")
STRATEGIES = ("lua", "lock", "watch")
OPENING = 10**12


@pytest.mark.ci
@pytest.mark.skipif(not PROGRAM, reason="needs the program: bash .ci/run tools cpp_example")
def test_cpp_and_python_share_an_account(start_server):
    url = start_server(port=0).url
    stop = threading.Event()

    def pay(strategy):
        paid = 0
        while not stop.is_set():
            paid += 7 * bool(client.withdraw("alice", 7, strategy=strategy, memo="Python"))
        return paid

    with Client(url, timeout=LIMIT) as client, ThreadPoolExecutor(3) as threads:
        client.init("alice", OPENING)
        program = start([PROGRAM, f"{url}?timeout={LIMIT}"])
        callers = [threads.submit(pay, each) for each in STRATEGIES]
        try:
            seen = set()  # until each strategy of both languages has withdrawn 50 times
            kinds = [(memo, each) for memo in ("C++", "Python") for each in STRATEGIES]
            while any(sum(entry[0] == kind for entry in seen) < 50 for kind in kinds):
                assert program.poll() is None, program.stderr.read()
                assert not any(each.done() and each.result() is not None for each in callers)
                seen |= {((each.memo, each.strategy), each.balance) for each in client.history("alice")}
            paid = 0
            while (balance := client.balance("alice")) >= 3:  # the program ends when the account is empty
                paid += balance // 2 * bool(client.withdraw("alice", balance // 2))
        finally:
            stop.set()
        paid += sum(each.result() for each in callers)
        output, errors = program.communicate(timeout=LIMIT)
        left = client.balance("alice")

    assert (program.returncode, errors) == (0, "")
    assert 0 <= left < 3
    assert output.startswith(f"paid {OPENING - paid - left}, ")
