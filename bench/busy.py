"""A busy machine: other processes compute on the client's core, and the server is a short distance away."""

import collections
import contextlib
import dataclasses
import os
import select
import socket
import subprocess
import sys
import time
from collections.abc import Iterator
from typing import Final

from bench.job import Job
from redislock._tools.servers.proxy import Proxy
from redislock._tools.servers.redis import HOST
from redislock._tools.servers.resp import Stream

PROCESSES: Final = 2
DELAY: Final = 0.0002
"""The seconds that are at least added to each round trip."""
SECONDS: Final = 1.0
"""The longest run. With it, the whole group takes less than three minutes."""


class DelayingProxy(Proxy):
    """Delays the requests of any client. The load generator's option `rtt` delays only its own."""

    def __init__(self, port: int, core: int | None = None, delay: float = DELAY) -> None:
        self._core = core
        self._delay = delay
        super().__init__((HOST, port))

    def read_requests(self, client: Stream, server: Stream) -> None:
        """Forward the bytes of one connection. As in a network, the delays of its requests overlap."""
        _pin(0, self._core)
        server.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        delayed: collections.deque[tuple[float, bytes]] = collections.deque()
        while True:
            timeout = max(0, delayed[0][0] - time.monotonic()) if delayed else None
            # poll and epoll would round the timeout up to a millisecond.
            for source in select.select([client.socket, server.socket], [], [], timeout)[0]:
                if not (data := source.recv(65536)):
                    return
                if source is client.socket:
                    delayed.append((time.monotonic() + self._delay, data))
                else:
                    client.socket.sendall(data)
            while delayed and delayed[0][0] <= time.monotonic():
                server.socket.sendall(delayed.popleft()[1])


def _pin(pid: int, core: int | None) -> None:
    """Keep a process on one core. The pid 0 means the calling thread."""
    if core is not None:
        os.sched_setaffinity(pid, {core})


@contextlib.contextmanager
def distant_server(job: Job, server_core: int | None, delay: float = DELAY) -> Iterator[Job]:
    """Start a proxy that adds at least `delay` seconds to each round trip. Return the job with its URL."""
    assert job.port is not None
    with DelayingProxy(job.port, server_core, delay) as proxy:
        yield dataclasses.replace(job, url=job.url.replace(f":{job.port}", f":{proxy.port}"))


@contextlib.contextmanager
def busy_machine(job: Job, server_core: int | None, *, separate_sessions: bool) -> Iterator[Job]:
    """Start the computing processes and the proxy. Return the same job with the URL of the proxy.

    With autogroups, Linux divides a core among sessions first, as it does among containers. So
    `separate_sessions` imitates processes of other containers.
    """
    compute = f"import os\nwhile os.getppid() == {os.getpid()}: sum(range(100_000))"  # ends with the runner
    with distant_server(job, server_core) as distant, contextlib.ExitStack() as stack:
        for _ in range(PROCESSES):
            process = subprocess.Popen([sys.executable, "-c", compute], start_new_session=separate_sessions)
            stack.enter_context(process)
            stack.callback(process.kill)
            _pin(process.pid, job.core)
        yield distant
