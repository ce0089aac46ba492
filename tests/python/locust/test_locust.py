"""`RedisLockUser` and the locustfile, in runs of the command `locust`."""

import re
import shlex

import pytest
from shared.locust.locust_runs import (
    LOCUSTFILES,
    ONLY_LUA,
    after_first_withdrawals,
    balance_of,
    in_one_and_two_processes,
    needs_locust,
    run_locust,
)

import redislock

pytestmark = needs_locust

STRATEGIES = ("withdraw_lua", "withdraw_lock", "withdraw_watch")
START = 10_000_000


def run_user(task, *arguments, accounts=None, **options):
    """Run a user class with one task."""
    source = f"""
        from locust import task
        from redislock.locust import RedisLockUser

        class Buyer(RedisLockUser):
            accounts = classmethod(lambda cls, environment: {accounts or {}})

            @task
            def work(self):
                {task}
    """
    return run_locust(*arguments, file=None, source=source, **options)


# --- the locustfile --------------------------------------------------------------------------


@pytest.mark.parametrize("processes", [(), ("--processes", "2")], ids=["one process", "two"])
def test_run_ends_with_0_and_every_call_finishes(server, user, tmp_path, processes):
    report = tmp_path / "report.html"
    variables = {"REDIS_CONN": server.url, "USER_ID": user, "INIT_BALANCE": START}
    run = run_locust(*processes, "--html", report, users=32, until={"successful_names": 5}, **variables)
    assert f'"host": "{server.url}/0"' in report.read_text(encoding="utf-8")
    assert set(run.requests) == {*STRATEGIES, "balance", "health"}
    table = run.table()
    assert {name: row["ok"] for name, row in table.items()} == {name: run.ok(name) for name in run.requests}
    for row in table.values():
        assert 0 < row["mean"] <= row["max"]
        assert 0 < row["p99"] <= row["max"]
        assert row["error"] == 0
        assert "insufficient" not in row  # contains only zeros
    assert not any(run.without_time.values())  # conflicts have a duration, too
    assert "StoppedError" not in run.log
    assert "consistency check: passed\n" in run.log
    assert balance_of(server, user) == START - 3 * sum(run.ok(name) for name in STRATEGIES)


# Stops the server just before the users are stopped.
SLOW_END = """
    import os, signal
    import gevent
    from locust import events

    def resume(environment):
        gevent.sleep(0.3)
        while environment.stop_timeout and environment.runner.user_count:
            gevent.sleep(0.01)
        os.kill({pid}, signal.SIGCONT)

    @events.test_stopping.add_listener
    def stop(environment):
        os.kill({pid}, signal.SIGSTOP)
        gevent.sleep(0.05)
        gevent.spawn(resume, environment)
"""


@pytest.mark.parametrize(
    ("arguments", "unknown"),
    [((), ""), (("--stop-timeout", "1"), ", [1-8] unknown")],
    ids=["they finish", "Locust kills the users after a second"],
)
def test_slow_calls_at_the_end_do_not_fail_the_run(start_server, user, arguments, unknown):
    server, users = start_server(port=0), 8
    variables = {"REDIS_CONN": f"{server.url}?timeout=60", "USER_ID": user, "INIT_BALANCE": START}
    run = run_locust(*arguments, source=SLOW_END.format(pid=server.pid), users=users, **variables)
    assert ("StoppedError(" in run.log) == bool(unknown)
    stopped = sum(row.get("stopped", 0) for row in run.table().values())
    assert 1 <= stopped <= users if unknown else stopped == 0
    assert re.search(rf"consistency check: passed{unknown}$", run.log, re.MULTILINE)
    withdrawn = 3 * sum(run.ok(name) for name in STRATEGIES)
    assert START - withdrawn - 3 * users <= balance_of(server, user) <= START - withdrawn


@pytest.mark.ci
@in_one_and_two_processes
def test_each_strategy_has_its_own_account(server, user, processes):
    until = {"successful_names": 5}
    run = run_locust(*processes, users=16, until=until, REDIS_CONN=server.url, KEY_PREFIX=user)
    assert "consistency check: passed\n" in run.log
    for strategy in ("lua", "lock", "watch"):
        balance = balance_of(server, f"load-test-{strategy}", prefix=user)
        assert balance == 10**9 - 3 * run.ok(f"withdraw_{strategy}") < 10**9


