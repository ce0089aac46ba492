"""The commands that reserve money, or change several accounts."""

import json

import pytest
from command_line import OK, REFUSED, USAGE, error_message

import redislock

CHANGES = ("confirm", "cancel", "extend")


@pytest.fixture(autouse=True)
def accounts(cli):
    cli("init", "USER", "100")
    cli("init", "USER-bob", "0")


def test_confirming_less_than_reserved_returns_the_rest(cli):
    result = cli("reserve", "USER", "30", "r-1")
    assert result.exit_code == OK
    assert result.stdout.startswith("ok: reservation r-1 is reserved, balance 70 (1 attempt, ")
    confirm = ("confirm", "USER", "r-1", "12")
    assert cli(*confirm).stdout.startswith("ok: reservation r-1 is confirmed, balance 88 (1 attempt, ")
    result = cli(*confirm)
    assert result.exit_code == OK
    assert "stored result" in result.stdout
    assert cli("balance", "USER").stdout == "88\n"


def test_confirming_more_than_available_is_partial(cli, user):
    cli("reserve", "USER", "100", "r-1")
    result = cli("confirm", "USER", "r-1", "115")
    assert result.exit_code == REFUSED
    assert result.stdout.startswith(f"partial: reservation r-1 is confirmed, but {user} had 15 too little (")
    assert cli("balance", "USER").stdout == "0\n"


def test_request_with_several_budgets(cli, server, user):
    team, calls = f"{user}-bob", f"{user}-calls"
    with redislock.Client(server.url) as client:
        client.deposit(team, 40)
        client.reserve({user: 30, team: 30, client.quota(calls, 50): 30}, "r-1")
    result = cli("confirm", "USER", "r-1", "45")
    assert result.exit_code == REFUSED
    assert result.stdout.startswith(f"partial: reservation r-1 is confirmed, but {team} had 5 too little (")
    result = json.loads(cli("confirm", "USER", "r-1", "45", "--json").stdout)
    assert result["balance"] == 55
    assert result["balances"] == {user: 55, team: 0, f"{calls} per month": 5}
    assert result["shortfalls"] == {team: 5}


def test_floor_of_reservations(cli, user):
    reserve = ("reserve", "USER", "150", "r-1")
    assert cli(*reserve).stdout.startswith(f"insufficient: {user} has only 100 (")
    assert json.loads(cli(*reserve, "--floor", "-50", "--json").stdout)["balance"] == -50


def test_cancelled_reservation_cannot_be_confirmed(cli, user):
    cli("reserve", "USER", "30", "r-1")
    assert cli("extend", "USER", "r-1", "--hold", "60").stdout.startswith("ok: reservation r-1 is reserved (")
    assert cli("cancel", "USER", "r-1").stdout.startswith("ok: reservation r-1 is cancelled, balance 100 (")
    result = cli("confirm", "USER", "r-1")
    assert result.exit_code == REFUSED
    assert result.stdout.startswith(f"missing: r-1 of {user} is cancelled (")
    assert cli("extend", "USER", "r-2").stdout.startswith(f"missing: r-2 of {user} does not exist (")


def test_open_reservations_are_listed(cli, user):
    assert cli("reservations", "USER").stdout == f"{user} has no open reservations\n"
    cli("reserve", "USER", "30", "r-1", "--hold", "600")
    cli("reserve", "USER", "5", "r-2")
    title, *lines, total = cli("reservations", "USER").stdout.splitlines()
    assert title.split() == ["reserved", "expires", "in", "id"]
    assert sorted((line.split()[0], line.split()[-1]) for line in lines) == [("30", "r-1"), ("5", "r-2")]
    assert total == "35 in total"
    listing = json.loads(cli("reservations", "USER", "--json").stdout)
    assert (listing["user"], listing["total"]) == (user, 35)
    expires_in = {each["id"]: each["expires_in"] for each in listing["reservations"]}
    assert 0 < expires_in["r-2"] <= 30 < expires_in["r-1"] <= 600


