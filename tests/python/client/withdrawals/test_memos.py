"""`memo` appears in the history and in the change stream."""

from datetime import UTC, datetime

import pytest

import redislock

MEMO = "für: a=b, 100% ~ ;/\n"

CHANGES = {
    **{
        each: lambda shop, each=each, **memo: shop.withdraw(
            "ann", 1, strategy=each, idempotency_key="k", **memo
        )
        for each in ("lua", "lock", "watch")
    },
    "deposit": lambda shop, **memo: shop.deposit("ann", 1, idempotency_key="k", **memo),
    "move": lambda shop, **memo: shop.move({"ann": -1}, idempotency_key="k", **memo),
    "transfer": lambda shop, **memo: shop.transfer("ann", "bob", 1, idempotency_key="k", **memo),
    "rule": lambda shop, **memo: shop.change("ann", lambda _: -1, idempotency_key="k", **memo),
    "reserve": lambda shop, **memo: shop.reserve("ann", 1, "k", **memo).confirm(),
}


@pytest.mark.parametrize("change", CHANGES.values(), ids=CHANGES)
def test_memo_is_in_the_history_and_a_repetition_may_have_another(shop, change):
    shop.init("bob", 0)
    assert change(shop, memo=MEMO)
    assert change(shop, memo="other").replayed
    assert change(shop).replayed
    assert [(each.memo, each.idempotency_key) for each in shop.history("ann")] == [(MEMO, "k")]


def test_confirm_and_refund_keep_the_memo_unless_they_get_one(shop):
    assert shop.reserve("ann", 5, "r", memo="reserved")
    assert shop.confirm("ann", "r", memo="confirmed")
    assert shop.withdraw("ann", 5, idempotency_key="w", memo="charged")
    assert shop.refund("ann", "w", 1, idempotency_key="part", memo="broken")
    assert shop.refund("ann", "w", idempotency_key="undo")
    assert shop.refund("ann", "r", idempotency_key="undo")
    assert shop.withdraw("ann", 1)
    memos = [each.memo for each in reversed(shop.history("ann"))]
    assert memos == ["confirmed", "charged", "broken", "charged", "reserved", None]


def test_memo_has_at_most_256_bytes(shop):
    assert shop.withdraw("ann", 1, memo="ä" * 128)
    for memo, error in (("ä" * 128 + "x", ValueError), (b"x", TypeError)):
        with pytest.raises(error, match="memo"):
            shop.withdraw("ann", 1, memo=memo)
    assert [each.memo for each in shop.history("ann")] == ["ä" * 128]


def test_entries_of_the_change_stream(server, raw, user):
    with redislock.Client(server.url, prefix=user, change_stream=True, timeout=30) as client:
        mugs = client.stock("mug")
        mugs.set(10, memo="counted")
        mugs.add(-1, "d1", memo=MEMO)
        for strategy in ("lua", "lock", "watch", "naive"):
            mugs.order(1, strategy, strategy=strategy, user=MEMO, memo="gift")
        mugs.order(1, "limited", user="bob", limit=1)
        assert not mugs.order(5, "refused")
        mugs.reserve(2, "r", user="eve", memo="cart").confirm(memo="paid")
        client.refund(mugs, "r", idempotency_key="undo")
        client.expire(mugs, datetime(2100, 1, 1, tzinfo=UTC), memo="season")
        client.delete(mugs, memo="gone")
    entries = [entry for _, entry in raw.xrange(f"{user}:changes")]
    assert [each.get("buyer") for each in entries] == [
        None,
        None,
        *[MEMO] * 4,
        "bob",
        "eve",
        "eve",
        None,
        None,
    ]
    assert {(each["user"], each["kind"]) for each in entries} == {("mug", "stock")}
    assert [(each["strategy"], each["id"], int(each["amount"]), each.get("memo")) for each in entries] == [
        ("init", "", 10, "counted"),
        ("add", "d1", -1, MEMO),
        *((each, each, -1, "gift") for each in ("lua", "lock", "watch", "naive")),
        ("move", "limited", -1, None),
        ("confirm", "r", -2, "paid"),
        ("refund", "r", 2, "cart"),
        ("expire", "", 0, "season"),
        ("delete", "", 0, "gone"),
    ]
    assert [each["expires_at"] for each in entries if "expires_at" in each] == ["4102444800000"]
