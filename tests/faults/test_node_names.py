"""A host name with several addresses: those of all nodes of a cluster, or one that drops packets."""

import contextlib
import socket

import pytest
from shared.processes import programs
from shared.timing.clocks import needs_shims
from shared.timing.waiting import wait_until

from redislock._servers.cluster import _Node
from redislock._servers.group import BUS_OFFSET, _reserve_ports, read_info
from redislock._servers.redis import find_server

pytestmark = needs_shims

# Finds two addresses for the name "nodes.test". Like many DNS servers, it changes their order each time.
SOURCE = """
#define _GNU_SOURCE
#include <dlfcn.h>
#include <netdb.h>
#include <string.h>
int getaddrinfo(const char *name, const char *service, const struct addrinfo *hints,
                struct addrinfo **found) {
    static const char *addresses[] = {"127.0.0.2", "127.0.0.3", "127.0.0.2"};
    static _Atomic unsigned calls;
    int (*real)(const char *, const char *, const struct addrinfo *, struct addrinfo **) =
        (int (*)(const char *, const char *, const struct addrinfo *, struct addrinfo **))dlsym(
            RTLD_NEXT, "getaddrinfo");
    if (!name || strcmp(name, "nodes.test")) return real(name, service, hints, found);
    const char **first = &addresses[calls++ % 2];
    int code = real(first[0], service, hints, found);
    if (code) return code;
    struct addrinfo *last = *found;
    while (last->ai_next) last = last->ai_next;
    return real(first[1], service, hints, &last->ai_next);
}
"""

PROGRAM = """
import sys, time
import redislock
clients = [redislock.Client(sys.argv[1]) for _ in range(4)]
for strategy in ("lua", "watch", "lua"):  # "watch" opens other connections
    for client in clients:
        for number in range(8):
            client.init(f"user{number}", 1)
            assert client.withdraw(f"user{number}", 1, strategy=strategy).status == "ok"
    time.sleep(0.3)  # the clients ask for the topology
"""


@pytest.fixture(scope="module")
def names(tmp_path_factory):
    """The library for LD_PRELOAD."""
    folder = tmp_path_factory.mktemp("names")
    (folder / "names.c").write_text(SOURCE, encoding="ascii")
    programs.run_tool("cc", "-shared", "-fPIC", "-o", "names.so", "names.c", "-ldl", cwd=folder)
    return folder / "names.so"


@contextlib.contextmanager
def dropping_packets(host, port):
    """Listen without accepting. Linux drops further attempts to connect when the backlog is full."""
    with socket.create_server((host, port), backlog=0), socket.create_connection((host, port)):
        with pytest.raises(TimeoutError):
            socket.create_connection((host, port), timeout=0.1)
        yield


@pytest.mark.ci
def test_one_address_drops_packets(names, start_server):
    server = start_server(port=0, config={"bind": "127.0.0.3"})
    program = """
        import sys, redislock
        for strategy in ("lua", "lua", "watch"):  # the order of the addresses changes with each connection
            with redislock.Client(sys.argv[1]) as client, client.lock("report"):
                client.init("alice", 1)
                assert client.withdraw("alice", 1, strategy=strategy)
    """
    with dropping_packets("127.0.0.2", server.port):
        programs.run_python(program, f"redis://nodes.test:{server.port}", LD_PRELOAD=names)


@pytest.mark.ci
def test_name_with_several_addresses(names, request):
    [port] = _reserve_ports(1, request)
    hosts = {"127.0.0.2": "0-8191", "127.0.0.3": "8192-16383"}
    layout = [
        f"{number:040x} {host}:{port}@{port + BUS_OFFSET} master - 0 0 {number} connected {slots}"
        for number, (host, slots) in enumerate(hosts.items(), 1)
    ]
    layout.append("vars currentEpoch 2 lastVoteEpoch 0")
    with contextlib.ExitStack() as stack:
        nodes = [
            stack.enter_context(
                _Node(
                    [each.replace("master", "myself,master") if host in each else each for each in layout],
                    port=port,
                    config={"cluster-enabled": "yes", "bind": host, "cluster-announce-ip": host},
                    program=find_server(),
                )
            )
            for host in hosts
        ]
        wait_until(lambda: all(read_info(each, "CLUSTER INFO")["cluster_state"] == "ok" for each in nodes))
        programs.run_python(PROGRAM, f"redis+cluster://nodes.test:{port}", LD_PRELOAD=names)
