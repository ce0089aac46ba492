"""Names and ids that end users choose: they reach no foreign keys or values, and forge no messages."""

import asyncio
import contextlib
import itertools
import re

import pytest
from shared.timing.waiting import wait_until

import redislock
import redislock.asyncio


@pytest.fixture
def shop(user):
    with redislock.Client(f"memory://{user}") as client:
        yield client


def use(lock):
    with lock:
        pass


# ---- Separators in the keys of `once`


@pytest.mark.parametrize(
    ("template", "refused", "accepted"),
    [
        ("report:{user}:{title}", ("ann:2026", "q4"), ("ann", "2026:q4")),
        ("{user}::{title}", ("ann:", "q4"), ("ann", ":q4")),
        ("{user}-to-{title}", ("a-to-b", "c"), ("a-b", "b-to-c")),
        ("{{{user}}}:{title}", ("a}:b", "c"), ("a:b", "}:c")),
        ("{user[0]}:{title}:end", (["a:b"], "c"), (["a"], "b:end")),
        ("{user}-{title}", ("-1", "c"), (-1, "c")),
    ],
)
def test_once_refuses_an_argument_with_its_separator(shop, template, refused, accepted):
    report = shop.once(template, ttl=60)(lambda user, title: [user, title])
    assert report(*accepted) == list(accepted)
    assert shop.once(template.format(user=accepted[0], title=accepted[1]), ttl=60).peek()
    with pytest.raises(ValueError, match=r"\{user.*another separator"):
        report(*refused)


def test_once_of_asyncio_checks_each_separator():
    async def run():
        async with redislock.asyncio.Client("memory://") as client:

            @client.once("{a}:{b}/{c}", ttl=60)
            async def work(a, b, c):
                return a + b + c

            assert await work("/", ":", ":/") == "/::/"
            with pytest.raises(ValueError, match=r"\{b\}"):
                await work("a", "b/", "c")

    asyncio.run(run())


def test_other_templates_accept_separators(shop):
    for decorate in (shop.once("{a}{b}", ttl=60), shop.locked("{a}:{b}"), shop.rate_limit("{a}:{b}", 1, 1)):
        assert decorate(lambda a, b: a + b)("::1", "x") == "::1x"


# ---- Reserved and long names

NAMED_OBJECTS = {
    "lock": lambda client, name: use(client.lock(name)),
    "lock with bytes": lambda client, name: use(client.lock(name.encode())),
    "try_lock": lambda client, name: client.try_lock(name).release(),
    "multi_lock": lambda client, name: use(client.multi_lock(["a", name])),
    "semaphore": lambda client, name: use(client.semaphore(name, 2)),
    "rw_lock": lambda client, name: use(client.rw_lock(name).read()),
    "locked": lambda client, name: client.locked("{key}")(lambda key: key)(name),
    "once": lambda client, name: client.once(name, ttl=60).run(int),
    "@once": lambda client, name: client.once("{key}", ttl=60)(lambda key: key)(name),
    "rate_limit": lambda client, name: use(client.rate_limit(name, 5, 1)),
    "@rate_limit": lambda client, name: client.rate_limit("{key}", 5, 1)(lambda key: key)(name),
    "entity": lambda client, name: client.entity(name).put(1),
}
BUDGETS = {
    "init": lambda client, name: client.init(name, 1),
    "transfer": lambda client, name: client.transfer("ann", name, 1),
    "reserve": lambda client, name: client.reserve(("ann", name), 1, "id"),
    "change": lambda client, name: client.change(name, lambda _: -1, strategy="lock"),
    "stock": lambda client, name: client.stock(name).set(1),
}


@pytest.mark.parametrize("prefix", ["redislock", "shop"])
@pytest.mark.parametrize("call", NAMED_OBJECTS.values(), ids=NAMED_OBJECTS)
def test_reserved_names_are_refused_before_anything_is_sent(shop, call, prefix):
    with redislock.Client("redis://127.0.0.1:1", prefix=prefix) as unreachable:
        for name in ("redislock:changes:status", "{a}:redislock:fence"):
            with pytest.raises(ValueError, match="must not begin with 'redislock:'"):
                call(unreachable, name)
    for name in ("redislock", "my-redislock:a", "a:redislock"):
        call(shop, name)


def test_reserved_template_is_refused_when_the_function_is_decorated(shop):
    with pytest.raises(ValueError, match="must not begin"):
        shop.locked("redislock:{key}")(lambda key: key)


def test_operator_can_release_the_lock_of_an_account(blocking_client, raw, user):
    key = blocking_client.keys(user)["lock"]
    raw.set(key, "a" * 32)
    assert blocking_client.unlock(key)
    assert not raw.exists(key)


