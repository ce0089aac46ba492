"""A search scans the server once, and finds the keys that MATCH finds for the patterns of its layout."""

import random
import urllib.parse

import pytest
import redis
from shared.recovery.relay_steps import finish

import redislock
from redislock._recovery.entries import ZERO

CHARACTERS = [bytes([each]) for each in b"aaaabbA*?[]\\^-.|{},%\n\0\x7f\xff\xc3\xa9"]
SYMBOLS = [
    *(b"\\" + each for each in CHARACTERS),
    *(each for each in CHARACTERS if each not in b"[\\"),
    *[b"*", b"*", b"*", b"?"] * 10,
]


def search(relay, patterns):
    layout = ",".join(map(urllib.parse.quote, patterns))
    pages = relay.stream.scan(relay.stream.read(ZERO, 0), layout)
    return {key.encode("latin-1") for page in pages for key in page}


def count_scans(raw, action):
    """The server has so few keys that a scan needs one command."""
    raw.config_resetstat()
    action()
    return raw.info("commandstats")["cmdstat_scan"]["calls"]


def test_search_finds_the_same_keys_as_match(own_server, relay):
    rng = random.Random(1)

    def text(choices, shortest, longest):
        return b"".join(rng.choices(choices, k=rng.randint(shortest, longest)))

    with redis.Redis.from_url(own_server.url) as binary:
        binary.mset({text(CHARACTERS, 1, 8): 1 for _ in range(1500)})
        with_matches = 0
        for _ in range(200):
            start, end = text(SYMBOLS, 0, 2), rng.choice([b"", b"", b"", b"\\"])
            patterns = [start + text(SYMBOLS, 1, 4) + end for _ in range(rng.randint(1, 3))]
            expected = {key for each in patterns for key in binary.scan_iter(each, count=10_000)}
            assert search(relay, patterns) == expected, patterns
            with_matches += bool(expected)
    assert with_matches > 50


def test_long_key_does_not_stop_a_search(relay, raw):
    raw.mset({"a" * 100_000: 1, "aaaab": 1})
    assert search(relay, [b"*a*a*a*a*b", b"c"]) == {b"aaaab"}


def test_layout_with_a_set_of_characters_is_refused(relay):
    with pytest.raises(redislock.ConfigurationError, match="layout"):
        search(relay, [b"[a-z]"])


def test_restore_scans_once_for_each_search(bank, relay, raw, copied_ann):
    raw.flushall()
    assert count_scans(raw, lambda: finish(relay)) == 3
    assert bank.balance("ann") == 100


def test_commands_scan_once_for_each_search(cli, own_server, raw, database):
    with redislock.Client(own_server.url) as client:
        client.init("ann", 100)
    # It looks for other streams, for any account, and for the keys to copy.
    assert count_scans(raw, lambda: cli("recovery", "enable", "--database", database)) == 3
    assert count_scans(raw, lambda: cli("reconcile", "--database", database)) == 1
