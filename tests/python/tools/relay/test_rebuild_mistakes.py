"""An operator learns of each mistake in a rebuild, and a repetition with right arguments repairs it."""

import asyncio
import random
import re
import shlex
import signal
import threading
from datetime import timedelta, timezone

import pytest
from shared.examples import changes_guide as guide
from shared.processes.command_line import FAULT, INTERRUPTED, OK, REFUSED, error_message, invoke
from shared.relay.random_calls import after
from shared.relay.rebuilds import now, run, state
from shared.relay.relay_steps import changes, execute, make_backup, on_postgres, restore
from shared.servers.sql_query import query
from shared.suite.matrix import LONG, choose_seed
from shared.timing.waiting import in_background

import redislock
import redislock.asyncio

HISTORIES = 100 if LONG else 4


class Operator:
    """Runs the guide's commands, with the test's server and database."""

    def __init__(self, url, database):
        self._url, self._database = url, database

    def rebuild(self, before, *arguments, code=OK):
        return self._run(guide.REBUILD, "--before", before, "--write", *arguments, code=code)

    def audit(self, code=OK):
        return self._run(guide.AUDIT, code=code).stdout

    def repeat_as_advised(self, message):
        self.rebuild(re.search(r"--before (\S+Z)", message)[1])

    def _run(self, block, *arguments, code):
        _, *command = shlex.split(block.strip().splitlines()[-1])
        return invoke(*command, "--database", self._database, *arguments, REDISLOCK_URL=self._url, code=code)


@pytest.fixture
def operator(own_server, database, relay, running):
    with running(relay):
        yield Operator(own_server.url, database)


@pytest.fixture
def lose(operator, raw):
    """Lose all data, or restore a backup, when the relay has copied the changes. Return an earlier time."""

    def replace_data(backup=None):
        operator.audit(code=None)  # waits for the relay
        before_loss = now()
        restore(raw, backup or {})
        return before_loss

    return replace_data


@pytest.fixture
def before_init(monkeypatch):
    """Maps accounts to functions. Each is called once, just before the rebuild overwrites its account."""
    actions, init = {}, redislock.asyncio.Client.init

    def init_later(client, budget, *arguments, **options):
        if budget in actions:
            in_background(actions.pop(budget)).result()  # a blocking client must not run in the event loop
        return init(client, budget, *arguments, **options)

    monkeypatch.setattr(redislock.asyncio.Client, "init", init_later)
    return actions


@pytest.fixture
def copy_table(make_relay, database):
    """Copy the table's present rows to another database."""

    def copy(url):
        table = make_relay(database=url).database
        table.check()
        table.insert(query(database, "SELECT * FROM redislock_account_changes"))
        return url

    return copy


def create_all(bank, names, balance):
    for name in names:
        bank.create(name, balance)


def balances(bank, names):
    return [bank.balance(name) for name in names]


# ---- The mistakes


@on_postgres
@pytest.mark.parametrize("restores_backup", [False, True])
def test_time_of_noticing_the_loss(operator, lose, bank, raw, restores_backup):
    bank.create("ann", 500)
    backup = make_backup(raw)
    before_loss = lose()
    bank.create("ann")
    bank.deposit("ann", 20)
    noticed_at = lose(backup) if restores_backup else now()

    operator.rebuild(noticed_at)
    assert bank.balance("ann") == 20
    assert re.search("ann: opened again.*had 500", operator.audit(REFUSED))

    operator.rebuild(before_loss)
    assert bank.balance("ann") == 520
    operator.audit(OK)


@on_postgres
@pytest.mark.parametrize(("payee", "unwritten"), [("ann", 2), ("eve", 0)])
def test_forgotten_worker(operator, lose, before_init, bank, payee, unwritten):
    names = ["ann", "bob", "eve"]
    create_all(bank, names, 100)
    before_loss = lose().astimezone(timezone(timedelta(hours=-5)))
    create_all(bank, names, 0)
    before_init[payee] = lambda: bank.deposit(payee, 500)

    message = error_message(operator.rebuild(before_loss, code=FAULT), FAULT)
    assert "stop the application" in message
    assert bank.balance(payee) == 100
    assert balances(bank, names).count(0) == unwritten

    operator.repeat_as_advised(message)
    assert balances(bank, names) == [600 if name == payee else 100 for name in names]
    operator.audit(OK)


