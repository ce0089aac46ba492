"""A name template gives different things different keys, and equal things the same key."""

import collections
import dataclasses
import datetime as dt
import decimal
import functools
import types
import uuid
from unittest import mock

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


@pytest.mark.parametrize("missing", [None, "", b""], ids=repr)
@pytest.mark.parametrize("field", ["order", "box.content", "row[id]"])
@pytest.mark.parametrize("template", ["invoice:{FIELD}", "{FIELD}:{user}", "invoice:{FIELD:>8}"])
def test_once_refuses_a_missing_value(client, template, field, missing):
    @client.once(template.replace("FIELD", field), ttl=60)
    def invoice(user, box, row, order=missing):
        pytest.fail("the function ran")

    with pytest.raises(ValueError, match=r"None|empty") as caught:
        invoice("ann", Box(missing), {"id": missing})
    assert f"{{{field}!s}}" in str(caught.value)
    assert not client.stats().calls


@pytest.mark.parametrize(
    ("placeholder", "order", "key"),
    [
        ("{order!s}", None, "invoice:None"),
        ("{order!s}", "", "invoice:"),
        ("{order!r}", "", "invoice:''"),
        ("{order}", 0, "invoice:0"),
        ("{order}", False, "invoice:False"),
        ("{order}", "None", "invoice:None"),
    ],
)
def test_once_accepts_a_conversion_and_other_false_values(client, placeholder, order, key):
    client.once(f"invoice:{placeholder}", ttl=60)(lambda order, note=None: "sent")(order)
    assert client.once(key, ttl=60).peek().value == "sent"


@pytest.mark.parametrize("decorator", ["locked", "rate_limit"])
def test_names_without_a_shared_result_may_contain_none(client, decorator):
    assert DECORATORS[decorator](client, "invoice:{order}")(lambda order: "sent")(None) == "sent"


class Task:
    """Like a task of Celery, which tests/docs/guides uses itself."""

    def __call__(self, order):
        return order

    def apply_async(self):
        """Send the task to a worker."""


@pytest.mark.parametrize("decorator", DECORATORS.values(), ids=DECORATORS)
@pytest.mark.parametrize(
    "task", [Task(), functools.wraps(Task())(lambda order: order)], ids=["task", "wrapped"]
)
def test_decorator_above_a_task_is_refused(client, decorator, task):
    with pytest.raises(TypeError, match=r"below .*@app\.task"):
        decorator(client, "invoice:{order}")(task)


@pytest.mark.parametrize("decorator", DECORATORS.values(), ids=DECORATORS)
def test_other_callable_objects_can_be_decorated(client, decorator):
    assert decorator(client, "invoice")(mock.Mock(return_value="sent"))() == "sent"
