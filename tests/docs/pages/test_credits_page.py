"""The documented permissions suffice for the snippets of the guides on credits, and for other calls."""

import time
from pathlib import Path

import pytest
from shared.examples.acl_rules import documented_rule, rights_for_change_stream
from shared.examples.doc_snippets import run_snippets

from redislock import Client

DOCS = Path(__file__).parents[3] / "docs"
METERING, PAYMENTS, RETRIES = (
    (DOCS / "how-to" / f"{name}.md").read_text(encoding="utf-8")
    for name in ("metering", "payments", "retries")
)


@pytest.fixture
def shop(own_server, own_raw):
    """A server, and its URL for a user with the permissions that accounts need."""
    own_raw.execute_command("ACL", "SETUSER", "shop", *documented_rule("shop"))
    return own_raw, own_server.url.replace("://", "://shop:secret@")


def test_documented_permissions_suffice_for_the_snippets(monkeypatch, shop, tmp_path):
    admin, url = shop
    monkeypatch.chdir(tmp_path)  # for the database of payouts
    monkeypatch.setenv("REDISLOCK_URL", url)
    for page in (METERING, RETRIES, PAYMENTS[: PAYMENTS.index("## When the balance is low")]):
        run_snippets(page)
    for_once = [each for each in documented_rule("worker") if each[0] in "+&"]
    admin.execute_command("ACL", "SETUSER", "shop", "~low:*", "~{*", *for_once)
    run_snippets(PAYMENTS)


def test_documented_permissions_suffice_with_a_change_stream(shop):
    admin, url = shop
    admin.execute_command("ACL", "SETUSER", "shop", *rights_for_change_stream())
    with Client(url, change_stream=True, backlog=100) as client:
        client.init("ann", 100)
        client.create("bob", 0)
        assert client.deposit("ann", 10)
        assert client.reserve("ann", 10, "a").confirm()
        assert client.reserve("ann", 10, "b", hold=0.001)
        time.sleep(0.003)
        assert client.balance("ann") == 100
        assert client.transfer("ann", "bob", 10, idempotency_key="gift")
        assert client.delete("ann")


def test_documented_permissions_suffice_for_rules_under_a_lock(shop):
    admin, url = shop
    more = [each for each in documented_rule("worker") if each[0] in "+&"]
    admin.execute_command("ACL", "SETUSER", "shop", *more)
    with Client(url) as client:
        client.init("ann", 100)
        assert client.change("ann", lambda account: -account.balance, strategy="lock").balance == 0