@on_postgres
def test_old_copy_of_the_database(operator, lose, copy_table, bank, database, user):
    names = ["ann", "bob"]
    create_all(bank, names, 100)
    operator.audit()
    execute(database, f'CREATE DATABASE "{user}-copy"')
    old_copy = copy_table(database.replace(user, f"{user}-copy"))
    for name in names:
        bank.deposit(name, 500)
    before_loss = lose()

    message = error_message(operator.rebuild(before_loss, "--database", old_copy, code=FAULT), FAULT)
    assert re.search("account ann.*by hand.*--database", message)
    assert balances(bank, names) == [100, None]

    operator.repeat_as_advised(message)
    assert balances(bank, names) == [600, 600]
    operator.audit(OK)


def test_wrong_expiry_does_not_stay_in_the_table(operator, lose, copy_table, bank, raw, tmp_path):
    """Otherwise a later rebuild would delete the account."""
    bank.init("ann", 100, expires_at=after(3600))
    operator.audit()
    old_copy = copy_table(f"sqlite:///{tmp_path}/copy.db")
    bank.expire("ann", None)
    backup = make_backup(raw)
    before_loss = lose()
    operator.rebuild(before_loss, "--database", old_copy, code=FAULT)
    lose(backup)
    operator.rebuild(before_loss)

    operator.rebuild(lose())
    assert state(bank, ["ann"]) == {"ann": (100, None)}


def test_stopped_relay_is_noticed_although_the_stream_was_empty(history, bank, database, rebuild):
    bank.init("bob", 50)
    before_loss = history("init 500; |; loss")
    result = run(bank.url, database, before_loss, "--write", "--wait", 0.1, code=FAULT)
    assert re.search("account ann.*start a relay", error_message(result, FAULT))
    assert rebuild(before_loss) == {"bob": "init"}


@pytest.mark.parametrize("cause", ["Ctrl-C", "error"])
def test_interrupted_run_that_has_overwritten_a_deposit(operator, lose, before_init, bank, cause):
    def interrupt():
        if cause == "error":
            raise redislock.ConnectionError("the server is gone")
        signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)

    names = [f"user-{number:03}" for number in range(500)]
    create_all(bank, names, 100)
    before_loss = lose()
    before_init[names[1]] = lambda: (bank.create(names[1]), bank.deposit(names[1], 500))
    before_init[names[50]] = interrupt

    code = FAULT if cause == "error" else INTERRUPTED
    message = error_message(operator.rebuild(before_loss, code=code), code)
    assert bank.balance(names[1]) == 100
    assert balances(bank, names).count(None) > len(names) / 2

    operator.repeat_as_advised(message)
    assert balances(bank, names) == [600 if name == names[1] else 100 for name in names]
    operator.audit(OK)


def test_accounts_are_written_concurrently(operator, lose, bank, monkeypatch):
    names = [f"user-{number}" for number in range(9)]
    create_all(bank, names, 100)
    before_loss = lose()
    together, init = asyncio.Barrier(len(names) - 1), redislock.asyncio.Client.init

    async def init_together(client, budget, *arguments, **options):
        if budget != names[0]:
            await asyncio.wait_for(together.wait(), 30)
        return await init(client, budget, *arguments, **options)

    monkeypatch.setattr(redislock.asyncio.Client, "init", init_together)
    operator.rebuild(before_loss)
    assert set(balances(bank, names)) == {100}


# ---- Rows of another rebuild that count


def test_second_loss_with_a_time_between_the_first_loss_and_its_rebuild(history, bank, rebuild):
    before_loss = history("init 500; |; loss; create 0; deposit 20")
    between = now()
    rebuild(before_loss)
    history("deposit 3; |; loss")
    rebuild(between)
    assert bank.balance("ann") == 523


@pytest.mark.parametrize(
    ("steps", "total"),
    [
        ("init 500; |; loss; create 0; deposit 20", 520),
        ("init 500; backup; |; delete; loss; deposit 1", None),
    ],
)
def test_same_time_after_the_old_rows_were_deleted(history, bank, database, rebuild, steps, total):
    before_loss = history(steps)
    rebuild(before_loss)
    guide.delete_old_rows(database, round(now().timestamp() * 1000))
    history("|; flush")
    rebuild(before_loss)
    assert bank.balance("ann") == total


