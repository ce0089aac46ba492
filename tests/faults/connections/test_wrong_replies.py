"""The server sends replies that follow the Redis protocol but make no sense."""

import pytest
from shared.clients.balance_changes import others_in_ci
from shared.network.fake_server import HELLO, FakeServer
from shared.network.fuzzed_replies import FuzzedReplies, encode
from shared.processes import programs
from shared.suite.matrix import LONG

from redislock import ProtocolError, ServerError, WrongTypeError

pytestmark = pytest.mark.gate

HANDSHAKES = {"resp2": b"-ERR unknown command 'HELLO'\r\n", "resp3": HELLO}
LONGER = [(2, 10), (3, 10)] if LONG else [(2, 4)]  # seeds and seconds


@pytest.mark.parametrize("protocol", others_in_ci(HANDSHAKES, "resp3"))
@pytest.mark.parametrize("api", ["blocking", "asyncio"])
@pytest.mark.parametrize(
    ("seed", "seconds"), [(1, 0.3), *(pytest.param(*each, marks=pytest.mark.ci) for each in LONGER)]
)
def test_every_call_ends_with_a_result_or_an_error(seed, seconds, api, protocol, start_server):
    with (
        FuzzedReplies(start_server(port=0).url, seed, 0.3) as replies,
        FakeServer(replies, HANDSHAKES[protocol]) as peer,
    ):
        try:
            program = f"""
                from shared.network.fuzzed_calls import main
                main({api!r}, {peer.url!r}, {seed}, {seconds})
            """
            programs.run_python(program, sanitized=True)
        except AssertionError as error:
            error.add_note("\n".join(["The latest commands and replies:", *replies.latest]))
            raise


def test_text_that_is_not_utf8_is_escaped(connect):
    replies = {
        b"HMGET": [b"\xff", b"1"],
        b"LRANGE": [b"1 2 3 \xff4 \xff5"],
        b"INFO": b"redis_version:\xff7\r\nrole:\xffmaster\r\nos:\xffLinux\r\n",
    }
    with FakeServer(lambda command: encode(replies.get(command[0], [])), HELLO) as peer:
        client = connect(peer.url)
        assert client.entity("a").get().etag == r"\xff"
        (entry,) = client.history("alice")
        assert (entry.action, entry.idempotency_key) == (r"\xff4", r"\xff5")
        health = client.health()
        assert (health.version, health.role, health.details["os"]) == (r"\xff7", r"\xffmaster", r"\xffLinux")


@pytest.mark.usefixtures("without_collector")
def test_deeply_nested_json_is_a_wrong_type(connect):
    nested = b"[" * 100_000
    replies = {b"HMGET": [b"etag", nested], b"GET": b"1 v" + nested}
    with FakeServer(lambda command: encode(replies[command[0]]), HELLO) as peer:
        client = connect(peer.url)
        with pytest.raises(WrongTypeError, match="JSON"):
            client.entity("a").get()
        with pytest.raises(WrongTypeError):
            client.once("a", ttl=1).peek()


@pytest.mark.parametrize("wait", [-1, 10**6, 2**62])
def test_rate_limit_never_waits_longer_than_requested(wait, connect):
    with FakeServer(lambda _: encode([1, 1, 0, 0, wait, 1]), HELLO) as peer, pytest.raises(ProtocolError):
        connect(peer.url).rate_limit("a", 5, per=1).acquire(wait=0.5)


def test_quota_gives_up_if_the_server_is_never_in_the_requested_period(connect):
    with (
        FakeServer(lambda _: encode(b"status=other_period used=0 now=5"), HELLO) as peer,
        pytest.raises(ServerError, match="clock"),
    ):
        connect(peer.url).quota("a", 5).acquire()


def test_cursor_that_is_no_number_is_a_protocol_error(connect):
    with (
        FakeServer(lambda _: encode([b"\xff", []]), HELLO) as peer,
        pytest.raises(ProtocolError, match="SCAN"),
    ):
        list(connect(peer.url).accounts())
