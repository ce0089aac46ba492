"""`once` returns its results with their types, whichever caller ran the function."""

import builtins
import collections
import dataclasses
import datetime as dt
import decimal
import enum
import itertools
import json
import math
import pickle
import re
import typing
import uuid
from types import SimpleNamespace

import pytest
from shared.clients.adapters import call
from shared.clients.once_functions import adapt, is_async

from redislock import Status, WrongTypeError

BERLIN = dt.timezone(dt.timedelta(hours=1))


class State(enum.StrEnum):
    PAID = "paid"


class Place(typing.NamedTuple):
    shelf: int


@dataclasses.dataclass
class Item:
    name: str


def use_run(client, once, work):
    return client.run(call(once.run, adapt(client, work))).value


def use_decorator(client, once, work):
    return client.run(call(once(adapt(client, work))))


def use_block(client, once, work):
    def block():
        with once as turn:
            if turn.mine:
                turn.result = work()
        return turn.result

    async def async_block():
        async with once as turn:
            if turn.mine:
                turn.result = work()
        return turn.result

    return client.run(call(async_block if is_async(client) else block))


each_use = pytest.mark.parametrize("use", [use_run, use_decorator, use_block])

# ---- Plain values

PLAIN = [
    dt.date(2026, 11, 25),
    dt.datetime(2026, 11, 25, 12, 0, 0, 1, tzinfo=BERLIN),
    dt.time(12, 30),
    dt.timedelta(days=-1, microseconds=1),
    decimal.Decimal("9.90"),
    uuid.UUID(int=17),
    b"\x00\xff",
    (1, (2.5, None), []),
    {"tags": {1, 2}, "fixed": frozenset({"a"})},
    {1: "one", None: (), (1, 2): "pair"},
    {"$date": "2026-11-25"},
    {"$dict": [[1, 2]]},
    {"$unknown": {"$date": 1}},
    {"$date": 1, "$time": 2},
    [math.inf, -math.inf],
    "\udcff",
]


@pytest.mark.parametrize("value", PLAIN, ids=repr)
def test_plain_values_keep_their_types(client, once, value):
    assert once.run(adapt(client, lambda: value)) == (value, True)
    found = once.run(adapt(client, lambda: None)).value
    assert found == value
    assert repr(found) == repr(value)  # the same types, also inside
    assert repr(once.peek().value) == repr(value)


@pytest.mark.skipif(not hasattr(builtins, "frozendict"), reason="needs Python 3.15")
def test_frozendict_keeps_its_type_and_its_stored_form(blocking_client, user):
    frozen = builtins.frozendict
    value = frozen({"$date": [frozen()], frozen(a=1): (2,)})
    once = blocking_client.once(user, ttl=60)
    once.run(lambda: value)
    assert repr(once.peek().value) == repr(value)
    as_stored = blocking_client.once(user, ttl=60, codec=SimpleNamespace(dumps=bytes, loads=bytes))
    assert as_stored.peek().value == (  # later versions must read this
        b'{"$frozendict":[["$date",[{"$frozendict":[]}]],[{"$frozendict":[["a",1]]},{"$tuple":[2]}]]}'
    )
    with pytest.raises(TypeError, match="subclass of frozendict"):
        blocking_client.once(f"{user}-subclass", ttl=60).run(subclass_of, frozen)


def test_nan(client, once):
    once.run(adapt(client, lambda: math.nan))
    assert math.isnan(once.peek().value)


def test_status_keeps_its_type(blocking_client, user):
    once = blocking_client.once(user, ttl=60)
    once.run(lambda: Status.insufficient)
    assert once.peek().value is Status.insufficient


def test_result_of_a_payment_can_be_stored_as_a_dict(blocking_client, user):
    blocking_client.init(user, 100)
    once = blocking_client.once(f"{user}-job", ttl=60)
    fields = once.run(lambda: blocking_client.reserve(user, 30, "order").confirm().as_dict()).value
    assert once.peek().value == fields
    assert once.peek().value["status"] is Status.ok


def subclass_of(base, *arguments):
    return type(f"My{base.__name__}", (base,), {})(*arguments)


REFUSED = [
    State.PAID,
    Place(1),
    Item("tea"),
    collections.OrderedDict(a=1),
    *map(subclass_of, (str, int, float, bytes, list, dict, tuple, set, frozenset)),
    *map(subclass_of, (dt.time, dt.timedelta, decimal.Decimal)),
    subclass_of(dt.date, 2026, 11, 25),
    subclass_of(dt.datetime, 2026, 11, 25),
    subclass_of(uuid.UUID, "0" * 32),
]


@pytest.mark.parametrize("value", REFUSED, ids=lambda value: type(value).__name__)
def test_subclasses_and_other_types_are_refused_at_any_depth(blocking_client, user, value):
    results = [value, [value], {"a": (1, {2: value})}]
    if isinstance(value, typing.Hashable):
        results += [{value: 1}, {"a": 1, value: 2}, {value}, frozenset({value})]
    once = blocking_client.once(user, ttl=60)
    for result in results:
        with pytest.raises(TypeError, match=type(value).__name__) as caught:
            once.run(lambda it: it, result)
        assert caught.value.result is result
        assert once.forget()


