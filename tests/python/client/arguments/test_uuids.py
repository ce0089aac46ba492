"""A UUID stands for its usual text, as an id and as a name."""

from uuid import UUID, uuid5

import pytest

ANN, BOB, KEY, OTHER_KEY = (UUID(int=0xABCDEF00 + number) for number in range(4))


def test_account_and_idempotency_key(client, strategy, user):
    account = uuid5(ANN, user)
    assert client.create(account, 100).created
    result = client.withdraw(account, 10, strategy=strategy, idempotency_key=KEY)
    assert result.balances == {account: 90}
    assert result.as_dict()["balances"] == {str(account): 90}
    assert client.withdraw(str(account), 10, strategy=strategy, idempotency_key=str(KEY)).replayed
    assert client.history(account)[0].idempotency_key == str(KEY)
    assert client.reserve(account, 5, OTHER_KEY)
    assert client.confirm(account, OTHER_KEY).balance == 85


def test_dicts_and_tuples_of_budgets(shop):
    shop.init(ANN, 10)
    shop.init(BOB, 20)
    assert shop.transfer(BOB, ANN, 5, idempotency_key=KEY).balances == {ANN: 15, BOB: 15}
    assert shop.outcome(ANN, KEY).balances == {ANN: 15, str(BOB): 15}
    assert shop.refund(ANN, KEY, idempotency_key=OTHER_KEY).balances[ANN] == 10
    with shop.reserve({(ANN, BOB): 25}, OTHER_KEY) as reservation:
        assert reservation.confirm().amounts == {ANN: 10, BOB: 15}
    assert shop.change(BOB, lambda _: -1, idempotency_key=ANN).balance == 4


def test_uuid_and_its_text_are_one_account(shop):
    with pytest.raises(ValueError, match="two accounts"):
        shop.transfer(ANN, str(ANN), 1)
    with pytest.raises(ValueError, match="twice"):
        shop.move({ANN: -1, str(ANN): 1})


def test_stock_buyer_and_quota(shop):
    stock = shop.stock(ANN)
    assert stock == shop.stock(str(ANN))
    assert stock.set(0)
    assert stock.add(5, KEY)
    assert stock.order(1, OTHER_KEY, user=BOB, limit=1)
    assert stock.order(1, str(OTHER_KEY), user=str(BOB), limit=1).replayed
    assert not stock.order(1, "second", user=str(BOB), limit=1)
    assert stock.limit(BOB, 1) == stock.limit(str(BOB), 1)
    assert shop.quota(ANN, 1, per=None) == shop.quota(str(ANN), 1, per=None)


def test_locks(shop):
    with shop.lock(KEY):
        assert len(shop.locks(KEY)) == 1
        assert shop.lock(str(KEY)).locked()
    with shop.multi_lock([KEY, OTHER_KEY]):
        assert shop.lock(str(OTHER_KEY)).locked()
    with pytest.raises(TypeError, match="several names"):
        shop.multi_lock(KEY)


def test_entity_once_and_rate_limit(shop):
    for named in (shop.entity(KEY), shop.once(KEY, ttl=60), shop.rate_limit(KEY, 1, 60)):
        assert named.key == str(KEY)
