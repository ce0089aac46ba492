"""A server pauses its clients, or accepts no more connections."""

import concurrent.futures
import contextlib
import socket
import sys
import tempfile

import pytest
from shared.timing.waiting import wait_until

import redislock
from redislock._tools.servers.group import read_info
from redislock._tools.servers.redis import send_command

pytestmark = pytest.mark.gate


@pytest.mark.ci
def test_withdrawals_succeed_after_a_pause_of_writes(own_server, connect):
    """The script of each client's liveness check waits in the pause, too."""
    clients = [connect(own_server.url, timeout=8) for _ in range(40)]
    clients[0].init("alice", 1000)
    for client in clients:
        client.withdraw_lua("alice", 1)
    assert send_command(own_server.socket, "CLIENT PAUSE 60000 WRITE") == "OK"
    with concurrent.futures.ThreadPoolExecutor(len(clients)) as threads:
        calls = [threads.submit(client.withdraw_lua, "alice", 1) for client in clients]
        wait_until(lambda: int(read_info(own_server, "INFO clients")["blocked_clients"]) == 2 * len(clients))
        assert send_command(own_server.socket, "CLIENT UNPAUSE") == "OK"
    assert sorted(call.result().balance for call in calls) == list(range(920, 960))
    assert [client.stats().reconnects for client in clients] == [0] * len(clients)


@pytest.mark.skipif(sys.platform != "linux", reason="other systems refuse such a connection")
def test_error_names_the_unix_socket_whose_backlog_is_full(connect):
    with contextlib.ExitStack() as stack:
        path = f"{stack.enter_context(tempfile.TemporaryDirectory())}/socket"
        listener, waiting = (stack.enter_context(socket.socket(socket.AF_UNIX)) for _ in range(2))
        listener.bind(path)
        listener.listen(0)
        waiting.connect(path)
        with pytest.raises(
            redislock.ConnectionError, match=f"unix socket {path}: its backlog is full"
        ) as caught:
            connect(f"unix://{path}").balance("alice")
    assert "TLS" not in str(caught.value)
