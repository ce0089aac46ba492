"""The payout, the card payment, and the payments across masters of docs/how-to/payments.md lose no money.

Each random schedule has one payment. Processes die, run at the same time, lose replies, and come late.
"""

import ast
import contextlib
import functools
import sqlite3
from collections import Counter
from types import SimpleNamespace

import pytest
import redis
from shared.examples.recipes import DAY, TOP, section
from shared.examples.schedules import HOUR, Schedule, as_step
from shared.suite.matrix import LONG

from redislock import Client, OutcomeUnknownError, PartlyAppliedError
from redislock._servers.cluster import TemporaryCluster

PAGE = "docs/how-to/payments.md"
SEEDS = range(1_500 if LONG else 300)
MAX_BALANCE = 2**53 - 1
PRICE = 30

pytestmark = pytest.mark.timeout(600 if LONG else 120)


def example(name):
    return (TOP / "examples" / name).read_text(encoding="utf-8")


class Program:
    """The code of a recipe, whose calls to Redis and SQLite are steps of schedules."""

    def __init__(self, code, servers, **names):
        self.names, self._servers = {"__name__": "recipe", **names}, servers
        exec(code, self.names)
        self.client, self.db = self.names["client"], self.names.get("db")
        for call in ("balance", "withdraw", "deposit", "refund", "reserve", "extend", "confirm", "cancel"):
            setattr(self.client, call, as_step(getattr(self.client, call)))
        if self.db:
            self.names["db"] = SimpleNamespace(execute=as_step(self.db.execute))

    def __getattr__(self, name):
        return self.names[name]

    def schedule(self, seed=0, longest_pause=10 * DAY):
        """Delete all data, and return a new schedule."""
        schedule = self.names["time"] = Schedule(seed, self._servers, longest_pause)
        if self.db:
            (table,) = self.db.execute("SELECT name FROM sqlite_master WHERE type = 'table'").fetchone()
            self.db.execute(f"DELETE FROM {table}")
        return schedule

    def row(self, table):
        """Return the status and the age of the only row."""
        assert not self.db.in_transaction, "a crash would undo the last statements"
        row = self.db.execute(f"SELECT status, created FROM {table}").fetchone()
        return (row[0], self.time.time() - row[1]) if row else (None, 0)


@pytest.fixture
def load(monkeypatch):
    """Return a function that loads a program for these servers. Its database is in memory."""
    connect = functools.partial(sqlite3.connect, ":memory:", check_same_thread=False)
    monkeypatch.setattr(sqlite3, "connect", lambda _path, **options: connect(**options))
    with contextlib.ExitStack() as stack:

        def load(code, url, servers, **names):
            monkeypatch.setenv("REDISLOCK_URL", url)
            raw = [stack.enter_context(redis.Redis.from_url(server.url)) for server in servers]
            program = Program(code, raw, **names)
            stack.callback(program.client.close)
            if program.db:
                stack.callback(program.db.close)
            return program

        yield load


class Budget:
    """An account or a stock that others change, too. `change` is only what the payment has done to it."""

    def __init__(self, client, name, balance):
        self._client, self._name, self._usual = client, name, balance
        self._without_payment = 0
        self.set(balance)

    def balance(self):
        return self._client.balance(self._name)

    def change(self):
        return (self.balance() or 0) - self._without_payment

    def set(self, balance):
        self._without_payment += (balance or 0) - (self.balance() or 0)
        if balance is None:
            self._client.delete(self._name)
        else:
            self._client.init(self._name, balance)

    def reset(self):
        self.set(self._usual)

    def empty_or_reset(self):
        self._alternate(0)

    def fill_or_reset(self):
        self._alternate(MAX_BALANCE)

    def delete_or_reset(self):
        self._alternate(None)

    def _alternate(self, balance):
        self.set(self._usual if self.balance() == balance else balance)


class Goods:
    """A stock of one unit, which other customers buy and return."""

    def __init__(self, client, sku):
        self.stock, self._others, self._orders = client.stock(sku), [], 0
        self.stock.set(1)
        self._client = client

    def sold(self):
        """Return how many units the payment has taken, if nothing is reserved."""
        return 1 - self.stock.level() - len(self._others)

    def other_buys_or_returns(self):
        self._orders += 1
        if self._others:
            assert self.stock.add(1, self._others.pop())
        elif self.stock.order(1, f"other-{self._orders}"):
            self._others.append(f"return-{self._orders}")


