"""`once` returns its results with their types, whichever caller ran the function."""

from __future__ import annotations

import collections.abc
import dataclasses
import datetime as dt
import decimal
import enum
import functools
import itertools
import math
import pathlib
import typing
import uuid
import zoneinfo

import pytest

import redislock
import redislock.asyncio
from redislock import WrongTypeError

pydantic = pytest.importorskip("pydantic")

BERLIN = dt.timezone(dt.timedelta(hours=1))


class Currency(enum.Enum):
    EUR = "eur"


class State(enum.StrEnum):
    PAID = "paid"


class Place(typing.NamedTuple):
    shelf: int
    state: State


@dataclasses.dataclass(frozen=True)
class Item:
    name: str
    price: decimal.Decimal


@dataclasses.dataclass
class Receipt:
    items: list[Item]
    paid_at: dt.datetime
    total: int = dataclasses.field(init=False, default=0)
    next: Receipt | None = None


@dataclasses.dataclass(slots=True)
class Refusal:
    reason: str


@dataclasses.dataclass
class Approved:
    id: int


@dataclasses.dataclass
class Declined:
    id: int


@dataclasses.dataclass
class Cat:
    name: str
    kind: typing.Literal["cat"] = "cat"


@dataclasses.dataclass
class Dog:
    name: str
    kind: typing.Literal["dog"] = "dog"


class Card(pydantic.BaseModel):
    model_config = pydantic.ConfigDict(strict=True)

    number: str = pydantic.Field(validation_alias="cardNumber")
    currency: Currency = Currency.EUR
    picture: bytes = b"\xff"
    url: pydantic.HttpUrl | None = None


class Cards(pydantic.RootModel[list[Card]]):
    pass


@dataclasses.dataclass
class Done:
    pass


T = typing.TypeVar("T")


@dataclasses.dataclass
class Page(typing.Generic[T]):
    items: list[T]
    next: Page[T] | None = None


class Payment(typing.TypedDict):
    receipt: Receipt


CARD = Card(cardNumber="17", url=pydantic.HttpUrl("https://example.com/"))
RECEIPT = Receipt([Item("tee", decimal.Decimal("9.90"))], dt.datetime(2026, 11, 25, tzinfo=BERLIN))
RECEIPT.total = 990


def returning(client, value, hint=None):
    """Return a function with this return annotation, or a coroutine function."""

    def function():
        return value

    async def async_function():
        return value

    made = async_function if isinstance(client.client, redislock.asyncio.Client) else function
    if hint is not None:
        made.__annotations__["return"] = hint
    return made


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
def test_types_without_annotation(client, once, value):
    assert once.run(returning(client, value)) == (value, True)
    found = once.run(returning(client, None)).value
    assert found == value
    assert repr(found) == repr(value)  # the same types, also inside
    assert repr(once.peek().value) == repr(value)


def test_equal_values_are_returned_without_annotation(client, once):
    value = {"state": State.PAID, State.PAID: Place(1, State.PAID), "order": collections.OrderedDict(a=1)}
    once.run(returning(client, value, dict))
    found = once.run(returning(client, value, dict)).value
    assert found == value
    assert repr(found) == "{'state': 'paid', 'paid': (1, 'paid'), 'order': {'a': 1}}"


def test_nan(client, once):
    once.run(returning(client, math.nan))
    assert math.isnan(once.peek().value)


ANNOTATED = [
    (RECEIPT, "Receipt"),
    (Receipt([], RECEIPT.paid_at, RECEIPT), "Receipt"),
    (RECEIPT, "Refusal | Receipt | None"),
    (Refusal("closed"), "typing.Union[Receipt, dict, Refusal]"),
    ({"reason": "closed"}, "Refusal | dict[str, str]"),
    (None, "Receipt | None"),
    ([RECEIPT], "list[Receipt]"),
    (Dog("Rex"), "Cat | Dog"),
    ((RECEIPT, 5), "tuple[Receipt, int]"),
    ((RECEIPT, RECEIPT), "tuple[Receipt, ...]"),
    ({5: RECEIPT}, collections.abc.Mapping[int, Receipt]),
    ({Item("tee", decimal.Decimal(1))}, "set[Item]"),
    ({"receipt": RECEIPT}, "Payment"),
    (Currency.EUR, "Currency"),
    (State.PAID, "State | None"),
    ("unknown", "State"),
    ((1, 2, 3), "Place"),
    (Done(), "Done | None"),
    (Place(1, State.PAID), "Place"),
    (CARD, "Card"),
    ([CARD, None], "typing.Annotated[list[Card | None], 'cards']"),
    (Cards([CARD]), "Cards"),
    (Page([RECEIPT], Page([])), "Page[Receipt] | None"),
    (RECEIPT, Receipt),
    ([RECEIPT], list[Receipt]),
]