@pytest.mark.parametrize(
    ("value", "base"),
    [
        (type("UUID", (uuid.UUID,), {"__module__": "asyncpg.pgproto"})("0" * 32), "UUID"),
        (subclass_of(dt.datetime, 2026, 11, 25), "datetime"),  # which is a subclass of `date`
        (collections.OrderedDict(), "dict"),
        (subclass_of(list), "list"),
        (subclass_of(str), "str"),
        (1j, None),
    ],
)
def test_error_names_the_module_and_the_plain_base_of_a_refused_type(blocking_client, user, value, base):
    with pytest.raises(TypeError, match=f"{type(value).__module__}.{type(value).__name__} ") as caught:
        blocking_client.once(user, ttl=60).run(lambda: {"id": value})
    assert re.findall(r"subclass of (\w+)", str(caught.value)) == ([base] if base else [])


def test_error_says_what_to_return_instead_of_a_result(blocking_client, user):
    blocking_client.init(user, 10)
    once = blocking_client.once(user, ttl=60)
    for _ in range(2):
        with pytest.raises(TypeError, match=r"plain values, such as result\.status"):
            once.run(lambda: blocking_client.withdraw(user, 3))
    assert blocking_client.balance(user) == 7
    once.forget()
    for _ in range(2):
        assert once.run(lambda: blocking_client.withdraw(user, 3).status).value == "ok"
    assert blocking_client.balance(user) == 4


# ---- Codecs


@each_use
def test_codec_stores_other_types(client, user, use):
    once = client.client.once(user, ttl=60, codec=pickle)
    assert use(client, once, lambda: Item("tea")) == Item("tea")
    assert use(client, once, lambda: Item("again")) == Item("tea")
    assert client.run(call(once.peek)) == (Item("tea"), False)


@pytest.mark.parametrize(("dumped", "stored"), [(b"", b""), (b"\0 v\xff", b"\0 v\xff"), ("ü", b"\xc3\xbc")])
def test_loads_gets_the_bytes_of_dumps(client, user, dumped, stored):
    once = client.make("once", user, ttl=60, codec=SimpleNamespace(dumps=lambda it: it, loads=lambda it: it))
    once.run(adapt(client, lambda: dumped))
    assert once.peek() == (stored, False)


def refuse(value):
    raise TypeError(f"cannot convert {value}")


def nest_lists():
    lists = []
    for _ in range(100_000):
        lists = [lists]
    return lists


UNSTORABLE = {
    "object": (None, Item("secret")),
    "nested too deeply": (None, nest_lists()),
    "dumps raises": (SimpleNamespace(dumps=refuse, loads=bytes), "secret"),
    "dumps returns a number": (SimpleNamespace(dumps=len, loads=bytes), "secret"),
}


@each_use
@pytest.mark.parametrize("case", UNSTORABLE)
@pytest.mark.usefixtures("without_collector")
def test_all_callers_get_an_error_if_the_result_cannot_be_stored(client, user, use, case, caplog):
    codec, result = UNSTORABLE[case]
    once = client.client.once(user, ttl=60, codec=codec, wait=0)
    calls = []
    for expected in (result, None, None):
        with pytest.raises(TypeError, match="codec=") as caught:
            use(client, once, lambda: calls.append(1) or result)
        assert caught.value.result is expected
        assert (caught.value.__cause__ is None) == (expected is None)
        assert "secret" not in str(caught.value) + caplog.text
    assert calls == [1]
    with pytest.raises(TypeError):
        client.run(call(once.peek))
    assert client.run(call(once.forget))
    assert client.make("once", user, ttl=60, wait=0).run(adapt(client, lambda: 1)).ran  # the lock is free


@pytest.mark.parametrize("codec", [None, SimpleNamespace(dumps=str, loads=refuse)], ids=["default", "own"])
def test_result_of_another_codec_raises_an_error(client, user, codec):
    client.make("once", user, ttl=60, codec=pickle).run(adapt(client, lambda: "secret"))
    once = client.make("once", user, ttl=60, codec=codec)
    for read in (once.peek, lambda: once.run(adapt(client, lambda: "again"))):
        with pytest.raises(WrongTypeError) as caught:
            read()
        assert "secret" not in str(caught.value)


# ---- Signal handlers


class HandlerError(Exception):
    pass


def interrupted(convert, *numbers):
    """Return a function like `convert`, whose calls with these numbers raise as a signal handler would."""
    calls = itertools.count(1)

    def run(value):
        if next(calls) in numbers:
            raise HandlerError
        return convert(value)

    return run


@each_use
def test_result_is_stored_and_read_although_a_handler_interrupts_the_codec(client, user, use):
    codec = SimpleNamespace(dumps=interrupted(json.dumps, 1), loads=interrupted(json.loads, 1))
    once = client.client.once(user, ttl=60, codec=codec)
    for _ in ("dumps", "loads"):
        with pytest.raises(HandlerError):
            use(client, once, lambda: "first")
    assert use(client, once, lambda: "second") == "first"


def test_lock_is_released_if_a_handler_interrupts_the_codec_again(client, user):
    once = client.make("once", user, ttl=60, codec=SimpleNamespace(dumps=interrupted(str, 1, 3), loads=int))
    with pytest.raises(HandlerError):
        once.run(adapt(client, lambda: 1))
    assert once.run(adapt(client, lambda: 5)) == (5, True)


@pytest.mark.parametrize("number", [1, 2])
def test_exception_of_a_handler_is_raised_even_if_the_result_cannot_be_stored(client, user, number):
    codec = SimpleNamespace(dumps=interrupted(refuse, number), loads=bytes)
    once = client.make("once", user, ttl=60, codec=codec)
    with pytest.raises(HandlerError):
        once.run(adapt(client, lambda: 1))
    with pytest.raises(TypeError) as caught:
        once.run(adapt(client, lambda: 2))
    assert caught.value.result is None  # the work has not run again