@pytest.mark.parametrize("call", (NAMED_OBJECTS | BUDGETS).values(), ids=NAMED_OBJECTS | BUDGETS)
def test_names_have_at_most_1024_bytes(shop, call):
    call(shop, "ü" * 512)
    with pytest.raises(ValueError, match="at most 1024 bytes"):
        call(shop, "ü" * 512 + "x")


LOOKUPS = {
    "locks": lambda shop, text: shop.locks(text),
    "accounts": lambda shop, text: list(shop.accounts(text)),
    "put": lambda shop, text: shop.entity("name").put(1, if_match=text),
    "delete": lambda shop, text: shop.entity("name").delete(if_match=text),
}


@pytest.mark.parametrize("call", LOOKUPS.values(), ids=LOOKUPS)
def test_texts_that_are_looked_up_have_at_most_64_kib(shop, call):
    with contextlib.suppress(redislock.ConcurrencyError):  # no entity has this etag
        call(shop, "ü" * 32_768)
    with pytest.raises(ValueError, match=r"(name|start|if_match) must be at most 65536 bytes"):
        call(shop, "ü" * 32_768 + "x")


@pytest.mark.parametrize("call", ["confirm", "refund", "move"])
def test_number_of_budgets_is_checked_before_their_amounts(shop, call):
    amounts = dict.fromkeys(map(str, range(100_000)), "no number")
    calls = {
        "confirm": lambda: shop.confirm("alice", "order", amounts),
        "refund": lambda: shop.refund("alice", "order", amounts, idempotency_key="return"),
        "move": lambda: shop.move(amounts),
    }
    with pytest.raises(ValueError, match="at most 100 accounts"):
        calls[call]()


# ---- Messages


@pytest.mark.parametrize("value", ["5ec2e7", "5ec2e7".ljust(32, "0"), "db://5ec2e7:5ec2e7@host:1/5ec2e7"])
def test_value_of_a_foreign_key_is_never_shown(server, raw, user, caplog, monkeypatch, value):
    monkeypatch.setattr("redislock._locks.held._EXPLAIN_TIMEOUT", 30)  # a busy machine needs more than 0.2 s
    raw.set(user, value)
    with redislock.Client(server.url, lock_wait_warning=0.01) as client:
        with pytest.raises(redislock.LockError, match="held by an unknown owner") as caught:
            use(client.lock(user, wait=0))
        wait_until(lambda: client.try_lock(user, wait=0.1) or "waiting for" in caplog.text)
        [listed] = client.locks(user)
    assert "5ec2e7" not in f"{caught.value} {caplog.text} {listed} {listed.as_dict()}"


def test_messages_escape_control_characters(blocking_client, raw, user):
    client, name = blocking_client, f"{user}\n\x1b[2J\x9b\u202e"
    client.init(user, 5)
    client.withdraw(user, 1, idempotency_key=name)
    raw.rpush(name, "x")
    raw.set(client.keys(name)["balance"], "x")
    for call in (
        lambda: client.withdraw(user, 2, idempotency_key=name),
        lambda: client.balance(name),
        lambda: client.reserve((name, name), 1, "id"),
        lambda: use(client.reserve(user, 100, name)),
        lambda: use(client.lock(name)),
        lambda: client.entity(name).get(),
    ):
        with pytest.raises((redislock.Error, ValueError), match=re.escape(r"\x1b[2J\x9b\u202e")) as caught:
            call()
        assert str(caught.value).isprintable()


def test_password_that_the_server_repeats_is_not_shown(start_server, caplog):
    server = start_server(port=0, config={"rename-command": ['HELLO ""', 'AUTH ""']})
    for password in ("hunter2", "hunter2" * 50, "a\nhunter2"):
        for login in ({"password": password}, {"credentials": lambda given=password: ("ann", given)}):
            with redislock.Client(server.url, **login) as client:
                with pytest.raises(redislock.Error, match="unknown command") as caught:
                    client.balance("ann")
                assert "hunter2" not in f"{caught.value} {caplog.text}"


# ---- balance_key and stock_key


def test_patterns_are_refused_exactly_if_one_key_matches_both():
    patterns = ["N", "a:N", "a:b:N", "b:N", "N:a", "a:N:b", "a:{N}", "{t}:N", "{t}:a:N", "{t}:b:N"]
    names = [":".join(each) for size in range(1, 5) for each in itertools.product("ab", repeat=size)]
    keys = {each: {each.replace("N", name) for name in names} for each in patterns}
    for first, second in itertools.product(patterns, repeat=2):
        options = {"balance_key": first.replace("N", "{user}"), "stock_key": second.replace("N", "{sku}")}
        if keys[first] & keys[second]:
            with pytest.raises(redislock.ConfigurationError, match="both balance_key and stock_key"):
                redislock.Client("memory://", **options)
        else:
            redislock.Client("memory://", **options).close()
