"""Lua scripts are called by digest, and sent if the server does not know them."""

import asyncio
import logging
import sys
import time

from shared.clients.adapters import call, on_server

import redislock.asyncio


def run_all_scripts(client, user):
    client.init(user, 100)
    for key in [None, f"key of {user}"]:
        client.withdraw_lua(user, 1, idempotency_key=key)
        client.deposit(user, 1, idempotency_key=key and key + "!")
    client.withdraw_lock(user, 1)
    client.withdraw_watch(user, 1)
    assert client.balance(user) == 98
    client.delete(user)


def count_calls(raw, command):
    return raw.info("commandstats").get(f"cmdstat_{command}", {}).get("calls", 0)


def test_each_script_is_sent_once_and_then_called_by_digest(own_server, own_raw):
    with redislock.Client(own_server.url) as client:
        run_all_scripts(client, "first")
        sent = count_calls(own_raw, "eval")
        assert 0 < sent <= 5  # accounts have four scripts; `withdraw_lock` also uses one for its lock
        for i in range(9):
            run_all_scripts(client, f"user {i}")
        assert count_calls(own_raw, "eval") == sent
        assert count_calls(own_raw, "evalsha") >= 10 * 7  # seven calls in each run


def test_flushed_scripts_are_sent_again(own_server, own_raw):
    with redislock.Client(own_server.url) as client:
        run_all_scripts(client, "0")
        for i in range(1, 4):
            own_raw.script_flush()
            run_all_scripts(client, str(i))


def test_watch_with_a_change_stream_loads_its_script_again(own_server, own_raw):
    """Otherwise the call inside MULTI would fail each time, and each withdrawal would need two calls."""
    with redislock.Client(own_server.url, change_stream=True) as client:
        client.init("alice", 100)
        own_raw.script_flush()
        assert client.withdraw_watch("alice", 1).balance == 99
        own_raw.config_resetstat()
        assert client.withdraw_watch("alice", 1).balance == 98
        assert (count_calls(own_raw, "evalsha"), count_calls(own_raw, "eval")) == (1, 0)


async def test_calls_in_flight_send_an_unknown_script_once(own_server, own_raw):

    async with redislock.asyncio.Client(own_server.url) as client:
        await client.init("alice", 2000)
        own_raw.script_flush()
        sent = count_calls(own_raw, "eval")
        results = await asyncio.gather(*(client.withdraw_lua("alice", 1) for _ in range(2000)))
        assert [each.balance for each in results] == list(range(1999, -1, -1))
        assert count_calls(own_raw, "eval") == sent + 1


@on_server
def test_calls_keep_their_order_while_a_script_is_sent(client, api_and_backend, user, raw):
    client.init(user, 500)
    raw.script_flush()
    withdrawal = call("withdraw_lua", user, 1)
    if api_and_backend[0] == "threads":
        results = [client.run(withdrawal) for _ in range(100)]
    else:
        results = client.run_concurrently([[withdrawal]] * 100)
    assert [each.balance for each in results] == list(range(499, 399, -1))


@on_server
def test_exception_in_a_logging_filter_does_not_affect_the_call(
    client, user, raw, caplog, monkeypatch, capsys
):
    def fail(record):
        raise RuntimeError(record.getMessage())

    ignored = []
    monkeypatch.setattr(sys, "unraisablehook", lambda each: ignored.append(str(each.exc_value)))
    caplog.set_level(logging.DEBUG, "redislock")
    client.init(user, 100)
    raw.script_flush()
    logger = logging.getLogger("redislock")
    logger.addFilter(fail)
    try:
        assert client.withdraw_lua(user, 1, timeout=5).balance == 99
        deadline = time.monotonic() + 10
        reported = ""
        while "did not know script" not in reported:  # with gevent, by another greenlet on standard error
            assert time.monotonic() < deadline
            client.balance(user)
            reported += "".join(ignored) + capsys.readouterr().err
    finally:
        logger.removeFilter(fail)
