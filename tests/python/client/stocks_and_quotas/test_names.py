"""The names of stocks and quotas: the shortcut for plain names changes no answer."""

import pytest

from redislock import Client


@pytest.fixture
def shop():
    with Client("memory://", stock_key="stock:{sku}") as client:
        yield client


def test_a_stock_is_created_exactly_if_the_core_accepts_its_name(shop):
    for character in [*map(chr, range(256)), "\ud800"]:
        sku = f"tee{character}"
        if character in "{}\r\n\0\ud800":
            with pytest.raises(ValueError, match=r"^sku "):
                shop.stock(sku)
        else:
            assert shop.keys(shop.stock(sku))["balance"] == f"stock:{sku}"


def test_the_buyer_is_checked_beside_a_plain_sku(shop):
    with pytest.raises(ValueError, match=r"^the name of a buyer .* UTF-8"):
        shop.stock("tee").limit("ann\ud800", 4)


def test_a_budget_is_described_only_for_an_error(shop):
    described = []

    class Name(str):
        __slots__ = ()

        def __repr__(self):
            described.append(self)
            return "<ann>"

    shop.init("ann", 10)
    assert shop.reserve({Name("ann"): 3}, "first").confirm()
    assert described == []
    for amount, error in [
        (0, ValueError),
        (10**15, OverflowError),
        (2**64, OverflowError),
        (True, TypeError),
    ]:
        with pytest.raises(error, match=r"^the amount of <ann> must"):
            shop.reserve({Name("ann"): amount}, "second")
