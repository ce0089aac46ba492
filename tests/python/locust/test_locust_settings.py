"""Arguments and environment variables of Locust runs: their precedence, and invalid values."""

import re

import pytest
from shared.locust.locust_runs import (
    ONLY_LUA,
    balance_of,
    in_one_and_two_processes,
    needs_locust,
    run_locust,
)
from shared.processes import fork_server

pytestmark = needs_locust


def test_argument_takes_precedence_over_its_environment_variable(server, user):
    arguments = (
        "--host",
        server.url,
        "--user-id",
        user,
        "--withdraw-amount",
        "7",
        "--init-balance",
        "100000",
    )
    variables = {"REDIS_CONN": "redis://127.0.0.1:1", "USER_ID": "nobody", "WITHDRAW_AMOUNT": 1}
    run = run_locust(*ONLY_LUA, *arguments, INIT_BALANCE=1, **variables)
    assert balance_of(server, user) == 100_000 - 7 * run.ok("withdraw_lua") < 100_000
    assert balance_of(server, "nobody") is None


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("INIT_BALANCE", "-1"),
        ("INIT_BALANCE", str(2**53)),
        ("INIT_BALANCE", "a lot"),
        ("WITHDRAW_AMOUNT", "0"),
        ("WITHDRAW_AMOUNT", "2.5"),
        ("WITHDRAW_AMOUNT", str(10**15)),
        ("STRATEGIES", "lua,sql"),
        ("STRATEGIES", "lua,lua"),
        ("AMOUNT_JITTER", "±1"),
        ("MAX_RETRIES", "often"),
        ("MAX_RETRIES", "0" * 20 + "2000000"),
        ("REDIS_CONN", "redis://localhost:port"),
        ("REDIS_CONN", "http://localhost"),
    ],
)
def test_invalid_environment_variable_is_reported(name, value):
    assert name in run_locust(code=2, **{name: value}).message()


def test_redis_url_alone_is_an_error_unless_a_host_is_given(server, user):
    cache = "redis://127.0.0.1:1"
    assert "REDISLOCK_URL" in run_locust(code=2, REDIS_URL=cache).message()
    assert run_locust(*ONLY_LUA, "--host", server.url, REDIS_URL=cache, USER_ID=user).ok("withdraw_lua")


@pytest.mark.parametrize(
    ("command", "expected"),
    [
        ("locustfile.py --host http://localhost:8089", "--host: .*locust/service.py"),
        ("locustfile.py --host redis://:s3same@localhost:port", "--host: "),
        ("locustfile.py --host memory://", "--host: .*memory://name"),
        ("flash_sale.py --host memory://?timeout=1", "--host: .*memory://name"),
        ("bank.py --strategy sql", "--strategy .* lua, lock, watch or naive, not 'sql'"),
        ("bank.py --plan /nowhere", "--plan .*/nowhere: No such file"),
        ("flash_sale.py --strategy lock --per-user-limit 1", "--per-user-limit .* strategy lua"),
        ("flash_sale.py --orders 0", "--orders .* integer from 1"),
        ("service.py --host redis://localhost", "--host .* like http://localhost:8000"),
        ("service.py --host http://x --refused-codes no", "--refused-codes .* status codes like"),
        ("service.py --host http://x --send-as xml", r"--send-as \(SEND_AS\) .* json or query, not 'xml'"),
        ("service.py --host http://x --withdraw-amount 0", "--withdraw-amount .* an integer"),
    ],
)
def test_invalid_argument_is_reported(command, expected):
    file, *arguments = command.split()
    run = run_locust(*arguments, file=file, code=2)
    assert re.match(f"redislock: {expected}", run.message())
    assert "s3same" not in run.log


@pytest.mark.parametrize(
    ("body", "expected"),
    [
        ('accounts = lambda *_: {"a": -(2**53)}', "Wrong.accounts: the balance of a"),
        ('accounts = lambda *_: {"a": "5"}', "not '5'"),
        ('accounts = lambda *_: {"": 5}', "user must not be empty"),
        ('accounts = lambda *_: ["a"]', "Wrong.accounts must return a mapping"),
        ('failure_statuses = {"konflict"}', "Wrong.failure_statuses: .*konflict; known are ok,"),
    ],
)
def test_invalid_user_class_is_reported_before_anything_starts(body, expected):
    source = f"""
        from redislock.locust import RedisLockUser

        class Wrong(RedisLockUser):
            tasks = [print]
            {body}
    """
    assert re.search(expected, run_locust(file=None, source=source, code=2).message())


def test_locustfile_can_have_its_own_option_strategies(server):
    source = """
        from locust import events
        from redislock.locust import RedisLockUser

        events.init_command_line_parser.add_listener(lambda parser: parser.add_argument("--strategies"))

        class Reader(RedisLockUser):
            tasks = [lambda user: user.client.health()]
    """
    assert run_locust("--strategies", "mine", "--host", server.url, file=None, source=source).ok("health")


def test_server_in_memory_needs_a_name():
    assert "memory://name" in run_locust(code=2, REDISLOCK_URL="memory://").message()
    assert "consistency check: passed" in run_locust(*ONLY_LUA, REDISLOCK_URL="memory://name").log


OWN_SETTING = """
from redislock.locust import RedisLockUser

class Base(RedisLockUser):
    abstract = True

    def __init__(self, environment):
        {before}
        super().__init__(environment)

    def on_start(self):
        {later}

class Buyer(Base):
    tasks = [lambda self: self.client.init({user!r}, 5)]
    accounts = classmethod(lambda *_: {accounts})
"""


@pytest.mark.parametrize(
    ("before", "later", "name"),
    [
        ("self.host = 'redis://:s3same@other'", "pass", "host"),
        ("self.client_options = {'prefix': 'other'}", "pass", "client_options"),
        ("pass", "url = 'redis://other'; self.host = url", "host"),
        ("self.host += '/1'", "pass", "host"),
    ],
)
def test_setting_of_an_instance_is_refused_before_any_write(server, user, before, later, name):
    source = OWN_SETTING.format(before=before, later=later, user=user, accounts={user: 5})
    run = run_locust(file=None, source=source, code=2, REDISLOCK_URL=server.url)
    assert re.search(f"Buyer .*self.{name}.* class attribute", run.message())
    assert "s3same" not in run.log
    assert balance_of(server, user) is None


@in_one_and_two_processes
def test_host_that_is_set_indirectly_stops_the_run(server, user, processes, tmp_path):
    before = "setattr(self, 'host', 'redis://other')"
    source = OWN_SETTING.format(before=before, later="pass", user=user, accounts={})
    (tmp_path / "buyer.py").write_text(source, encoding="utf-8")
    command = ["-m", "locust", "-f", str(tmp_path / "buyer.py"), "--headless", *processes]
    # Not `run_locust`: Locust prints a traceback for StopTest.
    done = fork_server.run(fork_server.LOCUST, command, REDISLOCK_URL=server.url)
    assert done.returncode == 1
    assert "consistency check: not possible: Buyer sets self.host" in done.stderr
    assert balance_of(server, user) is None


def test_host_of_another_object_may_be_set(server, user):
    later = "self.shop = shop = Exception(); self.shop.host = shop.host = self.host"
    source = OWN_SETTING.format(before="pass", later=later, user=user, accounts={})
    assert run_locust(file=None, source=source, REDISLOCK_URL=server.url).ok("init")
