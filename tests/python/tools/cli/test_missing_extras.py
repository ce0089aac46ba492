"""The commands after README's installation, which has only the extra `cli`."""

import json
import shlex
import sys

import pytest
from shared.processes.command_line import OK, error_message, invoke
from shared.processes.programs import python, run

OTHER_EXTRAS = ("aiosqlite", "psycopg", "sqlalchemy", "matplotlib", "locust", "gevent", "opentelemetry")
DATABASE = "--database sqlite:///orders.db"


@pytest.mark.parametrize(
    ("command", "extra"),
    [
        *(
            (f"{each} atomic", "sql")
            for each in ("explain", "bank -s", "flash-sale -s", "compare --strategies")
        ),
        *((f"{each} --url postgresql:///shop", "sql") for each in ("explain", "bank", "flash-sale")),
        *(
            (f"flash-sale {each}", "sql")
            for each in (DATABASE, "--delivery outbox", "--crash 1", "--backlog 5")
        ),
        (f"relay {DATABASE}", "sql"),
        ("compare --html out.html", "plots"),
        ("compare --plot out.png", "plots"),
    ],
)
def test_missing_extra_is_not_reported_as_a_wrong_option(monkeypatch, tmp_path, command, extra):
    monkeypatch.chdir(tmp_path)
    for each in OTHER_EXTRAS:
        monkeypatch.setitem(sys.modules, each, None)
    message = error_message(invoke(*shlex.split(command), REDISLOCK_URL="redis://127.0.0.1:1"))
    assert message.endswith(f"pip install 'redislock[{extra}]'")
    assert "invalid" not in message


def test_flash_sale_runs_without_a_database(server, user, raw, monkeypatch):
    monkeypatch.setitem(sys.modules, "sqlalchemy", None)
    result = invoke("flash-sale", "-s", "lua", "--url", server.url, "--prefix", user, "--json", code=OK)
    assert "pip install 'redislock[sql]'" in result.stderr.splitlines()[0]
    report = json.loads(result.stdout)
    assert (report["ok"], report["left"], report["in_database"]) == (10, 0, None)
    assert "stream" not in {raw.type(each) for each in raw.keys(f"{user}*")}  # no relay would empty it


@pytest.mark.ci
@pytest.mark.parametrize("command", ["compare --count 100 --warmup 0", "explain", "bank", "flash-sale"])
def test_every_demonstration_runs(command):
    source = """
        sys.modules.update(dict.fromkeys(sys.argv.pop(1).split()))
        from redislock.__main__ import main
        sys.exit(main())
    """
    run(python(source, " ".join(OTHER_EXTRAS), *command.split()), OK)
