"""A mistake in a URL does not bring its password into a `repr` or an error."""

import random
import traceback

import pytest
from shared.processes.command_line import error_message, invoke
from shared.suite.matrix import choose_seed

from redislock import Client, ConfigurationError

SECRET = "s3same"
# LOGIN and OPTION stand for the password: before the host, and in an option.
URLS = [
    "redis://:LOGIN@a",
    "rediss://ann:LOGIN@a:6380/1?timeout=2",
    "redis+cluster://ann:LOGIN@a:1,b",
    "redis+sentinel://:LOGIN@a,b:2/shop/1",
    "unix://ann:LOGIN@/run/s",
    "postgresql://ann:LOGIN@a:5432/db?sslmode=require",
    "a?password=OPTION",
    "redis://a:1/0?username=ann&client_name=till&password=OPTION&db=1",
    "redis+cluster://a:1,b?password=OPTION",
    "redis+sentinel://a/shop?sentinel_password=OPTION",
    "unix:///run/s?password=OPTION",
    "memory://a?password=OPTION",
    "postgresql://a?password=OPTION",
    "postgresql://ann@a/db?sslmode=require&password=OPTION",
]


def connect(url):
    if not url.startswith(("postgres", "sqlite")):
        return Client(url)
    pytest.importorskip("sqlalchemy")  # the tests of released wheels do not have it
    from redislock import sql

    return sql.connect(url)


def shown_for(url):
    """Return what a program could print about this URL. Nothing is sent."""
    try:
        with connect(url) as client:
            return f"{client!r} {client.url}"
    except ConfigurationError as error:
        return "".join(traceback.format_exception(error))


@pytest.mark.parametrize(
    "url",
    [
        "redis://a?password=a&SECRET",
        "redis://a?password=a&SECRET=%",
        "redis://a?password=a&ssl_SECRET",
        "redis://a?password=a&sentinel_SECRET",
        "redis://a?password:SECRET",
        "redis://a&password=SECRET",
        "redis://a&password=x@SECRET",
        "redis+sentinel://a/shop;pwd=SECRET",
        "redis://a%3Fpassword%3DSECRET",
        "redis://a?client_name=till;password=SECRET",
        "redis://ann:SECRET,ssl=true",
        "rediss://a?ssl_ca_certs=/ca.pem?password=SECRET",
        "redis+sentinel://:12/SECRET@a",
        "redis+sentinel://a/shop&sentinel_password=SECRET",
        "redis+sentinel://a/shop?sentinel_password:SECRET",
        "redis+cluster://a:1,password=SECRET",
        "unix:///run/s&password=SECRET",
        "unix:///run/s&pwd=SECRET",
        "unix:///:SECRET@/run/s",
        "unix://:x@/SECRET@/run/s",
        "postgresql://ann:x?@SECRET@a/db",
        "memory://a;Password:SECRET",
        "memory://t.py::test_a&password=SECRET",
        "memory://ann:x/SECRET@a",
        "memory:///ann:SECRET@a",
        "memory://redis://ann:SECRET@host",
        "memory://a::b;password:SECRET",
        "postgresql://a/db&password=SECRET",
        "postgresql://a&password=SECRET",
        "postgresql://a?password=x@SECRET",
        "postgresql://a/db?password=a&SECRET",
        "postgresql://a/db?sslmode=require?password=SECRET",
        "sqlite:///shop.db&password=SECRET",
    ],
)
def test_url_with_a_misplaced_password_is_refused(url):
    url = url.replace("SECRET", SECRET)
    with pytest.raises(ConfigurationError):
        connect(url)
    assert SECRET not in shown_for(url)
    is_database = url.startswith(("postgres", "sqlite"))
    options = ("--url", "redis://127.0.0.1:1", "--database", url) if is_database else ("--url", url)
    assert SECRET not in error_message(invoke("relay", "--once", *options))


@pytest.mark.parametrize(
    ("url", "shown"),
    [
        ("unix:///R&D/a@b/redis.sock", "/R&D/a@b/redis.sock"),
        ("unix:///run/env=test/passwords.sock", "/run/env=test/passwords.sock"),
        ("redis+sentinel://a/shop%40eu", "shop@eu"),
        ("memory://tests/t.py::test_a[ann@example.com]", "tests/t.py::test_a[ann@example.com]"),
        ("memory://t.py::test_a[ann@example.com]", "t.py::test_a[ann@example.com]"),
        ("memory://tests/t.py::TestPassword::test_a[a=1&b=2]", "TestPassword::test_a[a=1&b=2]"),
        ("redis://password:6380?client_name=reset-password:1&password=password=x", "password:6380"),
        ("redis://:password=x&y=z@[fe80::1%25eth0]", "fe80::1%eth0"),
        ("postgresql://a/R&D?password=password%3Dx&options=-c%20app.password%3Dx", "a/R%26D"),
    ],
)
def test_unusual_names_are_accepted(url, shown):
    with connect(url) as client:
        assert shown in client.url


@pytest.mark.parametrize(
    ("url", "known"),
    [
        ("redis://a?timeuot=1", "timeout"),
        ("redis://a?ack=1", "acks"),
        ("redis://a?Idempotency-TTL=1", "idempotency_ttl"),
        ("redis://a?password:a-long-password", "password"),
        ("redis+sentinel://a/shop?sentinel_pasword=x", "sentinel_password"),
        ("postgresql://a/db?ssl_mode=require", "sslmode"),
        ("postgresql://a/db?password:x", "password"),
    ],
)
def test_error_names_the_option_that_an_unknown_one_resembles(url, known):
    with pytest.raises(ConfigurationError, match=f"did you mean {known}="):
        connect(url)


def test_error_lists_the_options_if_none_is_similar():
    with pytest.raises(ConfigurationError, match=r"%26; known are timeout, .*idempotency_ttl"):
        Client("redis://a?colour=blue")


def damage(url, choices):
    """Return the URL with a password that is not encoded, or with a wrong character between its parts.

    Only the ':' and '@' around a password stay: without them, it is a valid user name or host.
    """
    if choices.random() < 0.5:
        parts = [choices.choice(["", "12", "x", "ssl_", "db=1", SECRET]) for _ in range(3)] + [SECRET]
        choices.shuffle(parts)
        password = "".join(part + choices.choice(["", *"/?#@:&=,;% []"]) for part in parts)
    else:
        password = SECRET
        kept = {url.find("LOGIN") - 1, url.find("@")} if "LOGIN" in url else set()
        place = choices.choice([n for n, old in enumerate(url) if old in ":/?&=,@" and n not in kept])
        url = url[:place] + choices.choice(["", *":/?&=,; #", "%3F", "%26", "&amp;", "//"]) + url[place + 1 :]
    return url.replace("LOGIN", password).replace("OPTION", password)


@pytest.mark.parametrize("url", URLS)
def test_damaged_url_never_shows_its_password(url):
    choices = random.Random(f"{choose_seed()} {url}")
    for _ in range(100):
        damaged = damage(url, choices)
        assert SECRET not in shown_for(damaged), damaged
