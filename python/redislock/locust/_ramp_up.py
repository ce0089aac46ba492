"""Ensures that no user starts in a worker after the stop of a run.

Locust can start users then, if the run is stopped during the ramp-up. Nobody would count their withdrawals,
so the consistency check would report lost money.
"""

from __future__ import annotations

import math
from typing import TYPE_CHECKING, Any

from locust.runners import STATE_SPAWNING, STATE_STOPPED, STATE_STOPPING, MasterRunner, WorkerRunner

if TYPE_CHECKING:
    from locust.env import Environment
    from locust.rpc import Message

    from redislock.locust._run import Run


def start_no_users_after_stop(environment: Environment, run: Run) -> None:
    """Add the listeners to a master or a worker."""
    runner = environment.runner
    if isinstance(runner, MasterRunner):
        _guard_master(runner, environment.events, run)
    elif isinstance(runner, WorkerRunner):
        _guard_worker(runner, environment.events)


def _guard_master(runner: MasterRunner, events: Any, run: Run) -> None:
    send = runner.server.send_to_client

    def send_unless_late(message: Message) -> None:
        """Drop the steps of the ramp-up after a stop. Locust does not always cancel them."""
        if message.type != "spawn" or not run.stopped:
            send(message)

    def stay_stopped(**_: object) -> None:
        """When that ramp-up ends, Locust sets its state to "running". No new run could begin then."""
        if run.stopped:
            runner.update_state(STATE_STOPPING if run.running else STATE_STOPPED)

    runner.server.send_to_client = send_unless_late
    events.spawning_complete.add_listener(stay_stopped)


def _guard_worker(runner: WorkerRunner, events: Any) -> None:
    def accept_stop(**_: object) -> None:
        """Leave the state "stopped" of the previous run now. In this state, Locust ignores a stop."""
        runner.update_state(STATE_SPAWNING)

    def refuse_users(**_: object) -> None:
        """Let Locust discard all further steps of the ramp-up as outdated."""
        runner.last_received_spawn_timestamp = math.inf  # type: ignore[assignment]

    events.test_start.add_listener(accept_stop)
    events.quitting.add_listener(refuse_users)
