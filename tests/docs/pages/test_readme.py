"""README and docs: all snippets run, and the tables show the committed figures."""

import importlib
import importlib.util
import json
import os
import re
import shlex
import subprocess
import sysconfig
import time
from concurrent.futures import ThreadPoolExecutor
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
import redis
from shared.examples.acl_rules import documented_rule, rights_for_change_stream
from shared.examples.doc_snippets import OTHER_PROGRAMS
from shared.processes.command_line import OK, invoke
from shared.processes.nested_pytest import run_pytest
from shared.processes.programs import finish, run, run_python, skip_without, start
from shared.timing.waiting import wait_until

import redislock
from redislock import Client, load
from redislock._tools.servers.redis import TemporaryServer
from redislock.demos._explain import redis as redis_race

TOP = Path(__file__).parents[3]
README = (TOP / "README.md").read_text(encoding="utf-8")
USAGE = (TOP / "docs" / "how-to" / "usage.md").read_text(encoding="utf-8")
STOCK = (TOP / "docs" / "how-to" / "stock.md").read_text(encoding="utf-8")
SCENARIOS = (TOP / "docs" / "how-to" / "scenarios.md").read_text(encoding="utf-8")
GUARANTEES = (TOP / "docs" / "reference" / "guarantees.md").read_text(encoding="utf-8")
SERVERS = (TOP / "docs" / "reference" / "guarantees-servers.md").read_text(encoding="utf-8")
CHANGES = (TOP / "docs" / "how-to" / "changes.md").read_text(encoding="utf-8")
TESTING = (TOP / "docs" / "how-to" / "testing.md").read_text(encoding="utf-8")
PAGES = [
    TOP / "README.md",
    TOP / "CHANGELOG.md",
    TOP / "CONTRIBUTING.md",
    *TOP.glob("docs/**/*.md"),
    TOP / "deploy" / "README.md",
]


def blocks(text, language):
    """Return the fenced blocks of a language, with their headings."""
    result, heading = [], ""
    for new_heading, body in re.findall(
        rf"^#+ ([^\n]+)$|^```{language}\n(.*?)^```$", text, re.MULTILINE | re.DOTALL
    ):
        if new_heading:
            heading = new_heading
        else:
            result.append((heading, body))
    return result


SNIPPETS = dict(blocks(USAGE + STOCK, "python"))
COMMANDS = dict(blocks(USAGE, "sh"))
RACES = re.findall(r"(?m)^redislock \S+ --strategy (?:lua|naive) +#.*$", SCENARIOS)
assert RACES  # pytest would skip a test without parameters


@pytest.fixture
def server():
    with TemporaryServer() as server:
        yield server


@pytest.fixture
def shell(server, tmp_path):
    """Options for programs: they use the temporary server, and the commands of this environment."""
    path = f"{sysconfig.get_path('scripts')}{os.pathsep}{os.environ['PATH']}"
    return {"cwd": tmp_path, "stderr": subprocess.STDOUT, "PATH": path, "REDIS_CONN": server.url}


# --- README ---------------------------------------------------------------------------------------


def in_readme(heading, language):
    (body,) = (body for each, body in blocks(README, language) if each == heading)
    return body


def test_every_other_program_of_readme_is_tested():
    """test_pages.py runs the other snippets."""
    others = [heading for heading, body in blocks(README, "python") if OTHER_PROGRAMS.search(body)]
    assert others == ["Locust", "pytest", "pytest"]  # test_races_page.py runs the last two


@pytest.mark.ci
@pytest.mark.parametrize(
    ("function", "code", "check"), [("withdraw_lua", 0, "passed"), ("withdraw_naive", 1, "lost")]
)
def test_readme_locust(shell, server, tmp_path, function, code, check):
    skip_without("locust")
    source = in_readme("Locust", "python").replace("withdraw_lua", function)
    (tmp_path / "buyer.py").write_text(source, encoding="utf-8")
    _install, locust = map(shlex.split, in_readme("Locust", "sh").splitlines())
    locust_process = start(locust, **shell)
    with Client(server.url) as client:
        wait_until(lambda: (client.balance("gina") or 10**9) <= 10**9 - 30, seconds=60)
    locust_process.terminate()
    output = finish(locust_process, code).stdout
    assert re.search(rf"{function} +[1-9]\d* +0\(0\.00%\)", output)
    assert f"consistency check: {check}" in output