def check_payment(schedule, status, *, is_late, paid, received):
    """Check the end of a payment, after a job has run without faults. 1 means the whole amount."""
    allowed = {
        None: [(0, 0)],
        "refused": [(0, 0)],
        "done": [(1, 1)],
        "pending": [(0, 0), (1, 0), (1, 1)] if is_late else [],  # left to a person
    }
    assert (paid, received) in allowed[status], f"{status}, but paid {paid} and received {received}"
    assert schedule.answers <= {"pending", status}


def check_partly_applied_withdrawal_is_not_repeated(program, server, pay):
    program.schedule()
    program.client.init("ann", 100)
    with redis.Redis.from_url(server.url) as raw:
        raw.zadd(program.client.keys("ann")["reservations"], {"45 expired": 1})
        raw.execute_command("ACL", "SETUSER", "default", "-incrby", "-zadd")
        with pytest.raises(PartlyAppliedError):
            pay()
        raw.execute_command("ACL", "SETUSER", "default", "+@all")
    assert (pay(), program.client.balance("ann")) == ("broken", 100)


# --- a payout -------------------------------------------------------------------------------------


class Bank:
    """Remembers a key for one day. It stores payments and final refusals, but not "try again later"."""

    def __init__(self, schedule):
        self.paid, self._schedule, self._stored = 0, schedule, {}
        self.is_busy = self.refuses = False

    def send(self, _user, amount, key):
        if self.is_busy:
            raise OutcomeUnknownError("try again later")
        answer, expires_at = self._stored.get(key, (None, 0))
        if expires_at <= self._schedule.time():
            answer = "refused" if self.refuses else "paid"
            self._stored[key] = answer, self._schedule.time() + DAY
            self.paid += amount if answer == "paid" else 0
        return answer

    def change_load(self):
        self.is_busy = not self.is_busy

    def change_decision(self):
        self.refuses = not self.refuses


@pytest.fixture
def payouts(load, own_server):
    code = "\n".join(section(PAGE, "## Payouts", "## Card payments"))
    return load(code, own_server.url, [own_server], client=Client(own_server.url))


def run_payout(program, schedule):
    seller, bank = Budget(program.client, "ann", 100), Bank(schedule)
    program.names["send_to_bank"] = as_step(bank.send)
    bank.refuses = schedule.random.random() < 0.5

    def request():
        return program.pay_out("id", "ann", PRICE)

    def job():
        for (payout_id,) in program.names["db"].execute("SELECT id FROM payouts").fetchall():
            program.finish(payout_id)

    events = [seller.empty_or_reset, seller.fill_or_reset, bank.change_load, bank.change_decision]
    schedule.run([request, job], events)
    seller.reset()
    bank.is_busy = False
    job()
    status, age = program.row("payouts")
    paid, received = -seller.change() / PRICE, bank.paid / PRICE
    check_payment(schedule, status, is_late=age > 12 * HOUR, paid=paid, received=received)
    return status


def test_partly_applied_payout_is_left_to_a_person(payouts, own_server):
    pay = functools.partial(payouts.pay_out, "id", "ann", PRICE)
    check_partly_applied_withdrawal_is_not_repeated(payouts, own_server, pay)


def test_id_of_another_payout_is_refused(payouts):
    payouts.schedule()
    payouts.names["send_to_bank"] = lambda *_: "paid"
    payouts.client.init("ann", 100)
    assert payouts.pay_out("id", "ann", PRICE) == "done"
    for user, amount in (("bob", PRICE), ("ann", PRICE + 1)):
        with pytest.raises(ValueError, match="another payout"):
            payouts.pay_out("id", user, amount)


def test_payout_to_an_account_with_a_number_can_be_repeated(payouts):
    payouts.schedule()
    payouts.names["send_to_bank"] = lambda *_: "paid"
    payouts.client.init(42, 100)
    assert [payouts.pay_out("id", 42, PRICE) for _ in range(2)] == ["done", "done"]
    assert payouts.client.balance(42) == 100 - PRICE


@pytest.mark.ci
def test_payout_is_charged_exactly_if_the_bank_pays(payouts):
    statuses = Counter()
    for seed in SEEDS:
        with payouts.schedule(seed, longest_pause=8 * HOUR).explained() as schedule:
            statuses[run_payout(payouts, schedule)] += 1
    assert statuses.keys() >= {"done", "refused", "pending"}


