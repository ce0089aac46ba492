"""Commands print names, ids and memos as they are, so that users can copy them."""

import pytest
from shared.processes.command_line import OK

import redislock
from redislock._tools.cli._common import make_console
from redislock.demos._progress import Progress
from redislock.demos._progress_bar import show_progress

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


def test_error_in_the_progress_bar_of_demonstrations(capsys, monkeypatch):
    for name, value in (("FORCE_COLOR", "1"), ("TERM", "xterm"), ("COLUMNS", "200")):
        monkeypatch.setenv(name, value)
    with show_progress(2, "orders", err=False) as update:
        update(Progress(done=1, elapsed=1.0, error=TEXT))
    assert TEXT in capsys.readouterr().out