@pytest.mark.ci
def test_readme_command_compares_the_three_functions_with_locust(shell):
    skip_without("locust")
    (command,) = re.findall(r"`(locust -f locust/.+?)`", README)
    arguments = shlex.split(command.replace(" locust/", f" {shlex.quote(str(TOP))}/locust/"))
    output = run([*arguments, "-t", "4s", "--autoquit", "0", "--web-port", "0"], **shell).stdout
    for name in ("lua", "lock", "watch"):
        assert re.search(rf"withdraw_{name} +[1-9]", output), output


@pytest.mark.ci
@pytest.mark.parametrize(
    ("function", "expected"), [("withdraw_lua", "1 passed"), ("withdraw_naive", "check: lost")]
)
def test_readme_pytest(shell, server, tmp_path, function, expected):
    (call,) = re.findall(r"`(check_strategy\(.+?)`", README.replace("withdraw_lua", function))
    code = f"import redislock\ndef test_pay(check_strategy): {call}"
    (tmp_path / "test_pay.py").write_text(code, encoding="utf-8")
    assert expected in run(["pytest", "test_pay.py"], None, **shell).stdout
    with redis.Redis.from_url(server.url) as server_of_the_environment:
        assert server_of_the_environment.dbsize() == 0


def test_tables_show_the_saved_results(monkeypatch):
    monkeypatch.syspath_prepend(str(TOP))
    report = importlib.import_module("bench.report")
    for page in PAGES:
        text = page.read_text(encoding="utf-8")
        assert report.render(text) == text, f"run python -m bench --render, which changes {page.name}"


# --- usage.md, stock.md and scenarios.md ----------------------------------------------------------


def test_every_other_program_is_tested():
    """test_pages.py runs the other snippets."""
    others = {heading for heading, body in SNIPPETS.items() if OTHER_PROGRAMS.search(body)}
    assert others == {"gevent"}


def test_gevent(server):
    expected = re.search(r"# (\d+ paid, \d+ left)", SNIPPETS["gevent"])[1]
    for _ in range(2):
        assert run_python(SNIPPETS["gevent"], REDIS_CONN=server.url) == f"{expected}\n"


@pytest.mark.timing
def test_pytest(tmp_path):
    code = "".join(body for _, body in blocks(TESTING, "python") if "def test_" in body)
    (tmp_path / "test_page.py").write_text(code, encoding="utf-8")
    run_pytest(cwd=tmp_path).assert_outcomes(
        passed=len(re.findall("^(?:async )?def test_", code, re.MULTILINE))
    )


def test_passwords_that_change(server, monkeypatch):
    connect = redislock.Client
    monkeypatch.setattr(redislock, "Client", lambda _url, **options: connect(server.url, **options))
    raw = redis.Redis.from_url(server.url)
    raw.acl_setuser("app", enabled=True, passwords=["+token"], keys="*", categories=["+@all"])
    names = {"read_token": lambda: "token"}
    exec(SNIPPETS["Passwords that change"], names)
    with names["client"] as client:
        assert client.balance("nobody") is None
    raw.acl_deluser("app")
    raw.close()


def test_shell_commands_work_twice(server):
    session = COMMANDS["Accounts and stock"]
    for order in ("order-1", "order-2"):
        for arguments in re.findall(r"^redislock (.*)$", session.replace("$order", order), re.MULTILINE):
            invoke(*shlex.split(arguments, comments=True), REDISLOCK_URL=server.url, code=OK)
        output = invoke("balance", "erin", "--json", REDISLOCK_URL=server.url).stdout
        assert json.loads(output)["balance"] == 100 + 20  # the withdrawal is refunded


@pytest.mark.ci
@pytest.mark.parametrize("line", RACES, ids=lambda line: " ".join(line.split()[1:4]))
def test_scenarios_show_a_race(line):
    """`naive` loses nothing if its callers happen not to overlap."""
    command, _, result = line.partition("# ")
    words = re.split(r"\.\.\.|user \d has \d+ too little,|\d+", result)
    expected = re.compile(".*".join(map(re.escape, map(str.strip, words))))
    runs = (invoke(*command.split()[1:], code=None).output for _ in range(5 if "naive" in command else 1))
    assert any(expected.search(" ".join(each.split())) for each in runs)


