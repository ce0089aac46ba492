"""The commands for stock: output, streams and exit codes."""

import json
import re

import pytest
from command_line import OK, REFUSED, USAGE, error_message, invoke

import redislock


def test_set_and_level(cli, user):
    result = cli("stock", "set", "SKU", "10")
    assert (result.exit_code, result.stdout) == (OK, f"ok: {user}: 10 in stock\n")
    assert json.loads(cli("stock", "set", "SKU", "3", "--if-missing", "--json").stdout)["balance"] == 10
    assert cli("stock", "level", "SKU").stdout == "10\n"
    assert json.loads(cli("stock", "level", "SKU", "--json").stdout) == {"sku": user, "level": 10}


def test_missing_stock(cli, user):
    message = error_message(cli("stock", "level", "SKU"), REFUSED)
    assert f"{user} does not exist" in message
    assert f"redislock stock set {user} N" in message
    result = cli("stock", "level", "SKU", "--json")
    assert (result.exit_code, json.loads(result.stdout)) == (REFUSED, {"sku": user, "level": None})
    for command in (["order", "SKU"], ["stock", "confirm", "SKU", "o1"], ["stock", "extend", "SKU", "o1"]):
        result = cli(*command)
        assert result.exit_code == REFUSED
        assert result.stdout.startswith(f"missing: {user} does not exist; create it with: ")


@pytest.mark.parametrize("strategy", ["lua", "lock", "watch", "naive"])
def test_order(cli, user, strategy):
    cli("stock", "set", "SKU", "10")
    result = cli("order", "SKU", "--strategy", strategy)
    assert result.exit_code == OK
    assert re.fullmatch(
        rf"ok: [0-9a-f]{{32}} for 1 is confirmed, 9 of {user} left \(1 attempt, .+s\)\n", result.stdout
    )
    result = cli("order", "SKU", "-q", "10", "--strategy", strategy)
    assert result.exit_code == REFUSED
    assert result.stdout.startswith(f"insufficient: stock of {user} has only 9 (")


def test_order_with_a_limit(cli, user):
    cli("stock", "set", "SKU", "10")
    buy = ["order", "SKU", "--qty", "2", "--user", "bob", "--limit", "3"]
    stock, limit = f"stock of {user}", f"limit of bob for {user}"
    order = json.loads(cli(*buy, "--order-id", "o1", "--json").stdout)
    assert (order["order_id"], order["status"], order["balance"]) == ("o1", "ok", 8)
    assert (order["balances"], order["amounts"]) == ({stock: 8, limit: 1}, {stock: -2, limit: -2})
    result = cli(*buy, "--order-id", "o1")
    assert result.exit_code == OK
    assert (
        result.stdout
        == f"ok: o1 for 2 is confirmed, 8 of {user} left (stored result of an earlier request)\n"
    )
    result = cli(*buy)
    assert result.exit_code == REFUSED
    assert result.stdout.startswith(f"insufficient: {limit} has only 1 (")
    assert json.loads(cli(*buy, "--json").stdout)["refused_by"] == limit
    assert "needs --strategy lua" in error_message(cli(*buy, "--strategy", "watch"), USAGE)
    assert cli("refund", "SKU", "o1", "--stock").exit_code == OK
    result = cli(*buy, "--order-id", "o1")
    assert (result.exit_code, result.stdout.partition(":")[0]) == (REFUSED, "refunded")


def test_changes_of_a_stock_reach_the_change_stream_of_the_clients(cli, user, server, raw):
    with redislock.Client(server.url, prefix=user, change_stream=True) as client:
        client.init("ann", 1)
    for command in ("stock set tee 5", "order tee --order-id o1", "refund tee o1 --stock"):
        result = cli(*command.split(), "--prefix", "USER", "--stock-key", "USER:{sku}")
        assert result.exit_code == OK, result.output
    assert (raw.xlen(f"{user}:changes"), int(raw.get(f"{user}:tee"))) == (4, 5)


def test_order_with_a_busy_lock(cli, user, server, raw):
    cli("stock", "set", "SKU", "10")
    with redislock.Client(server.url) as client:
        raw.set(client.keys(client.stock(user))["lock"], "somebody else's")
    result = cli("order", "SKU", "--strategy", "lock")
    assert result.exit_code == REFUSED
    assert re.match("lock_busy: .*try again", result.stdout)