@pytest.mark.parametrize("memo", ["rebuild", "redislock:rebuild:", "redislock:rebuild:9999999999999 again"])
def test_other_memo_is_no_rebuild(history, bank, rebuild, memo):
    before_loss = history("init 500; |")
    bank.init("ann", 70, memo=memo)
    bank.deposit("ann", 5, memo=f"redislock:rebuild:{10**13}")
    history("|; loss")
    rebuild(before_loss)
    assert bank.balance("ann") == 75


# ---- Random mistakes


class Application:
    """Makes random calls, and knows the totals that the accounts would have without any loss."""

    NAMES = ("ann", "bob", "eve", "joe")

    def __init__(self, bank, choose):
        self._bank, self._choose = bank, choose
        self.totals = {}

    def work(self):
        calls = [self.create, self.deposit, self._withdraw, self._reserve, self._init, self._delete]
        for call in self._choose.choices(calls, [6, 8, 4, 1, 0.5, 1], k=10):
            call(self._choose.choice(self.NAMES), self._choose.randrange(1, 10**9))

    def create(self, name, amount):
        if self._bank.create(name, amount).created:
            self.totals.setdefault(name, amount)

    def deposit(self, name, amount):
        if self._bank.deposit(name, amount) and name in self.totals:
            self.totals[name] += amount

    def _withdraw(self, name, amount):
        if self._bank.withdraw(name, amount) and name in self.totals:
            self.totals[name] -= amount

    def _reserve(self, name, amount):
        self._bank.reserve(name, 1, amount, hold=600)

    def _init(self, name, amount):
        assert self._bank.init(name, amount)
        self.totals[name] = amount

    def _delete(self, name, _):
        if self._bank.delete(name):
            self.totals.pop(name, None)

    def totals_in_redis(self):
        found = {name: guide.total_on_redis(self._bank, name) for name in self.NAMES}
        return {name: total for name, total in found.items() if total is not None}


@pytest.mark.ci
@pytest.mark.timeout(900)
@pytest.mark.parametrize("second_time", ["first", "between", "new"])
def test_random_wrong_runs_and_a_second_loss(
    operator, lose, before_init, copy_table, bank, raw, database, tmp_path, second_time
):
    def work_and_lose():
        application.work()
        backup = make_backup(raw) if choose.random() < 0.5 else {}
        application.work()
        before_loss = lose(backup)
        application.work()
        return before_loss

    def run_wrongly(mistake):
        before, arguments = choose.choice([first, *too_late]), []
        if mistake == "old copy":
            before, arguments = first, ["--database", old_copy]
        elif mistake == "skip":
            rows = changes(database, "entry_id, digest, action, at")
            late = [row for row in rows if row[2] == "deposit" and row[3] > before.timestamp() * 1000]
            arguments = [f"--skip={entry_id}:{digest[:12]}" for entry_id, digest, *_ in late[-1:]]
        elif mistake == "worker":
            payee = choose.choice(application.NAMES)
            before_init[payee] = lambda: application.deposit(payee, choose.randrange(1, 10**9))
        result = operator.rebuild(before, *arguments, code=None)
        assert result.exit_code in (OK, FAULT), result.output
        before_init.clear()

    def run_rightly(before):
        operator.rebuild(before)
        assert application.totals_in_redis() == application.totals, f"history {number}"
        operator.audit(OK)

    seed = choose_seed()
    for number in range(HISTORIES):
        raw.flushall()
        execute(database, "DELETE FROM redislock_account_changes")
        choose = random.Random(f"{seed} {second_time} {number}")
        application = Application(bank, choose)
        application.create("ann", 1)
        application.work()
        operator.audit()
        old_copy = copy_table(f"sqlite:///{tmp_path}/copy-{number}.db")
        first, too_late = work_and_lose(), [now()]
        for mistake in choose.choices(["time", "old copy", "skip", "worker"], k=choose.randint(1, 3)):
            run_wrongly(mistake)
            if choose.random() < 0.5:
                application.work()
            too_late.append(now())
        run_rightly(first)
        new = work_and_lose()
        run_rightly({"first": first, "between": choose.choice(too_late), "new": new}[second_time])
