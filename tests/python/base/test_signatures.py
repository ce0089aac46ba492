"""The parameters of users' callables are read without evaluating annotations."""

import functools
import inspect
from unittest import mock

import pytest

from redislock._base.signatures import signature_of


def make_callables(annotation):
    """Return callables of each kind. Whoever evaluates their annotations calls `annotation`."""

    def function(a: annotation(), /, b=2, *rest, c: annotation() = 3, **others) -> annotation():
        return annotation

    def decorate(inner):
        @functools.wraps(inner)
        def wrapper(*args, **kwargs):
            return inner(*args, **kwargs)

        return wrapper

    class Order:
        def __call__(self, a: annotation(), b=2): ...

        @decorate
        def method(self, a: annotation()): ...

        @classmethod
        def create(cls, a: annotation()): ...

    return {
        "function": function,
        "decorated twice": decorate(decorate(function)),
        "cached": functools.cache(function),
        "method": Order().method,
        "decorated method": decorate(Order().method),
        "class method": Order.create,
        "object": Order(),
        "partial": functools.partial(decorate(function), 1, c=4),
        "partial of an object": functools.partial(Order(), functools.Placeholder, 5),
    }


def parameters(signature):
    return [(each.name, each.kind, each.default) for each in signature.parameters.values()]


@pytest.mark.parametrize("kind", make_callables(int))
def test_annotations_are_not_evaluated(kind):
    annotation = mock.Mock(return_value=int)
    function = make_callables(annotation)[kind]
    found = signature_of(function)
    annotation.assert_not_called()
    assert parameters(found) == parameters(inspect.signature(function))
    annotation.assert_called()  # the function still has them


def test_other_callables_may_name_unknown_types():
    class Order:
        def __init__(self, other: Unknown, amount=1): ...  # noqa: F821

        def add(self, amount, other: Unknown): ...  # noqa: F821

        add_one = functools.partialmethod(add, 1)

    assert list(signature_of(Order).parameters) == ["other", "amount"]
    assert list(signature_of(Order.add_one).parameters) == ["self", "other"]
    assert list(signature_of(divmod).parameters) == ["x", "y"]


def test_a_declared_signature_takes_precedence():
    @functools.wraps(lambda injected, user: (injected, user))
    def wrapper(*args): ...

    wrapper.__signature__ = inspect.signature(lambda user: user)
    assert list(signature_of(wrapper).parameters) == ["user"]
