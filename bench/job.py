"""The job that the runner sends to a client's process, as JSON."""

import dataclasses
import urllib.parse
from typing import Any

type Sample = dict[str, float]
"""The results of one run, by the names in `figures.FIGURES`. Also `ok`: the successful calls of the whole
run, including the warm-up, for the comparison with the balances; and perhaps `unknown`: the calls that may
have been applied."""


@dataclasses.dataclass(frozen=True)
class Job:
    """One run of a client."""

    module: str
    """The module in this folder that uses the client."""
    kind: str
    """How it is called: sync, threads, asyncio, gevent, or `run_KIND` of the module."""
    url: str
    """URL of the server. Of a cluster: its first master."""
    server_pids: list[int]
    """The servers whose CPU time counts."""
    core: int | None
    """The core to which the process is pinned, if any."""
    warmup: float
    duration: float
    users: int
    accounts: int
    cluster: bool
    """Whether the server belongs to a cluster."""
    options: dict[str, Any]

    @property
    def port(self) -> int | None:
        """The port of the server."""
        return urllib.parse.urlsplit(self.url).port
