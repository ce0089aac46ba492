"""A tool imports the package a second time."""

import pytest
from shared.processes import programs

# For `--cov=shop.payments`, coverage.py imports `shop`, and then removes all new modules from `sys.modules`.
SECOND_IMPORT = """
    import sys
    before = set(sys.modules)
    import redislock as first
    for module in set(sys.modules) - before: del sys.modules[module]
    import pytest, redislock, redislock.testing
    assert redislock.Result is not first.Result

    client = redislock.Client("memory://", timeout=60)
    client.init("alice", 5)
    for result in (client.withdraw("alice", 1), client.reserve("alice", 1, "order").result):
        assert type(result) is redislock.Result
        assert result.status is redislock.Status.ok
    assert redislock.testing.check_strategy(client.withdraw, bank=client, duration=0.05).lost == 0
    client.close()
    with pytest.raises(redislock.ClosedError): client.balance("alice")
    with pytest.raises(redislock.ConfigurationError): redislock.Client("redis://host:port")
"""


@pytest.mark.ci
def test_results_and_errors_have_the_classes_of_the_latest_import():
    programs.run_python(SECOND_IMPORT)


LOCKS_OF_BOTH_IMPORTS = """
    import queue, sys
    before = set(sys.modules)
    import redislock as first
    with first.Client("memory://") as client, client.lock("at import"): pass
    for module in set(sys.modules) - before: del sys.modules[module]
    import redislock as second

    lost = queue.Queue()
    for package in [second] * 10 + [first] * 10:
        with package.Client("memory://") as client:
            held = client.try_lock("job", on_lost=lost.put, wait=10)
        assert lost.get(timeout=5) is held
"""


@pytest.mark.ci
def test_each_import_gets_all_its_lost_locks():
    programs.run_python(LOCKS_OF_BOTH_IMPORTS)