@pytest.mark.timing
def test_command_in_the_docstring_reaches_its_users_and_shows_their_rates(server, user):
    text = (LOCUSTFILES / "locustfile.py").read_text(encoding="utf-8")
    arguments = shlex.split(re.search(r"locust -f \S+ ([^`\n]+)", text)[1])
    run = run_locust(*arguments, "-t", "3s", users=None, until=False, REDIS_CONN=server.url, KEY_PREFIX=user)
    assert re.search(r"All users spawned: .*\(64 total users\)", run.log)
    # No strategy slows another down: outside its turn, each user only finishes the call that it has begun.
    ended = {each["name"]: each["num_reqs_per_sec"] for each in run.entries}
    for turn, name in enumerate(STRATEGIES):
        assert run.ok(name) > 0
        assert all(count <= 64 for second, count in ended[name].items() if int(second) % 3 != turn), ended
    assert max(ended["withdraw_lua"].values()) > 64, "too few calls to show the turns"
    for name, row in run.table().items():
        seconds = 1 if name in STRATEGIES else 3
        assert 0.9 * seconds < row["ok"] / row["rate"] < 1.5 * seconds
    assert any(row["mean"] % 1 for row in run.table().values())  # Locust itself rounds to milliseconds


@pytest.mark.timing
def test_reset_stats_resets_the_table_but_not_the_consistency_check(server, user):
    arguments = (*ONLY_LUA, "--reset-stats", "-r", "1")  # the second user starts after one second
    run = run_locust(*arguments, users=2, REDIS_CONN=server.url, USER_ID=user)
    row = run.table()["withdraw_lua"]
    assert 0 < row["ok"] == run.ok("withdraw_lua") < (10**9 - balance_of(server, user)) / 3
    assert row["ok"] / row["rate"] < 0.8  # seconds since the reset
    assert "consistency check: passed\n" in run.log


@pytest.mark.parametrize("variable", ["MAX_RETRIES", "REDISLOCK_MAX_RETRIES"])
def test_conflicts_fail_requests_but_not_the_run(server, user, variable):
    variables = {"REDISLOCK_MAX_RETRIES": 1000, variable: 0}
    run = run_locust(
        "WithdrawingUser", "--strategies", "watch", REDIS_CONN=server.url, USER_ID=user, **variables
    )
    assert set(run.requests) == {"withdraw_watch"}
    assert run.failures["withdraw_watch"] > 0  # requires that greenlets run concurrently
    assert run.ok("withdraw_watch") > 0
    share = run.failures["withdraw_watch"] / run.requests["withdraw_watch"]
    assert run.table()["withdraw_watch"]["gave up"] == pytest.approx(100 * share, abs=0.1)


@pytest.mark.parametrize(
    ("variables", "expected"),
    [
        ({}, "redislock"),
        ({"REDISLOCK_PREFIX": "long"}, "long"),
        ({"REDISLOCK_PREFIX": "long", "KEY_PREFIX": "short"}, "short"),
        ({"REDISLOCK_PREFIX": "long", "KEY_PREFIX": ""}, "long"),
    ],
)
def test_prefix_is_that_of_all_clients_and_printed(own_server, variables, expected):
    run = run_locust(*ONLY_LUA, REDIS_CONN=own_server.url, **variables)
    assert f"server {own_server.url}/0, key prefix {expected}\n" in run.log
    assert balance_of(own_server, "load-test-lua", prefix=expected) == 10**9 - 3 * run.ok("withdraw_lua")


def test_user_class_without_arguments_has_the_same_prefix(server, user):
    run = run_user(f"self.client.init({user!r}, 7)", REDIS_CONN=server.url, REDISLOCK_PREFIX="plain")
    assert "key prefix plain\n" in run.log
    assert balance_of(server, user, prefix="plain") == 7


@in_one_and_two_processes
def test_empty_account_is_reported_and_refusals_have_no_latency(server, user, processes):
    variables = {"REDIS_CONN": server.url, "USER_ID": user, "INIT_BALANCE": 100}
    run = run_locust(*ONLY_LUA, *processes, **variables)
    (row,) = run.table().values()
    assert row["ok"] == 33
    assert row["gave up"] == 0
    assert run.without_time["withdraw_lua"] == row["insufficient"] > 0
    warning = re.search(rf"^warning: .* {user} was too low after \d\d?\.\d s, .*$", run.log, re.MULTILINE)
    assert warning[0].endswith("initial balance of 1,000,000,000")
    assert warning.start() < run.log.index("request  ")  # the table


