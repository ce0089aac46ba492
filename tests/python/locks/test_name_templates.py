"""A name template gives different things different keys, and equal things the same key."""

import collections
import dataclasses
import datetime as dt
import decimal
import types
import uuid

import pytest

import redislock

DECORATORS = {
    "once": lambda client, template: client.once(template, ttl=60),
    "locked": lambda client, template: client.locked(template),
    "rate_limit": lambda client, template: client.rate_limit(template, 100, per=1),
}


class Order:
    id = 17


class Printable(Order):
    def __str__(self):
        return "order 17"


@dataclasses.dataclass
class Box:
    content: object


class Document(collections.UserDict):
    def __str__(self):
        return "document 7"


def containing_itself():
    items = [1]
    items.append(items)
    return items


@pytest.fixture
def client():
    with redislock.Client("memory://") as client:
        yield client


@pytest.mark.parametrize("decorator", DECORATORS.values(), ids=DECORATORS)
@pytest.mark.parametrize(
    ("placeholder", "order", "advice"),
    [
        ("{order}", Order(), "{order.id}"),
        ("{order}", [1, Order()], "{order.id}"),
        ("{order}", Box(Order()), "{order.id}"),
        ("{order}", lambda: None, "{order.id}"),
        ("{order!r}", Printable(), "{order.id}"),
        ("{order!s:.5}", Order(), "{order.id}"),
        ("{order.content}", Box(Order()), "{order.content.id}"),
        ("{order}", {"id": 17}, "{order[id]}"),
        ("{order}", {1, 2}, "sorted"),
        ("{order}", frozenset(), "sorted"),
        ("{order}", collections.UserDict(id=7), "sorted"),
        ("{order}", types.MappingProxyType({}), "sorted"),
        ("{order}", [1, (2, collections.OrderedDict())], "sorted"),
    ],
    ids=lambda each: each if isinstance(each, str) else type(each).__name__,
)
def test_value_whose_text_does_not_identify_it_is_refused(client, decorator, placeholder, order, advice):
    @decorator(client, f"charge:{placeholder}")
    def charge(order):
        pytest.fail("the function ran")

    with pytest.raises(TypeError) as caught:
        charge(order)
    assert advice in str(caught.value)
    assert not client.stats().calls


@pytest.mark.parametrize(
    ("template", "order"),
    [
        ("{order}", "parked at 0x1f"),
        ("{order!r}", b"parked at 0x1f"),
        ("{order}", Printable()),
        ("{{a}}:{order.id:04}:{{", Order()),
        ("{order[id]}", {"id": 17}),
        ("{order}", (1, ["a", None])),
        ("{order}", containing_itself()),
        ("{order}", Box(3)),
        ("{order}", Document(id=7)),
        ("{order}", uuid.UUID(int=17)),
        ("{order}", decimal.Decimal("1.50")),
        ("{order:%Y-%m}", dt.date(2026, 11, 1)),
    ],
    ids=lambda each: each if isinstance(each, str) else type(each).__name__,
)
def test_other_values_are_formatted_as_by_str_format(client, template, order):
    @client.locked(template)
    def names_of_held_locks(order):
        return [each.name for each in client.locks()]

    assert names_of_held_locks(order) == [template.format(order=order)]
