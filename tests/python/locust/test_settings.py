"""Arguments and environment variables of Locust runs: their precedence, and invalid values."""

import re

import pytest
from shared.locust.locust_runs import (
    ONLY_LUA,
    balance_of,
    buyer,
    in_one_and_two_processes,
    needs_locust,
    run_locust,
)

pytestmark = [pytest.mark.gate, needs_locust]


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
        ("MAX_CONTENDERS", "0"),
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
        ("locustfile.py --host redis://localhost:port", "--host: "),
        ("locustfile.py --host memory://", "--host: .*memory://name"),
        ("bank.py --host memory://?timeout=1", "--host: .*memory://name"),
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


@pytest.mark.parametrize(
    ("body", "code", "expected"),
    [
        ('accounts = lambda *_: {"a": -(2**53)}', 1, "Wrong.accounts: the balance of a"),
        ('accounts = lambda *_: {"a": "5"}', 1, "not '5'"),
        ('accounts = lambda *_: {"": 5}', 1, "user must not be empty"),
        ('accounts = lambda *_: ["a"]', 1, "Wrong.accounts must return a mapping"),
        ('accounts = {"a": 5}', 2, r"Wrong.accounts .*@classmethod.*def accounts\(cls, environment\)"),
        ("def accounts(self, environment): return {}", 2, "Wrong.accounts .*@classmethod"),
        ('failure_statuses = {"konflict"}', 2, "Wrong.failure_statuses: .*konflict; known are ok,"),
    ],
)
def test_invalid_user_class_is_reported_before_anything_starts(body, code, expected):
    source = f"""
        from redislock.locust import RedisLockUser

        class Wrong(RedisLockUser):
            tasks = [print]
            {body}
    """
    run = run_locust(file=None, source=source, code=code)
    assert "Wrong object" not in run.output  # which the task would print
    if code == 1:
        assert run.check == "not possible: Wrong.accounts has failed; see the log"
    assert re.search(expected, run.log if code == 1 else run.message())


def test_locustfile_can_have_its_own_option_strategies(server):
    source = """
        from locust import events
        from redislock.locust import RedisLockUser

        events.init_command_line_parser.add_listener(lambda parser: parser.add_argument("--strategies"))

        class Reader(RedisLockUser):
            tasks = [lambda user: user.client.health()]
    """
    assert run_locust("--strategies", "mine", "--host", server.url, file=None, source=source).ok("health")


def test_stop_timeout_has_a_default_and_the_web_ui_lacks_the_id_of_the_run(run_with_buyer):
    timeouts, in_web_ui = run_with_buyer("""
from locust.argument_parser import get_parser

parser = get_parser()
timeouts = [parser.parse_args(each).stop_timeout for each in ([], ["--stop-timeout", "0"])]
assert hasattr(parser.parse_args([]), "redislock_run")
print(json.dumps([timeouts, list(parser.args_included_in_web_ui)]))
""")
    assert timeouts == [6, 0]
    assert "redislock_run" not in in_web_ui


def test_server_in_memory_needs_a_name():
    assert "memory://name" in run_locust(code=2, REDISLOCK_URL="memory://").message()
    assert "consistency check: passed" in run_locust(*ONLY_LUA, REDISLOCK_URL="memory://name").log


@pytest.mark.parametrize(
    ("file", "host"),
    [
        ("locustfile.py", "redis://:s3same@localhost"),
        ("locustfile.py", "redis://s3same@localhost"),
        ("locustfile.py", "redis://:s3same/1@localhost:port"),
        ("locustfile.py", "unix:///tmp/redis.sock?password=s3same"),
        ("locustfile.py", "redis+sentinel://localhost/main?sentinel_password=s3same"),
        ("service.py", "https://ann:s3same@localhost"),
    ],
)
def test_password_in_the_host_is_refused(tmp_path, file, host):
    run = run_locust("--host", host, "--html", tmp_path / "report.html", file=file, code=2)
    assert re.search("REDISLOCK_URL.*default_headers", run.message())
    assert "s3same" not in run.output + run.log
    assert not (tmp_path / "report.html").exists()


def test_password_in_the_host_of_a_class_is_refused_even_if_it_is_not_selected():
    source = buyer("pass", more="class Other(Buyer): host = 'redis://:s3same@localhost'")
    run = run_locust("Buyer", file=None, source=source, code=2)
    assert "REDISLOCK_URL" in run.message()
    assert "s3same" not in run.log


@in_one_and_two_processes
def test_password_in_the_variable_is_used_but_not_shown(start_server, tmp_path, processes):
    server, report = start_server(port=0, config={"requirepass": "s3same"}), tmp_path / "report.html"
    url = server.url.replace("redis://", "redis://:s3same@")
    run = run_locust(*processes, "--html", report, "--loglevel", "DEBUG", *ONLY_LUA, REDISLOCK_URL=url)
    assert run.check == "passed"
    assert "s3same" not in run.output + run.log + report.read_text(encoding="utf-8")


@pytest.mark.parametrize(
    "setting",
    ["client_options = dict(prefix='other')", "host = 'redis://127.0.0.1:1'"],
    ids=["prefix", "host"],
)
def test_checked_classes_must_have_the_same_server_and_prefix(run_task, server, user, setting):
    more = f"class Other(RedisLockUser): tasks = Buyer.tasks; {setting}"
    run = run_task("self.client.init('bob', 5)", more=more, until=False, code=1)
    assert re.match("not possible: Buyer uses .*, but Other uses .*same host and prefix", run.check)
    assert not run.requests
    assert balance_of(server, "ann", prefix=user) is None


def test_classes_without_accounts_may_differ(run_task, server, user):
    more = f"class Other(Buyer): client_options = dict(prefix='{user}-other')"
    run_task("self.client.init('bob', 5)", accounts={}, more=more)
    assert [balance_of(server, "bob", prefix=each) for each in (user, f"{user}-other")] == [5, 5]


OWN_SETTING = """
class Own(Buyer):
    def __init__(self, environment):
        {before}
        super().__init__(environment)
        {after}

    def on_stop(self):
        self.make_client().init("bob", 5)
"""


@in_one_and_two_processes
@pytest.mark.parametrize(
    ("before", "after", "name"),
    [
        ("self.host = 'redis://:s3same@other'", "pass", "host"),
        ("pass", "self.client_options = dict(prefix='other')", "client_options"),
    ],
)
def test_setting_of_an_instance_is_refused(run_task, server, user, processes, before, after, name):
    more = OWN_SETTING.format(before=before, after=after)
    task = "self.client.init('bob', 5)"
    run = run_task(task, "Own", *processes, accounts={}, more=more, until=False, code=1)
    assert run.check == f"not possible: Own sets self.{name}; make it a class attribute"
    assert "s3same" not in run.log
    assert balance_of(server, "bob", prefix=user) is None