def test_advised_balance_grows_with_the_withdrawals(server, user):
    variables = {"REDIS_CONN": server.url, "USER_ID": user, "INIT_BALANCE": 3 * 10**9}
    run = run_locust(*ONLY_LUA, WITHDRAW_AMOUNT=10**9, **variables)
    assert "initial balance of 30,000,000,000\n" in run.log


@in_one_and_two_processes
def test_prefix_amount_and_jitter_are_used(server, user, processes):
    variables = {"USER_ID": user, "KEY_PREFIX": "shop", "WITHDRAW_AMOUNT": 2, "AMOUNT_JITTER": 4}
    run = run_locust(*ONLY_LUA, *processes, until={"requests": 300}, REDIS_CONN=server.url, **variables)
    assert "was too low" not in run.log
    assert balance_of(server, user) is None
    with redislock.Client(server.url, prefix="shop") as client:
        withdrawn = {-entry.amount for entry in client.history(user)}
    assert withdrawn == {1, 2, 3, 4, 5, 6}  # 2 ± 4, at least 1


@in_one_and_two_processes
def test_lost_money_fails_the_run(server, user, processes):
    task = f"self.client.withdraw_naive({user!r}, 3)"
    run = run_user(task, *processes, accounts={user: START}, code=1, REDIS_CONN=server.url)
    assert re.search(rf"consistency check: lost [\d,]+: account {user}: balance is", run.log)
    assert not any(run.without_time.values())


def test_accounts_can_have_a_negative_balance(server, user):
    run = run_user(f"self.client.deposit({user!r}, 3)", accounts={user: -(10**12)}, REDIS_CONN=server.url)
    assert "consistency check: passed\n" in run.log
    assert balance_of(server, user) == 3 * run.ok("deposit") - 10**12


def test_without_init_balance_the_balance_is_kept_and_may_be_insufficient(server, user, blocking_client):
    blocking_client.init(user, 2)
    run = run_locust(*ONLY_LUA, code=1, REDIS_CONN=server.url, USER_ID=user)
    assert "no withdrawal succeeded" in run.log
    assert run.ok("withdraw_lua") > 0  # for Locust, a refusal is not an error
    assert balance_of(server, user) == 2  # less than a withdrawal of 3


@in_one_and_two_processes
@pytest.mark.parametrize("as_argument", [True, False])
def test_report_names_the_server_without_its_password(start_server, tmp_path, processes, as_argument):
    server, report = start_server(port=0, config={"requirepass": "s3same"}), tmp_path / "report.html"
    url = server.url.replace("redis://", "redis://:s3same@")
    host = ("--host", url) if as_argument else ()
    run = run_locust(*processes, *host, "--html", report, *ONLY_LUA, REDIS_CONN=None if as_argument else url)
    assert "consistency check: passed\n" in run.log
    text = report.read_text(encoding="utf-8")
    assert f'"host": "redis://:***@127.0.0.1:{server.port}/0"' in text
    assert "s3same" not in run.log + text


@pytest.mark.ci
def test_report_does_not_contain_the_password_of_the_sentinels(sentinel, user, tmp_path):
    report = tmp_path / "report.html"
    url = f"{sentinel.url}?sentinel_username=default&sentinel_password=s3same"  # any password is accepted
    run = run_locust("--host", url, "--html", report, *ONLY_LUA, USER_ID=user)
    text = report.read_text(encoding="utf-8")
    assert f'"host": "{sentinel.url}/0"' in text
    assert "s3same" not in run.log + text


# --- server errors ---------------------------------------------------------------------------


def test_unreachable_server_fails_the_run():
    run = run_locust("--host", "redis://127.0.0.1:1", users=16, until={"names": 5}, code=1)
    assert set(run.failures) == {*STRATEGIES, "balance", "health"}
    assert run.failures == run.requests
    assert "load-test-lua: cannot connect to 127.0.0.1:1" in run.log