@pytest.mark.parametrize(("value", "hint"), ANNOTATED, ids=[str(each[1]) for each in ANNOTATED])
def test_objects_are_restored_from_the_return_annotation(client, once, raw_value, value, hint):
    work = returning(client, value, hint)
    assert once.run(work) == (value, True)
    found = once.run(work)
    assert found == (value, False)
    assert repr(found.value) == repr(value)
    assert b"Receipt" not in raw_value()
    assert b"Card" not in raw_value()


@pytest.fixture
def raw_value(client, user):
    """A function that returns the stored result as bytes."""

    def read():
        stored, _ = client.run(
            (lambda: client.client._run(client.client._coordination.once_get(user)), (), {})
        )
        return stored

    return read


def test_decorator_and_partial_use_the_annotation(client, user):
    work = returning(client, RECEIPT, "Receipt")
    charged = client.client.once(user, ttl=60)(work)
    assert [client.run((charged, (), {})) for _ in range(2)] == [RECEIPT] * 2
    partial = functools.partial(work)
    assert client.make("once", user, ttl=60).run(partial) == (RECEIPT, False)


def test_local_class_is_found(client, user):
    @dataclasses.dataclass
    class Local:
        number: int

    def work() -> Local:
        return Local(17)

    async def work_async() -> Local:
        return Local(17)

    once = client.make("once", user, ttl=60)
    is_async = isinstance(client.client, redislock.asyncio.Client)
    for ran in (True, False):
        assert once.run(work_async if is_async else work) == (Local(17), ran)


def test_without_annotation_peek_returns_fields(client, once):
    once.run(returning(client, Refusal("closed"), "Refusal"))
    assert once.peek().value == {"reason": "closed"}


class Token(pydantic.BaseModel):
    text: pydantic.SecretStr


class Longer(Item):
    pass


class Event(pydantic.BaseModel):
    pass


class Paid(Event):
    amount: int


class Log(pydantic.BaseModel):
    last: Event
    details: typing.Any = None


class AlreadyPaidError(Exception):
    pass


@dataclasses.dataclass
class Order:
    state: str = "new"

    def __post_init__(self):
        if self.state != "new":
            raise AlreadyPaidError


PAID_ORDER = Order()
PAID_ORDER.state = "paid"

UNSUITABLE = [
    (Refusal("closed"), None),
    (Currency.EUR, None),
    ({"state": Currency.EUR}, "dict[str, typing.Any]"),
    (Refusal("closed"), "Receipt"),
    (Longer("tee", decimal.Decimal(1)), "Item"),
    (Token(text="secret"), "Token"),
    (Log(last=Paid(amount=5)), "Log"),
    (Log(last=Event(), details=[Paid(amount=5)]), "Log"),
    (PAID_ORDER, "Order"),
    (RECEIPT, "Nowhere"),
    (RECEIPT, "a receipt"),
]


@pytest.mark.parametrize(("value", "hint"), UNSUITABLE, ids=[f"{each[0]!r:.20}" for each in UNSUITABLE])
def test_result_that_could_not_be_restored_is_not_stored(client, once, value, hint, caplog):
    work = returning(client, value, hint)
    assert once.run(work) == (value, True)
    assert "cannot be stored" in caplog.text
    assert "secret" not in caplog.text
    with pytest.raises(TypeError, match="could not be stored"):
        once.run(work)


class Price(pydantic.BaseModel):
    cents: typing.Annotated[int, pydantic.AfterValidator(lambda euros: euros * 100)]


