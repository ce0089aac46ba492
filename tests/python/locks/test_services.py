"""Clients of different servers, and copies of one process, do not share what belongs to their locks."""

import platform
import sys

import pytest
from shared.locks.lock_types import RENEWED, renewal_of
from shared.processes import programs
from shared.timing.waiting import wait_until

import redislock
from redislock._tools.servers.redis import send_command
from redislock._tools.servers.sentinel import TemporarySentinel


def test_two_masters_behind_the_same_sentinels(start_server, name):
    second = start_server(port=0)
    with TemporarySentinel(1, replicas=0, service="one") as deployment:
        [sentinel] = deployment.sentinels
        send_command(sentinel.socket, f"SENTINEL MONITOR two 127.0.0.1 {second.port} 1")
        address = f"redis+sentinel://127.0.0.1:{sentinel.port}"
        with redislock.Client(f"{address}/one") as one, redislock.Client(f"{address}/two") as two:
            locks = [client.lock(name, lease=RENEWED).acquire() for client in (one, two)]
            wait_until(renewal_of(*locks))


# A copy of a process whose fork handlers did not run, like one that starts from a snapshot. Only the calling
# thread exists there, so no other one may hold the GIL or a mutex at this moment. PyDLL keeps the GIL.
COPIES = """
import ctypes, os, platform, signal, sys, time, redislock
url, name = sys.argv[1:]
clone = {"x86_64": 56, "aarch64": 220}[platform.machine()]
client = redislock.Client(url)
with client.lock(name + "-warm-up"):
    pass
client.quota(name + "-quota", 1000).acquire(1)
time.sleep(0.3)  # until the other threads have nothing to do
for _ in range(3):
    if ctypes.PyDLL(None).syscall(clone, int(signal.SIGCHLD), 0, 0, 0, 0) == 0:
        client = redislock.Client(url)
        client.quota(name + "-quota", 1000).acquire(10)
        held = client.lock(name, auto_renew=False).acquire(wait=0)
        with client.once(name + "-once", ttl=60) as turn:
            time.sleep(0.2)
            turn.result = "done"
        os.write(1, b"held\\n" if held else b"busy\\n")
        os.write(1, b"first\\n" if turn.mine else b"later\\n")
        os._exit(0)
for _ in range(3):
    os.wait()
print("left", client.quota(name + "-quota", 1000).peek().remaining)
"""


needs_clone = pytest.mark.skipif(
    sys.platform != "linux" or platform.machine() not in {"x86_64", "aarch64"},
    reason="needs the system call `clone` of Linux",
)


@needs_clone
@pytest.mark.ci
def test_copies_of_a_process_use_different_tokens(server, name):
    lines = programs.run_python(COPIES, server.url, name).splitlines()
    assert sorted(lines) == ["busy", "busy", "first", "held", "later", "later", "left 969"]


@needs_clone
def test_creating_an_object_does_not_create_the_identity_that_copies_share(server, name):
    program = """
import ctypes, os, platform, signal, sys, redislock
url, name = sys.argv[1:]
clone = {"x86_64": 56, "aarch64": 220}[platform.machine()]
client = redislock.Client(url)
client.once(name, ttl=60), client.lock(name), client.semaphore(name, 2), client.rate_limit(name, 1, per=1)
for _ in range(2):
    if ctypes.PyDLL(None).syscall(clone, int(signal.SIGCHLD), 0, 0, 0, 0) == 0:
        os.write(1, redislock._core.make_token("t1").partition(b"/")[0] + b"\\n")
        os._exit(0)
os.wait(), os.wait()
"""
    assert len(set(programs.run_python(program, server.url, name).split())) == 2