def test_reservation_is_extended_confirmed_and_refunded(cli, user):
    cli("stock", "set", "SKU", "10")
    for arguments, expected in [
        (
            ["reserve", "SKU", "2", "o1", "--user", "bob", "--limit", "3"],
            f"for 2 is reserved, 8 of {user} left",
        ),
        (["extend", "SKU", "o1", "--hold", "60"], "for 2 is reserved"),
        (["confirm", "SKU", "o1"], f"for 2 is confirmed, 8 of {user} left"),
    ]:
        result = cli("stock", *arguments)
        assert result.exit_code == OK, result.output
        assert result.stdout.startswith(f"ok: o1 {expected} (")
    refund = ("refund", "SKU", "o1", "1", "--stock", "--idempotency-key", "r1")
    assert f"stock of {user} got 1 back" in cli(*refund).stdout
    found = cli("outcome", "SKU", "o1", "--stock").stdout
    assert found == f"ok: o1 changed the balance of stock of {user} by -2 to 8; 1 refunded\n"
    assert cli("refund", "SKU", "o1", "--stock").exit_code == OK
    assert cli("stock", "level", "SKU").stdout == "10\n"


def test_cancelled_reservation_cannot_be_confirmed(cli, user):
    cli("stock", "set", "SKU", "10")
    cli("stock", "reserve", "SKU", "2", "o1")
    assert cli("stock", "cancel", "SKU", "o1").stdout.startswith("ok: o1 for 2 is cancelled, 10 of ")
    result = cli("stock", "confirm", "SKU", "o1")
    assert result.exit_code == REFUSED
    assert result.stdout.startswith(f"missing: o1 of {user} is cancelled (")
    result = json.loads(cli("stock", "confirm", "SKU", "o2", "--json").stdout)
    assert (result["order_id"], result["status"]) == ("o2", "missing")
    assert cli("stock", "confirm", "SKU", "o2").stdout.startswith(f"missing: o2 of {user} does not exist (")


def test_order_whose_units_are_gone_is_cancelled(cli):
    for command in ("set SKU 2", "reserve SKU 2 o1", "set SKU 1"):
        cli("stock", *command.split())
    for _ in range(2):
        result = cli("stock", "confirm", "SKU", "o1")
        assert (result.exit_code, result.stdout.partition(":")[0]) == (REFUSED, "insufficient")


def test_delivery_is_added_once(cli, user, raw):
    assert cli("stock", "add", "SKU", "5", "d1").stdout.startswith(f"missing: {user} does not exist; create")
    cli("stock", "set", "SKU", "10")
    for _ in range(2):
        result = cli("stock", "add", "SKU", "5", "d1")
        assert result.exit_code == OK
        assert result.stdout.startswith(f"ok: added 5 to {user}, 15 of {user} left (")
    assert cli("stock", "add", "SKU", "-16", "lost").stdout.startswith(f"ok: added -16 to {user}, -1 of ")
    raw.set(f"redislock:{{{user}}}:stock", 2**53 - 1)
    result = cli("stock", "add", "SKU", "1", "d2")
    assert result.exit_code == REFUSED
    assert result.stdout.startswith("overflow: ")


def test_delete(cli, user):
    cli("stock", "set", "SKU", "10")
    assert cli("stock", "delete", "SKU").stdout == f"ok: deleted {user}\n"
    result = cli("stock", "delete", "SKU")
    assert (result.exit_code, result.stdout) == (REFUSED, f"missing: {user} does not exist\n")


def test_help(cli):
    assert "redislock stock set tee 10" in cli("stock", "set", "--help").stdout
    assert "redislock order tee" in cli("order", "--help").stdout


def test_stock_in_a_sql_database(tmp_path):
    url = f"sqlite:///{tmp_path}/shop.db"

    def stock(*arguments):
        return invoke("stock", *arguments, "--url", url)

    assert "tee does not exist" in error_message(stock("level", "tee"), REFUSED)
    assert (stock("set", "tee", "10").exit_code, stock("level", "tee").stdout) == (OK, "10\n")
    assert stock("set", "tee", "3", "--if-missing", "--json").exit_code == OK
    assert json.loads(stock("level", "tee", "--json").stdout) == {"sku": "tee", "level": 10}
    assert stock("set", "tee", "-1").exit_code == USAGE