def test_person_can_refund_a_payout_that_the_job_has_left(payouts):
    schedule = payouts.schedule()
    payouts.client.init("ann", 100)
    assert payouts.pay_out("id", "ann", PRICE) == "pending"  # the page's bank gives no answer
    schedule.pass_time(29 * DAY)
    assert payouts.client.refund("ann", "payout:id", idempotency_key="undo").balance == 100


def test_bank_pays_nothing_for_an_unknown_account(payouts):
    bank = Bank(payouts.schedule())
    payouts.names["send_to_bank"] = bank.send
    assert (payouts.pay_out("id", "nobody", PRICE), bank.paid) == ("pending", 0)


# --- a card payment -------------------------------------------------------------------------------


def run_card_payment(cart, schedule):
    tees, caps = Goods(cart.client, "tee"), Goods(cart.client, "cap")
    items = {"tee": 1, "cap": 1}

    def check_out():
        # The example's docstring forbids a late checkout.
        return cart.check_out("id", items) if schedule.time() < 12 * HOUR else paid()

    def paid():
        return cart.on_payment("id", items, "paid")

    def abandoned():
        return cart.on_payment("id", items, "abandoned")

    schedule.run(
        [check_out, check_out, paid, abandoned], [tees.other_buys_or_returns, caps.other_buys_or_returns]
    )
    last_answer = paid()
    answers = {*schedule.answers, last_answer}
    if "please pay" in answers and schedule.time() < 29 * DAY:
        assert last_answer in ("ordered", "return the money")
    assert "ordered" not in answers or not answers & {"return the money", "cancelled"}
    assert tees.sold() == caps.sold()
    if answers & {"ordered", "return the money"}:
        assert tees.sold() == ("ordered" in answers)
    return last_answer


@pytest.mark.ci
def test_card_payment_gets_either_the_goods_or_the_money_back(load, own_server):
    cart, answers = load(example("cart.py"), own_server.url, [own_server]), Counter()
    for seed in SEEDS:
        with cart.schedule(seed).explained() as schedule:
            answers[run_card_payment(cart, schedule)] += 1
    assert answers.keys() == {"ordered", "return the money", "unknown order"}


def test_page_shows_the_webhook_of_the_example():
    (shown,) = section(PAGE, "## Card payments", "## Transfers and orders across masters")
    functions = {getattr(node, "name", None): node for node in ast.parse(example("cart.py")).body}
    _docstring, *body = functions["on_payment"].body
    assert list(map(ast.dump, ast.parse(shown).body[0].body)) == list(map(ast.dump, body))


# --- a transfer and an order across masters ---------------------------------------------------------

PAYER, PAYEE, SKU = "{a}:ann", "{b}:bob", "{c}:tee"


@pytest.fixture(scope="module")
def own_cluster():
    with TemporaryCluster() as cluster:
        yield cluster


@pytest.fixture
def payments(load, own_cluster):
    return load(example("across_masters.py"), own_cluster.url, own_cluster.nodes)


def test_partly_applied_transfer_is_left_to_a_person(load, own_server):
    program = load(example("across_masters.py"), own_server.url, [own_server])

    def pay():
        program.save(program.Payment("id", "pending", 0, "ann", PRICE, payee="bob"))
        return program.finish("id")

    check_partly_applied_withdrawal_is_not_repeated(program, own_server, pay)


def run_transfer(program, schedule):
    payer, payee = Budget(program.client, PAYER, 100), Budget(program.client, PAYEE, 100)

    def request():
        return program.transfer("id", PAYER, PAYEE, PRICE)

    def fill_or_reset_both():  # then the deposit overflows, and the refund, too
        payer.fill_or_reset()
        payee.fill_or_reset()

    events = [payer.empty_or_reset, payee.delete_or_reset, payee.fill_or_reset, fill_or_reset_both]
    schedule.run([request, program.finish_pending], events)
    payer.reset()
    payee.reset()
    program.finish_pending()
    status, age = program.row("payments")
    paid, received = -payer.change() / PRICE, payee.change() / PRICE
    check_payment(schedule, status, is_late=age > 15 * DAY, paid=paid, received=received)
    return status