# --- the other pages ------------------------------------------------------------------------------


def names_in_table(heading):
    section = GUARANTEES.split(f"\n## {heading}\n")[1].split("\n## ")[0]
    cells = [line.split("|")[1] for line in section.splitlines() if line.startswith("|")]
    return {name for cell in cells for name in re.findall(r"`(\w+)`", cell)}


def test_every_status_is_explained():
    assert names_in_table("Statuses") == {str(status) for status in redislock.Status}


def test_every_exception_is_explained():
    library_errors = {
        name
        for name in redislock.__all__
        if isinstance(error_type := getattr(redislock, name), type)
        and issubclass(error_type, redislock.Error)
    }
    builtin = {"ValueError", "TypeError", "OverflowError"}
    documented = names_in_table("Exceptions")
    assert documented == library_errors - {"Error"} | builtin


def add_documented_user(server, name, *more_commands):
    rule = " ".join([*documented_rule(name), *more_commands])
    with redis.Redis.from_url(server.url) as admin:
        admin.execute_command("ACL", "SETUSER", name, *rule.split())


def test_documented_acl_suffices_for_accounts(server):
    add_documented_user(server, "shop")
    with Client(
        server.url, username="shop", password="secret", client_name="shop", history_limit=1
    ) as client:
        client.init("alice", 100)
        for strategy in ("lua", "lock", "watch"):
            assert client.withdraw("alice", 3, strategy=strategy)
            assert client.withdraw("alice", 3, strategy=strategy, idempotency_key=strategy)
            assert client.withdraw("alice", 3, strategy=strategy, idempotency_key=strategy).replayed
        assert client.withdraw_naive("alice", 3)
        assert client.deposit("alice", 3, idempotency_key="paid in")
        assert client.outcome("alice", "lua").balance == 94
        assert len(client.history("alice")) == 1
        quota = client.quota("mails", 5)
        assert client.reserve({quota: 1, ("alice", "bob"): 1}, "r").confirm()
        assert client.move({quota: -1}, idempotency_key="m")
        assert client.refund(quota, "r", idempotency_key="undo")
        assert quota.acquire(4)
        quota.reset()
        assert client.balance("alice") == 82
        health = client.health()
        assert health.reachable
        assert "INFO" not in health.details.get("not_checked", "")
        assert client.delete("alice")


def test_documented_acl_suffices_for_sentinels(sentinel):
    for each in sentinel.sentinels:
        add_documented_user(each, "watcher")
    options = {"sentinel_username": "watcher", "sentinel_password": "secret", "client_name": "shop"}
    with Client(sentinel.url, **options) as client:
        assert client.init("alice", 100)


def test_documented_acl_suffices_for_load_and_explain(server, monkeypatch):
    add_documented_user(server, "shop")
    monkeypatch.delenv("REDISLOCK_PREFIX", raising=False)
    url = server.url.replace("://", "://shop:secret@")
    with redis.Redis.from_url(server.url, decode_responses=True) as redis_client:
        for strategy in load.STRATEGIES:
            report = load.run(url, strategy=strategy, users=4, count=50, warmup=0)
            assert report.statuses["ok"]
            assert redis_race.run(url, strategy=strategy).withdrawn == 2
        assert redis_client.keys("redislock:load-*") + redis_client.keys("redislock:explain-*") == []


def test_documented_acl_suffices_for_stock_and_expiry(server):
    (more,) = re.findall(r"`Stock.delete` also\s+need\s+`(.+?)`", SERVERS)
    add_documented_user(server, "shop", more)
    with Client(server.url, username="shop", password="secret") as client:
        stock = client.stock("tee")
        assert stock.set(100)
        for strategy in ("lua", "lock", "watch", "naive"):
            assert stock.order(1, strategy, strategy=strategy, user="bob")
        assert stock.reserve(1, "confirmed", user="bob", limit=50).confirm()
        assert client.refund(stock, "confirmed", idempotency_key="undo")
        assert stock.add(5, "delivery")
        assert stock.reserve(1, "open")
        for at in (datetime.now(UTC) + timedelta(days=1), None):
            assert client.expire(stock, at)
            assert (client.expires_at(stock) is None) == (at is None)
        assert stock.delete()
        assert list(client.accounts()) == []


