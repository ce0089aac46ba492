"""Accounts, stocks, quotas and tuples compared with a model, on random calls."""

import contextlib
import itertools
import struct
import time
from pathlib import Path

import pytest
import redis
from shared.clients.adapters import ADAPTERS
from shared.models.budget_steps import compare_with_model
from shared.processes.programs import run_python
from shared.suite.matrix import LONG
from shared.timing.clocks import FROM_FILE, Clock, compile_shim, needs_shims
from shared.timing.waiting import wait_until

from redislock._tools.servers.cluster import TemporaryCluster
from redislock._tools.servers.redis import ServerProgram, TemporaryServer, find_server

pytestmark = [*needs_shims, pytest.mark.timeout(3600 if LONG else 600)]


def read_clock(node):
    seconds, micros = node.time()
    return seconds + micros / 1e6


@pytest.mark.ci
@pytest.mark.parametrize(
    "api_and_backend", list(itertools.product(["threads", "asyncio"], ["server", "cluster"])), ids="-".join
)
def test_budgets_behave_like_the_model(api_and_backend, tmp_path):
    api, backend = api_and_backend
    clock = Clock(tmp_path)
    program = ServerProgram(clock.wrap(find_server().path))
    if backend == "server":
        servers = TemporaryServer(port=0, program=program)
    else:  # no node may believe that others have failed when the clock jumps
        servers = TemporaryCluster(program=program, config={"cluster-node-timeout": 10**12})
    with contextlib.ExitStack() as stack:
        stack.enter_context(servers)
        nodes = getattr(servers, "nodes", [servers])
        nodes = [stack.enter_context(redis.Redis.from_url(each.url)) for each in nodes]

        def set_clock(seconds):
            offset = seconds - time.time()
            clock.set(offset)
            for node in nodes:  # Valkey reads its clock up to 1 ms later
                wait_until(lambda node=node: abs(read_clock(node) - time.time() - offset) < 0.5)

        def connect(**options):
            for node in nodes:  # `Stock.delete` reads all keys
                node.flushall()
            return ADAPTERS[api](servers.url, **options)

        compare_with_model(connect, set_clock, f"{api}-{backend}")


@pytest.mark.ci
@pytest.mark.parametrize("api", ["threads", "asyncio"] if LONG else ["threads"])
def test_budgets_in_memory_behave_like_the_model(api, tmp_path, monkeypatch):
    # With some seeds, the program can need several minutes to reach all rare cases on a busy machine.
    monkeypatch.setattr("shared.processes.programs.LIMIT", 3000 if LONG else 500)
    # The lifetime of keys in memory depends on the monotonic clock, so this changes all clocks of a process.
    shim = compile_shim(tmp_path, FROM_FILE, clock="clock")
    offset = tmp_path / "offset"
    offset.write_bytes(bytes(8))
    program = f"""
        sys.path.append({str(Path(__file__).parent)!r})
        import test_budget_model
        test_budget_model.run_in_memory({api!r}, {str(offset)!r})
    """
    run_python(program, LD_PRELOAD=shim, CLOCK_OFFSET_FILE=offset)


def run_in_memory(api, offset):
    """Compare `memory://` with the model. `offset` is the file with the offset of all clocks."""
    shift = 0

    def set_clock(seconds):
        nonlocal shift
        shift += seconds - time.time()
        with Path(offset).open("r+b") as file:
            file.write(struct.pack("q", round(shift * 1e9)))
        assert abs(time.time() - seconds) < 100, "the clock cannot be set"

    compare_with_model(lambda **options: ADAPTERS[api]("memory://", **options), set_clock, f"{api}-memory")
