"""The client continues by itself after rare sequences of faults, which prepared replies cause."""

import asyncio
import itertools
import threading
import time

import pytest
from shared.network.fake_server import FakeServer
from shared.timing.waiting import in_background, wait_until

import redislock
import redislock.asyncio

pytestmark = pytest.mark.gate


def all_slots_on(*nodes):
    """Return a reply to CLUSTER SLOTS. The first node is the master, and the others are its replicas."""
    addresses = b"".join(b"*2\r\n$9\r\n127.0.0.1\r\n:%d\r\n" % each.port for each in nodes)
    return b"*1\r\n*%d\r\n:0\r\n:16383\r\n%b" % (2 + len(nodes), addresses)


def error_of_a_call(client):
    with pytest.raises(redislock.Error) as caught:
        client.deposit("alice", 1, idempotency_key="key")
    return str(caught.value)


async def test_repetitions_continue_if_the_last_reply_names_another_node():
    """Send calls together. Their first replies arrive one by one, and each repetition gets "ERR repeated".

    After NOSCRIPT, nothing is sent until all replies have arrived. The last one must end this wait, even if
    it ends no call.
    """

    def reply(command):
        if command[0] == b"CLUSTER":
            return all_slots_on(peer)
        if command[0] == b"EVALSHA" and remaining:
            time.sleep(0.05)
            return remaining.pop(0).encode() + b"\r\n"
        return b"-ERR repeated\r\n"

    with FakeServer(reply) as peer, FakeServer(lambda _: b"-ERR repeated\r\n") as other:
        remaining = ["-NOSCRIPT no script", f"-ASK 0 127.0.0.1:{other.port}"]
        async with redislock.asyncio.Client(peer.url.replace("redis", "redis+cluster"), timeout=10) as client:
            calls = [client.deposit("alice", 1) for _ in range(2)]
            for error in await asyncio.gather(*calls, return_exceptions=True):
                assert "repeated" in str(error)


@pytest.fixture
def fail_twice():
    """Return a function that closes a connection, then makes one silent, and then returns its argument."""
    calls, ended = itertools.count(), threading.Event()

    def reply(usual):
        number = next(calls)
        if number == 1:
            ended.wait()
        return usual if number > 1 else None

    yield reply
    ended.set()


def test_repeated_wait_for_replicas_does_not_keep_a_silent_connection_open(fail_twice):
    def reply(command):
        return fail_twice(b"-ERR arrived\r\n") if command[0] == b"EVALSHA" else b":1\r\n"

    with FakeServer(reply) as peer, redislock.Client(peer.url, timeout=0.3, acks=1) as client:
        wait_until(lambda: "ERR arrived" in error_of_a_call(client), 15)


def test_connection_is_replaced_if_it_becomes_silent_during_a_repeated_wait(fail_twice):
    def reply(command):
        if command[0] == b"WAIT" and command[2] != b"1":  # the WAIT of the handshake takes 1 ms
            return fail_twice(b":1\r\n")
        return b"-ERR arrived\r\n" if command[0] == b"EVALSHA" else b":1\r\n"

    with (
        FakeServer(reply) as peer,
        redislock.Client(peer.url, timeout=20, acks=1, acks_timeout=0.1) as client,
    ):
        assert "ERR arrived" in error_of_a_call(client)
        assert "ERR arrived" in error_of_a_call(client)


@pytest.mark.ci
def test_slots_of_a_failed_master_are_found_on_a_node_that_was_not_its_replica():
    def reply(command):
        if command[0] == b"CLUSTER":
            return all_slots_on(other if has_moved.is_set() else master, replica)
        return b"*1\r\n$5\r\nslave\r\n" if command[0] == b"ROLE" else b"-ERR arrived\r\n"

    has_moved = threading.Event()
    with (
        FakeServer(reply) as master,
        FakeServer(reply) as replica,
        FakeServer(reply) as other,
        redislock.Client(replica.url.replace("redis", "redis+cluster"), timeout=20) as client,
    ):
        assert "ERR arrived" in error_of_a_call(client)
        master.close()
        call = in_background(lambda: error_of_a_call(client))
        wait_until(lambda: [b"ROLE"] in replica.commands)
        has_moved.set()
        assert "ERR arrived" in call.result(30)
        assert any(each[0] == b"EVALSHA" for each in other.commands)