@pytest.mark.ci
def test_documented_acl_suffices_for_the_change_stream(tmp_path, monkeypatch):
    commands = " ".join(["ACL SETUSER shop", *documented_rule("shop"), *rights_for_change_stream()])
    (health_commands,) = re.findall(r"relay\s+only\s+if\s+you\s+add\s+`([^`]+)`", CHANGES)
    database = f"sqlite:///{tmp_path}/bank.db"
    with TemporaryServer(port=0) as server, redis.Redis(port=server.port) as redis_client:
        redis_client.execute_command(*commands.split())
        redis_client.execute_command(
            "ACL SETUSER relay", *documented_rule("relay", "production.md"), ">secret"
        )
        redis_client.execute_command(*f"{commands} {health_commands}".replace("shop", "monitor").split())

        def invoke_as(user, *arguments):
            url = server.url.replace("://", f"://{user}:secret@")
            result = invoke(*arguments, "--timeout", "10", REDISLOCK_URL=url, code=OK)
            return result.output

        assert "unknown" not in invoke_as("monitor", "health")
        monkeypatch.setenv("REDISLOCK_URL", server.url.replace("://", "://shop:secret@"))
        with Client(change_stream=True) as client:
            client.init("ann", 100)
            client.reserve("ann", 5, "open")
            assert client.withdraw("ann", 1, idempotency_key="key")
        redis_client.hset("redislock:changes:status", "ended relay", '{"at": 0}')
        assert json.loads(invoke_as("monitor", "health", "--json"))["relay"]["behind"] == 2
        assert "total: 2 moved" in invoke_as("relay", "relay", "--once", "--database", database)
        assert redis_client.xlen("redislock:changes") == 0


@pytest.mark.parametrize("strategy", ["lua", "lock", "watch"])
def test_keys_of_one_account_suffice_for_withdrawals(start_server, strategy):
    rule = " ".join(documented_rule("shop")).replace("~redislock:*", "~redislock:{ann}:*")
    server = start_server(config={"user": f"ann {rule}"})
    with Client(server.url, username="ann", password="secret", prefix="redislock") as client:
        client.init("ann", 100)
        assert client.withdraw("ann", 10, strategy=strategy).balance == 90
        for _ in range(2):
            assert client.withdraw("ann", 10, strategy=strategy, idempotency_key="order").balance == 80
        assert client.reserve("ann", 5, "open")
        assert client.withdraw("ann", 10, strategy=strategy).balance == 65
        assert client.withdraw("ann", 66, strategy=strategy).status == "insufficient"
        with pytest.raises(redislock.PermissionDeniedError):
            client.withdraw("bob", 10, strategy=strategy)


def test_documented_acl_suffices_for_locks(server):
    add_documented_user(server, "worker")
    with Client(server.url, username="worker", password="secret") as client:

        def acquire_in_turn(make_lock):
            def acquire():
                with make_lock() as lock:
                    assert lock.fence
                    lock.extend(30)
                    time.sleep(0.02)  # so that the others have to wait

            with ThreadPoolExecutor(3) as threads:
                list(threads.map(lambda _: acquire(), range(3)))

        acquire_in_turn(lambda: client.lock("stock:lamp"))
        acquire_in_turn(lambda: client.lock("stock:desk", lease=30))
        acquire_in_turn(lambda: client.semaphore("stock:places", 1))
        acquire_in_turn(lambda: client.rw_lock("stock:list").write())
        acquire_in_turn(lambda: client.multi_lock(["stock:chair", "stock:lamp"]))
        with client.semaphore("stock:rooms", 2), client.semaphore("stock:rooms", 2, lease=None):
            pass
        assert client.once("stock:report", ttl=60).run(lambda: "done").value == "done"
        assert client.rate_limit("stock:mails", 1, per=60).acquire().allowed
    url = server.url.replace("://", "://worker:secret@")
    invoke("locks", "--url", url, code=OK)