def run_order(program, schedule):
    buyer, tees = Budget(program.client, PAYER, 100), Goods(program.client, SKU)

    def request():
        return program.order("id", PAYER, SKU, 1, PRICE)

    def shop_cancels():
        program.client.cancel(tees.stock, "get:id")

    events = [buyer.empty_or_reset, buyer.fill_or_reset, tees.other_buys_or_returns, shop_cancels]
    schedule.run([request, program.finish_pending], events)
    buyer.reset()
    program.finish_pending()
    status, age = program.row("payments")
    schedule.pass_time(HOUR)  # ends the reservation of a process that has saved no row
    paid = -buyer.change() / PRICE
    check_payment(schedule, status, is_late=age > 15 * DAY, paid=paid, received=tees.sold())
    return status


@pytest.mark.ci
@pytest.mark.parametrize("run", [run_transfer, run_order])
def test_payment_across_masters_has_both_steps_or_neither(payments, run):
    statuses = Counter()
    for seed in SEEDS:
        with payments.schedule(seed).explained() as schedule:
            statuses[run(payments, schedule)] += 1
    assert statuses.keys() >= {"done", "refused", "pending"}


@pytest.fixture
def shop(payments):
    """The program. The payer and the payee have 100 each, and there is one tee."""
    payments.schedule()
    payments.client.init(PAYER, 100)
    payments.client.init(PAYEE, 100)
    payments.client.stock(SKU).set(1)
    return payments


@pytest.mark.ci
def test_accounts_and_stock_are_on_different_masters(shop, own_cluster):
    for node in own_cluster.nodes:
        with redis.Redis.from_url(node.url) as raw:
            assert raw.dbsize()


@pytest.mark.ci
def test_transfer_to_oneself_changes_nothing(shop):
    assert (shop.transfer("id", PAYER, PAYER, PRICE), shop.client.balance(PAYER)) == ("done", 100)


@pytest.mark.ci
def test_id_of_another_payment_is_refused(shop):
    assert shop.order("id", PAYER, SKU, 1, PRICE) == "done"
    with pytest.raises(ValueError, match="another payment"):
        shop.order("id", PAYEE, SKU, 1, PRICE)
    with pytest.raises(ValueError, match="another payment"):
        shop.transfer("id", PAYER, PAYEE, PRICE)


@pytest.mark.ci
def test_transfer_to_an_account_with_a_number_can_be_repeated(shop):
    shop.client.init(42, 0)
    assert [shop.transfer("id", PAYER, 42, PRICE) for _ in range(2)] == ["done", "done"]
    assert shop.transfer("other", PAYER, 42, 1.0) == "done"
    assert shop.client.balance(42) == PRICE + 1


@pytest.mark.ci
def test_unknown_accounts_are_refused(shop):
    assert shop.transfer("1", PAYER, "nobody", PRICE) == "refused"
    assert shop.transfer("2", "nobody", PAYEE, PRICE) == "refused"
    assert shop.order("3", "nobody", SKU, 1, PRICE) == "refused"
    assert (shop.client.balance(PAYER), shop.client.stock(SKU).level()) == (100, 1)


@pytest.mark.ci
def test_payee_gets_nothing_from_a_deleted_account(shop):
    shop.save(shop.Payment("id", "pending", 0, PAYER, PRICE, payee=PAYEE))
    shop.client.delete(PAYER)
    assert (shop.finish("id"), shop.client.balance(PAYEE)) == ("pending", 100)


@pytest.mark.ci
def test_buyer_who_cannot_pay_blocks_no_goods(shop):
    assert (shop.order("id", PAYER, SKU, 1, 101), shop.client.stock(SKU).level()) == ("refused", 1)
    shop.time.pass_time(31 * DAY)
    assert (shop.order("id", PAYER, SKU, 1, 101), shop.client.stock(SKU).level()) == ("refused", 1)


@pytest.mark.ci
def test_job_reports_rows_that_it_cannot_finish_and_continues(shop, caplog):
    shop.client.withdraw(PAYER, 1, idempotency_key="pay:broken")
    for payment_id, created in (("broken", 0), ("old", -16 * DAY), ("usual", 0)):
        shop.save(shop.Payment(payment_id, "pending", created, PAYER, PRICE, payee=PAYEE))
    shop.finish_pending()
    assert [record.args for record in caplog.records] == [("broken",), ("old",)]
    assert (shop.client.balance(PAYER), shop.client.balance(PAYEE)) == (69, 130)
