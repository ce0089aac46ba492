"""The commands for stock: output, streams and exit codes."""

import json

from shared.processes.command_line import OK, REFUSED, error_message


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


def test_delivery_is_added_once(cli, user, raw):
    missing = cli("stock", "add", "SKU", "5", "d1").stdout
    assert missing.startswith(f"missing: {user} does not exist; ")
    assert f"redislock stock set {user} N" in missing
    cli("stock", "set", "SKU", "10")
    for _ in range(2):
        result = cli("stock", "add", "SKU", "5", "d1", code=OK)
        assert result.stdout.startswith(f"ok: added 5 to {user}, 15 of {user} left (")
    assert cli("stock", "add", "SKU", "-16", "lost").stdout.startswith(f"ok: added -16 to {user}, -1 of ")
    raw.set(f"redislock:{{{user}}}:stock", 2**53 - 1)
    result = cli("stock", "add", "SKU", "1", "d2", code=REFUSED)
    assert result.stdout.startswith("overflow: ")