def test_repeated_reserve_prints_the_stored_result(cli):
    cli("reserve", "USER", "30", "r-1")
    cli("confirm", "USER", "r-1")
    result = cli("reserve", "USER", "30", "r-1")
    assert result.exit_code == OK
    assert result.stdout.startswith("ok: reservation r-1 is confirmed")
    assert "stored result" in result.stdout


@pytest.mark.parametrize("command", ["reserve nobody 1 r-1", *(f"{each} nobody r-1" for each in CHANGES)])
def test_reservations_of_a_missing_account(cli, command):
    assert "nobody has no account" in error_message(cli("reservations", "nobody"), REFUSED)
    result = cli(*command.split())
    assert result.exit_code == REFUSED
    assert result.stdout.startswith("missing: nobody has no account")


@pytest.mark.parametrize("command", ["init", "delete"])
def test_help_says_that_reserved_money_does_not_return(cli, command):
    assert "money does not return" in cli(command, "--help").stdout


def test_outcome_follows_a_reservation(cli, user):
    for command, code, expected in [
        ("reserve USER 30 r-1", OK, f"ok: r-1 has reserved 30 of {user} for another "),
        ("cancel USER r-1", REFUSED, "missing: r-1 is cancelled"),
        ("reserve USER 30 r-1", OK, "ok: r-1 has reserved 30"),
        ("confirm USER r-1 12", OK, f"ok: r-1 changed the balance of {user} by -12 to 88\n"),
        (
            "refund USER r-1",
            REFUSED,
            f"refunded: r-1 changed the balance of {user} by -12 to 88; 12 refunded",
        ),
    ]:
        assert cli(*command.split()).exit_code == OK
        result = cli("outcome", "USER", "r-1")
        assert (result.exit_code, result.stdout[: len(expected)]) == (code, expected)


def test_refund(cli, user):
    cli("deposit", "USER-bob", "5")
    cli("move", "USER=-30", "USER-bob=-5", "--idempotency-key", "m")
    assert "--idempotency-key" in error_message(cli("refund", "USER", "m", "10"), USAGE)
    cli("delete", "USER-bob")
    for arguments, code, expected in [
        *[("m 10 --idempotency-key a --memo broken", OK, f"ok: {user} got 10 back (")] * 2,
        ("m 21 --idempotency-key b", REFUSED, f"insufficient: less is left of what {user} has paid"),
        ("m", REFUSED, f"partial: {user} got 20 back; {user}-bob no longer exists to get 5"),
        ("other", REFUSED, f"missing: other of {user} does not exist"),
    ]:
        result = cli("refund", "USER", *arguments.split())
        assert (result.exit_code, result.stdout[: len(expected)]) == (code, expected)
    assert cli("balance", "USER").stdout == "100\n"
    assert "broken" in cli("history", "USER").stdout


def test_transfer(cli, user):
    transfer = ("transfer", "USER", "USER-bob", "30", "--idempotency-key", "rent")
    for _ in range(2):
        result = cli(*transfer)
        assert result.exit_code == OK
        assert f"{user} has 70" in result.stdout
        assert f"{user}-bob has 30" in result.stdout
    assert "stored result" in result.stdout
    result = cli("transfer", "USER", "USER-bob", "71")
    assert result.exit_code == REFUSED
    assert result.stdout.startswith(f"insufficient: {user} has only 70 (")


def test_move_changes_all_accounts_or_none(cli, user):
    result = cli("move", "USER=-30", "USER-bob=+30", "--json")
    assert result.exit_code == OK
    assert json.loads(result.stdout)["balances"] == {user: 70, f"{user}-bob": 30}
    result = cli("move", "USER=+31", "USER-bob=-31")
    assert result.exit_code == REFUSED
    assert result.stdout.startswith(f"insufficient: {user}-bob has only 30 (")
    assert cli("move", "USER=+31", "USER-bob=-31", "--floor", "-1").exit_code == OK
    result = cli("move", "USER=-1", "nobody=+1")
    assert result.stdout.startswith("missing: nobody has no account")
    assert cli("balance", "USER").stdout == "101\n"
