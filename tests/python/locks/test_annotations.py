"""The decorators do not evaluate a function's annotations, and frameworks still find them."""

import functools
import sys
import typing

import pytest
from shared.processes import programs

import redislock

OPTIONS = {"locked": {}, "once": {"ttl": 60}, "rate_limit": {"rate": 5, "per": 60}}


@pytest.fixture(params=OPTIONS)
def decorator(request):
    """Return a function that takes a name, and returns one of the decorators."""
    with redislock.Client("memory://") as client:
        yield functools.partial(getattr(client, request.param), **OPTIONS[request.param])


def test_method_names_its_own_class(decorator):
    class Order:
        id = 7

        @decorator("o:{other.id}")
        def merge(self, other: Order) -> int:
            return other.id

    assert Order().merge(Order()) == 7
    assert typing.get_type_hints(Order.merge) == {"other": Order, "return": int}


def test_function_names_a_type_that_only_type_checkers_import(decorator):
    if typing.TYPE_CHECKING:
        from decimal import Decimal

    @decorator("o:{amount}")
    def charge(amount: Decimal) -> Decimal:
        return amount

    assert charge(3) == 3


ORDERS = """
import redislock
lazy from customers import Customer
print("orders")

@redislock.Client("memory://").locked("o:{customer}")
def order(customer: Customer): ...

LIMIT = 5
"""
CUSTOMERS = """
lazy from orders import LIMIT
print("customers")

class Customer:
    limit = LIMIT
"""


@pytest.mark.ci
@pytest.mark.skipif(sys.version_info < (3, 15), reason="has no lazy imports")
def test_cycle_of_lazy_imports_is_not_resolved_early(tmp_path):
    (tmp_path / "orders.py").write_text(ORDERS)
    (tmp_path / "customers.py").write_text(CUSTOMERS)
    source = "import orders; print('imported'); print(orders.order.__annotations__['customer'].limit)"
    assert programs.run_python(source, cwd=tmp_path).split() == ["orders", "imported", "customers", "5"]