class Fee(pydantic.BaseModel, extra="allow"):
    excluded: int = pydantic.Field(default=0, exclude=True)
    rounded: typing.Annotated[int, pydantic.PlainSerializer(lambda cents: cents // 10_000 * 10_000)] = 0
    price: Price | None = None
    _private: int = 0


PRIVATE_FEE = Fee()
PRIVATE_FEE._private = 5000

CHANGED = {
    "validator": (Price(cents=50), "Price"),
    "in a dict": ({"tee": (Price(cents=50),)}, "dict[str, tuple[Price]]"),
    "in a dataclass": (Page([Price(cents=50)]), "Page[Price]"),
    "in a model": (Fee(price=Price(cents=50)), "Fee"),
    "excluded": (Fee(excluded=5000), "Fee"),
    "serializer": (Fee(rounded=5000), "Fee"),
    "extra": (Fee(file=pathlib.Path("5000")), "Fee"),
    "private": (PRIVATE_FEE, "Fee"),
}


@pytest.mark.parametrize(("value", "hint"), CHANGED.values(), ids=CHANGED)
def test_model_that_would_be_restored_with_other_values_is_not_stored(client, once, value, hint, caplog):
    assert once.run(returning(client, value, hint)) == (value, True)
    reason = caplog.text.partition("cannot be stored")[2]
    assert "validator" in reason
    assert "5000" not in reason
    with pytest.raises(TypeError, match="could not be stored"):
        once.run(returning(client, "a second run", hint))


@dataclasses.dataclass(eq=False)
class Sensor:
    number: int


class Reading(pydantic.BaseModel):
    unit: typing.Annotated[str, pydantic.AfterValidator(lambda text: text.upper())]
    value: float
    at: dt.datetime
    sensor: Sensor


def test_model_with_the_same_values_is_stored_even_if_it_is_not_equal(client, once):
    repeated_hour = dt.datetime(2026, 10, 25, 2, 30, tzinfo=zoneinfo.ZoneInfo("Europe/Berlin"))
    reading = Reading(unit="k", value=math.nan, at=repeated_hour, sensor=Sensor(1))
    work = returning(client, reading, "Reading")
    assert once.run(work).ran
    found = once.run(work)
    assert (found.value.model_dump_json(), found.ran) == (reading.model_dump_json(), False)


@dataclasses.dataclass
class Interrupted:
    made: typing.ClassVar = itertools.count()

    def __post_init__(self):
        if next(self.made) % 2:
            raise InterruptedByHandlerError


class InterruptedByHandlerError(Exception):
    pass


def test_exception_of_a_signal_handler_is_not_swallowed(client, once):
    """It can be raised at any time, also while the result is converted."""
    with pytest.raises(InterruptedByHandlerError):
        once.run(returning(client, Interrupted(), "Interrupted"))
    assert once.run(returning(client, 5)) == (5, True)


@dataclasses.dataclass
class InterruptedOnce:
    made: typing.ClassVar[itertools.count]

    def __post_init__(self):
        if next(self.made) == 1:
            raise InterruptedByHandlerError


def test_result_is_stored_if_a_signal_handler_interrupts_its_conversion(client, once):
    InterruptedOnce.made = itertools.count()
    work = returning(client, InterruptedOnce(), "InterruptedOnce")
    with pytest.raises(InterruptedByHandlerError):
        once.run(work)
    assert once.run(work) == (InterruptedOnce(), False)


class Connection:
    pass


@dataclasses.dataclass
class Session:
    connection: Connection


REFUSED = [
    ("Connection", "Connection"),
    ("Connection | None", "Connection"),
    ("dict[str, list[Connection]]", "Connection"),
    ("Session", "Connection"),
    (pathlib.Path, "Path"),
    (collections.abc.Iterator[int], "Iterator"),
    ("Approved | Declined", "the same fields"),
]


@pytest.mark.parametrize(("hint", "named"), REFUSED)
def test_annotated_type_that_cannot_be_stored_is_refused_before_the_work(client, once, hint, named):
    work = returning(client, None, hint)
    with pytest.raises(TypeError, match=named):
        once.run(work)
    with pytest.raises(TypeError, match=named):
        once.wrapped(work)
    assert once.peek() is None


def test_bytes_codec_refuses_other_annotations(client, user):
    once = client.make("once", user, ttl=60, codec="bytes")
    for hint in ("str", "Receipt", "None"):
        with pytest.raises(TypeError, match="codec='bytes'"):
            once.run(returning(client, None, hint))
    assert once.run(returning(client, b"x", "bytes")) == (b"x", True)


def test_changed_class_raises_an_error(client, user):
    once = client.make("once", user, ttl=60)
    once.run(returning(client, Refusal("closed"), "Refusal"))
    with pytest.raises(WrongTypeError, match="forget"):
        once.run(returning(client, None, "Approved"))