@pytest.mark.ci
def test_server_that_dies_fails_the_run(own_server, user):
    killed = after_first_withdrawals(own_server, user, START, own_server.kill)
    variables = {"REDIS_CONN": f"{own_server.url}?timeout=2", "USER_ID": user, "INIT_BALANCE": START}
    run = run_locust(*ONLY_LUA, until={"failures": 1}, code=1, **variables)
    killed.result()
    assert run.ok("withdraw_lua") > 0
    assert not any(run.without_time.values())


def test_missing_account_fails_the_run(server, user):
    task = f"assert self.client.balance({user!r}) is None; "
    task += f"assert self.client.withdraw_lua({user!r}, 1).status == 'missing'"
    run = run_user(task, code=1, REDIS_CONN=server.url)
    assert set(run.requests) == {"balance", "withdraw_lua"}
    assert run.failures == run.requests


@pytest.mark.parametrize("names", [["ann"], ["ann", "bob"]])
def test_account_that_was_reset_fails_the_run(server, user, names):
    variables = {"REDIS_CONN": server.url, "REDISLOCK_PREFIX": user}
    run = run_user("self.client.init('ann', 7)", accounts=dict.fromkeys(names, 100), code=1, **variables)
    assert "consistency check: not possible: ann was reset" in run.log


def test_create_is_no_reset(server, user):
    task = f"self.client.create({user!r}, 7); self.client.withdraw({user!r}, 1)"
    assert "consistency check: passed" in run_user(task, accounts={user: START}, REDIS_CONN=server.url).log


@in_one_and_two_processes
def test_reservations_and_transfers_pass_the_consistency_check(server, user, processes):
    source = f"""
        import random, uuid
        from locust import task
        from redislock.locust import RedisLockUser

        ANN, BOB = "{user}-ann", "{user}-bob"

        class Customer(RedisLockUser):
            client_options = {{"floor": -100}}

            @classmethod
            def accounts(cls, environment):
                return {{ANN: 10_000, BOB: 10_000}}

            @task
            def use(self):
                with self.client.reserve(ANN, 50, uuid.uuid4().hex) as reservation:
                    reservation.confirm(random.randint(1, 90))

            @task
            def change_plans(self):
                with self.client.reserve(BOB, 50, uuid.uuid4().hex):
                    pass

            @task
            def forget(self):
                if self.client.reserve(BOB, 1, uuid.uuid4().hex, hold=random.choice([0.01, 60])):
                    self.client.reservations(BOB)

            @task
            def move(self):
                self.client.move({{ANN: 40, BOB: -40}})
                self.client.transfer(ANN, BOB, 3)
                self.client.change(BOB, lambda account: 60)

            @task
            def reserve_too_much(self):
                with self.client.reserve(ANN, 10**12, uuid.uuid4().hex):
                    raise AssertionError("nothing was reserved")
    """
    until = {"requests": 300, "names": 7}
    run = run_locust(*processes, file=None, source=source, until=until, REDIS_CONN=server.url)
    assert "consistency check: passed\n" in run.log
    assert set(run.requests) == {"reserve", "confirm", "cancel", "reservations", "move", "transfer", "change"}


def test_block_for_a_repeated_id_ends_the_task(server, user):
    source = f"""
        from locust import task
        from redislock.locust import RedisLockUser

        class Customer(RedisLockUser):
            @classmethod
            def accounts(cls, environment):
                return {{{user!r}: 100}}

            @task
            def use(self):
                self.client.reserve({user!r}, 30, "same", hold=600)
                with self.client.reserve({user!r}, 30, "same"):
                    raise AssertionError("the block of a repetition has run")
    """
    run = run_locust(file=None, source=source, REDIS_CONN=server.url)
    assert set(run.requests) == {"reserve"}
    assert balance_of(server, user) == 70


def test_confirm_after_its_block_fails_the_run(server, user):
    source = f"""
        import uuid
        from locust import task
        from redislock.locust import RedisLockUser

        class Customer(RedisLockUser):
            @classmethod
            def accounts(cls, environment):
                return {{{user!r}: 100}}

            @task
            def use(self):
                with self.client.reserve({user!r}, 1, uuid.uuid4().hex) as reservation:
                    pass
                reservation.confirm()
    """
    run = run_locust(file=None, source=source, code=1, REDIS_CONN=server.url)
    assert "ReservationError" in run.log
    assert "the block must enclose the work" in run.log
