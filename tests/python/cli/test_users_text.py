"""Commands print names, ids and memos as they are, so that users can copy them."""

import pytest
from shared.processes.command_line import OK

import redislock
from redislock._cli._common import make_console

TEXT = "order:100:[bold]:smile:[/x]"


@pytest.fixture
def application(server, user):
    with redislock.Client(server.url, timeout=30) as client:
        client.init(user, 100)
        yield client


def test_ids_and_memos_in_tables(cli, application, user):
    application.withdraw(user, 1, idempotency_key=TEXT, memo=f"memo-{TEXT}")
    application.reserve(user, 1, f"job-{TEXT}", hold=600)
    assert cli("history", "USER").stdout.split()[-2:] == [TEXT, f"memo-{TEXT}"]
    assert cli("balance", "USER").stdout.split()[-1] == f"job-{TEXT}"
    assert TEXT in cli("outcome", "USER", TEXT, code=OK).stdout


def test_names_of_locks(cli, application, user):
    with application.lock(f"{user}-{TEXT}"):
        assert TEXT in cli("locks", f"USER-{TEXT}", code=OK).stdout


def test_console_of_health_compare_and_explain(capsys):
    make_console().print(f"{TEXT}\x1b")
    assert capsys.readouterr().out == f"{TEXT}\\x1b\n"
