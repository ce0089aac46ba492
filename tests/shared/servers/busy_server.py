"""Keeps a server busy with a long script, so that it refuses all other commands."""

import contextlib

import redis
from shared.timing.waiting import in_background, wait_until


def connect_redis(server):
    return redis.Redis.from_url(server.url, decode_responses=True)


@contextlib.contextmanager
def busy_server(server, raw):
    """Keep the server busy with an endless script."""
    raw.config_set("lua-time-limit", 1)
    # By default, redis-py would wait only 5 s for the script's end.
    with redis.Redis.from_url(server.url, socket_timeout=None) as other:
        script = in_background(lambda: other.eval("while true do end", 0))
        wait_until(lambda: is_busy(raw))
        yield
        raw.script_kill()
        with contextlib.suppress(redis.ResponseError):
            script.result(10)


def is_busy(raw):
    try:
        raw.get("anything")
    except redis.ResponseError as error:
        return "BUSY" in str(error)
    return False
