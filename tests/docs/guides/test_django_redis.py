"""docs/how-to/locks.md: which lock of redislock excludes a lock of django-redis."""

import pytest

pytest.importorskip("django_redis")

PROGRAM = """
import os
from django.conf import settings
from django.core.cache import cache
from redislock import Client

backend = {"BACKEND": "django_redis.cache.RedisCache", "LOCATION": os.environ["REDISLOCK_URL"]}
settings.configure(CACHES={"default": backend})
client = Client()

assert cache.make_key("x") == ":1:x"
with cache.lock("x"):
    assert client.lock(cache.make_key("x")).acquire(wait=0) is None
    with client.lock("x", wait=0):
        pass
with client.lock(cache.make_key("x"), wait=0):
    assert not cache.lock("x").acquire(blocking=False)
"""


def test_lock_of_the_cache_excludes_only_the_lock_with_its_key(start_python):
    program = start_python(PROGRAM)
    output = program.communicate(timeout=60)[0]
    assert program.returncode == 0, output
