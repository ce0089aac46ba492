"""The model behind `redislock locks`: owners, readable names and deadlocks.

A token is "host:pid:nonce:caller/random", optionally followed by the name of the client. The caller is a
thread (t3), an asyncio task (a7), a greenlet (g5) or a name that the program chose.
"""

import pytest

pytest.importorskip("typer")

from redislock._base.text import brief_duration
from redislock._locks.holders import parse_owner, readable
from redislock._locks.listing import read_lock
from redislock._tools.cli.locks.graph import find_edges
from redislock._tools.cli.locks.table import shortened


def test_owner_is_parsed_from_a_token():
    random = "0123456789abcdef" * 2
    owner = parse_owner(f"web-1:4711:abc:t3/{random}/shop".encode())
    assert owner.description == "web-1 pid 4711 thread 3 (shop)"
    assert owner.identity == b"web-1:4711:abc:t3"
    assert parse_owner(f"h:1:n:a7/{random}".encode()).description == "h pid 1 task 7"
    assert parse_owner(f"h:1:n:g5/{random}".encode()).description == "h pid 1 greenlet 5"
    assert parse_owner(f"h:1:n:job/{random}".encode()).description == "h pid 1 job"


def test_lock_shared_by_all_threads_has_no_owner():
    shared = parse_owner(b"h:1:n:/" + b"0" * 32)
    assert (shared.description, shared.identity) == ("h pid 1", None)


@pytest.mark.parametrize(
    "token",
    [
        *(b"", b"x", b"h:1:n:t3", b"h:1:n:t3/xyz", b"a" * 32, b"\xff" * 40),
        b"h:" + b"1" * 5000 + b":n:t3/" + b"0" * 32,
    ],
)
def test_tokens_of_other_libraries_are_not_shown(token):
    foreign = parse_owner(token)
    assert (foreign.ours, foreign.identity, foreign.as_dict()) == (False, None, None)
    assert foreign.description == "an unknown owner"


def test_control_characters_in_names_are_escaped():
    assert (
        readable(b"a\x1b[2Jb\nc\xff\xc2\x9b \xe2\x80\xae\xc3\xa9") == "a\\x1b[2Jb\\nc\\xff\\x9b \\u202e\xe9"
    )


def test_long_names_are_shortened_in_the_middle():
    assert shortened("abcdefghij", 10) == "abcdefghij"
    assert shortened("abcdefghijk", 10) == "abcd…ghijk"


@pytest.mark.parametrize(
    ("seconds", "expected"),
    [
        (0, "0.0 s"),
        (9.94, "9.9 s"),
        (9.96, "10 s"),
        (119.4, "119 s"),
        (120, "2 min 00 s"),
        (3599.4, "59 min 59 s"),
        (3600, "1 h 00 min"),
        (90000, "1 d 1 h"),
    ],
)
def test_brief_durations(seconds, expected):
    assert brief_duration(seconds) == expected


def make_lock(name, holders, waiters, kind="m"):
    """Return a listed lock. Holders and waiters are given as numbers of threads."""

    def token(thread):
        return f"h:1:n:t{thread}/{'0' * 32}".encode()

    return read_lock(
        {
            "name": name.encode(),
            "now": 1000.0,
            "holders": [{"token": token(each), "kind": kind, "fence": 1, "left": 1.0} for each in holders],
            "waiters": [{"token": token(each), "kind": kind, "since": 999.0} for each in waiters],
            "waiting": len(waiters),
        }
    )


def deadlocks(*locks):
    """Return for each thread that holds a lock and waits for another whether it is in a deadlock."""
    return {(each.owner.number, each.lock.name): each.deadlock for each in find_edges(locks)}


def test_only_threads_that_hold_a_lock_and_wait_for_another_are_listed():
    assert deadlocks(make_lock("a", [1], [2, 3]), make_lock("b", [2], [])) == {(2, "a"): False}


def test_cycle_is_marked_but_not_the_waiters_behind_it():
    three = [
        make_lock("a", [1], [3, 4]),
        make_lock("b", [2], [1]),
        make_lock("c", [3], [2]),
        make_lock("d", [4], []),
    ]
    assert deadlocks(*three) == {(1, "b"): True, (2, "c"): True, (3, "a"): True, (4, "a"): False}


def test_waiting_for_oneself_is_no_deadlock():
    assert deadlocks(make_lock("a", [1], [1])) == {(1, "a"): False}


@pytest.mark.parametrize(
    ("kind", "holders", "expected"), [("p", [1, 9], False), ("p", [1, 1], True), ("w", [1, 9], True)]
)
def test_deadlock_needs_all_holders_of_a_semaphore_but_only_one_reader(kind, holders, expected):
    # Thread 9 waits for nothing, so it can release its lock.
    found = deadlocks(make_lock("s", holders, [2], kind), make_lock("b", [2], [1]))
    assert found == {(2, "s"): expected, (1, "b"): expected}
