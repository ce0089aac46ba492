"""The steps of docs/how-to/existing-balances.md."""

import shlex
from concurrent.futures import ThreadPoolExecutor

import pytest
from shared.examples import changes_guide as guide
from shared.examples.acl_rules import documented_rule
from shared.examples.procedures import blocks
from shared.processes.command_line import OK, REFUSED, invoke

import redislock

EXPORT_URL, RECORD = blocks(guide.MOVING, "sh")
ACL_PATTERNS, OUTPUT = blocks(guide.MOVING, "text")
PARAMETERS = shlex.split(EXPORT_URL)[1].partition("?")[2].replace("acks=1", "acks=0")  # no replica here


@pytest.fixture
def client(own_server):
    with redislock.Client(f"{own_server.url}?{PARAMETERS}", timeout=30) as client:
        yield client


def test_recommended_user_corrects_and_records(own_server, raw, client):
    rule = documented_rule("shop", "production.md")
    raw.execute_command("ACL", "SETUSER", "shop", *rule, *ACL_PATTERNS.split())
    url = f"{own_server.url.replace('://', '://shop:shop-password@')}?{PARAMETERS}"
    raw.mset({"balance:17": "100.0", "balance:42": 100, "stock:tee": 3, "stock:cap": 0})
    client.reserve("42", 5, "job", hold=600)
    assert list(guide.function("find_bad_values")(client)) == ["17"]
    record = shlex.split(RECORD)[1:]
    assert invoke(*record, REDISLOCK_URL=url, code=REFUSED).stdout == OUTPUT.replace("20,000", "2")

    client.cancel("42", "job")
    invoke("init", "17", "100", "--force", REDISLOCK_URL=url, code=OK)
    assert invoke(*record, REDISLOCK_URL=url, code=OK).stdout == "recorded: 4, problems: 0\n"


def test_new_code_waits_for_the_old_lock(raw, client):
    raw.set("balance:42", 100)
    with ThreadPoolExecutor() as threads, raw.lock("lock:42", timeout=60):
        balance = int(raw.get("balance:42"))
        calls = [
            threads.submit(guide.function("charge"), client, "42", 30, 1),
            threads.submit(guide.function("on_paid"), client, raw, "42", "payment-1", 500),
        ]
        with pytest.raises(TimeoutError):
            calls[0].result(timeout=0.2)
        raw.set("balance:42", balance - 1)
    assert calls[0].result()
    assert client.balance("42") == 100 - 1 - 30 + 500


def test_each_payment_is_credited_once_by_old_or_new_code(raw, client):
    def old_on_paid(payment_id):
        if raw.set(f"paid:{payment_id}", 1, nx=True):
            raw.incrby("balance:42", 500)

    def new_on_paid(payment_id):
        guide.function("on_paid")(client, raw, "42", payment_id, 500)

    with pytest.raises(RuntimeError, match="missing"):
        new_on_paid("failed at first")
    raw.set("balance:42", 0)
    old_on_paid("old")
    for payment_id in ("old", "new", "failed at first"):
        for on_paid in (new_on_paid, old_on_paid, new_on_paid):
            on_paid(payment_id)
    assert client.balance("42") == 3 * 500
