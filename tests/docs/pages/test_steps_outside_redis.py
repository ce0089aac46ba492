"""The payout, the card refund and the payments across masters of docs/how-to/payments.md lose no money.

Each random schedule has one payment. Processes die, run at the same time, lose replies, and come late.
"""

import contextlib
import re
import sqlite3
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
from shared.examples.goods import Goods
from shared.examples.recipes import DAY, TOP, section
from shared.examples.schedules import HOUR, Schedule, as_step
from shared.suite.matrix import LONG

from redislock import Client, OutcomeUnknownError, PartlyAppliedError
from redislock._tools.servers.cluster import TemporaryCluster

PAGE = "docs/how-to/payments.md"
SEEDS = range(1_500 if LONG else 300)
MAX_BALANCE = 2**53 - 1
PRICE = 30
INVALID_IDS_AND_AMOUNTS = [
    *(("id", amount) for amount in (19.99 * 100, 1.0, "30", True, None, 0, -1, 10**15)),
    *((payment_id, PRICE) for payment_id in (None, "", "x" * 1_024)),
]

pytestmark = pytest.mark.timeout(600 if LONG else 120)


def example(name):
    return (TOP / "examples" / name).read_text(encoding="utf-8")


class Program:
    """The code of a recipe, whose calls to Redis and SQLite are steps of schedules."""

    def __init__(self, code, servers, **names):
        self.names, self._servers = {"__name__": "recipe", **names}, servers
        exec(code, self.names)
        self.client = self.names["client"]
        for call in ("balance", "withdraw", "deposit", "refund", "reserve", "extend", "confirm", "cancel"):
            setattr(self.client, call, as_step(getattr(self.client, call)))
        if "execute" in self.names:
            self.names["execute"] = as_step(self.execute)

    def __getattr__(self, name):
        return self.names[name]

    def schedule(self, seed=0, longest_pause=10 * DAY):
        """Delete all data, and return a new schedule."""
        schedule = self.names["time"] = Schedule(seed, self._servers, longest_pause)
        if "execute" in self.names:
            for (table,) in self.execute("SELECT name FROM sqlite_master WHERE type = 'table'"):
                self.execute(f"DELETE FROM {table}")
        return schedule

    def row(self, table):
        """Return the status and the age of the only row."""
        for status, created in self.execute(f"SELECT status, created FROM {table}"):
            return status, self.time.time() - created
        return None, 0


@pytest.fixture
def load(monkeypatch, tmp_path):
    """Return a function that loads a program for these servers. Its database is a temporary file."""
    connect = sqlite3.connect

    def connect_without_fsync(name, **options):
        db = connect(tmp_path / name, **options)
        db.execute("PRAGMA synchronous = OFF")
        return db

    monkeypatch.setattr(sqlite3, "connect", connect_without_fsync)
    with contextlib.ExitStack() as stack:

        def load(code, url, servers, **names):
            monkeypatch.setenv("REDISLOCK_URL", url)
            raw = [stack.enter_context(redis.Redis.from_url(server.url)) for server in servers]
            program = Program(code, raw, **names)
            stack.callback(program.client.close)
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


def check_payment(schedule, status, *, is_late, paid, received):
    """Check the end of a payment, after a job has run without faults. 1 means the whole amount."""
    allowed = {
        None: [(0, 0)],
        "refused": [(0, 0)],
        "failed": [(0, 0)],
        "done": [(1, 1)],
        "pending": [(0, 0), (1, 0), (1, 1)] if is_late else [],  # left to a person
    }
    assert (paid, received) in allowed[status], f"{status}, but paid {paid} and received {received}"
    earlier_statuses = {"pending", "done"} if status == "failed" else {"pending"}
    assert schedule.answers <= {*earlier_statuses, status}


def in_threads(pay):
    """Send each of eight payments twice, and return their statuses."""
    with ThreadPoolExecutor(4) as threads:
        return set(threads.map(pay, [f"id-{number // 2}" for number in range(16)]))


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
        self.is_busy = self.refuses = self.has_failed = False

    def send(self, _user, amount, key):
        if self.is_busy:
            raise OutcomeUnknownError("try again later")
        answer, expires_at = self._stored.get(key, (None, 0))
        if expires_at <= self._schedule.time():
            answer = "refused" if self.refuses else "paid"
            self._stored[key] = answer, self._schedule.time() + DAY
            self.paid += amount if answer == "paid" else 0
        return answer

    def fail_if_accepted(self):
        """The money comes back. A repetition with the key still gets the stored answer, "paid"."""
        if self.paid and not self.has_failed:
            self.paid, self.has_failed = self.paid - PRICE, True

    def change_load(self):
        self.is_busy = not self.is_busy

    def change_decision(self):
        self.refuses = not self.refuses


@pytest.fixture
def payouts(load, own_server):
    code = "\n".join(section(PAGE, "## Payouts", "## Card refunds"))
    return load(code, own_server.url, [own_server], client=Client(own_server.url))


def run_payout(program, schedule, *, fails_later):
    seller, bank = Budget(program.client, "ann", 100), Bank(schedule)
    program.names["send_to_bank"] = as_step(bank.send)
    bank.refuses = schedule.random.random() < 0.5

    def request():
        return program.pay_out("id", "ann", PRICE)

    def job():
        for (payout_id,) in program.execute("SELECT id FROM payouts"):
            program.finish(payout_id)

    def report_failure():
        as_step(bank.fail_if_accepted)()
        if bank.has_failed:
            with contextlib.suppress(RuntimeError):  # the bank repeats its report
                program.on_payout_failed("id")

    events = [seller.empty_or_reset, seller.fill_or_reset, bank.change_load, bank.change_decision]
    schedule.run([request, job, report_failure] if fails_later else [request, job], events)
    seller.reset()
    bank.is_busy = False
    job()
    if bank.has_failed:
        report_failure()
    status, age = program.row("payouts")
    paid, received = -seller.change() / PRICE, bank.paid / PRICE
    if bank.has_failed and status in ("pending", "done"):
        assert age >= 30 * DAY, "only a forgotten withdrawal is left to a person"
        assert (paid, received) in [(0, 0), (1, 0)]
        return "forgotten"
    check_payment(schedule, status, is_late=age > 12 * HOUR, paid=paid, received=received)
    return status


@pytest.mark.redis_6
def test_partly_applied_payout_is_left_to_a_person(payouts, own_server):
    def pay():
        payouts.execute("INSERT OR IGNORE INTO payouts VALUES ('id', 'ann', ?, 0, 'pending')", (PRICE,))
        return payouts.finish("id")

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
@pytest.mark.parametrize("fails_later", [False, True])
def test_payout_is_charged_exactly_if_the_bank_pays(payouts, fails_later):
    statuses = Counter()
    for seed in SEEDS:
        with payouts.schedule(seed, longest_pause=8 * HOUR).explained() as schedule:
            statuses[run_payout(payouts, schedule, fails_later=fails_later)] += 1
    assert ("failed" in statuses) == fails_later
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
    assert (payouts.pay_out("id", "nobody", PRICE), bank.paid) == ("refused", 0)
    payouts.execute("UPDATE payouts SET status = 'pending'")  # as if it was deleted after the check
    assert (payouts.finish("id"), bank.paid) == ("pending", 0)


@pytest.fixture
def accepting(payouts):
    """The program, with a bank that accepts all payouts. Ann has 100."""
    payouts.schedule()
    payouts.names["send_to_bank"] = lambda *_: "paid"
    payouts.client.init("ann", 100)
    return payouts


def test_payouts_work_from_several_threads(accepting):
    assert in_threads(lambda payout_id: accepting.pay_out(payout_id, "ann", 10)) == {"done"}
    assert accepting.client.balance("ann") == 20


def test_invalid_payout_leaves_no_row(accepting):
    for payout_id, amount in INVALID_IDS_AND_AMOUNTS:
        with pytest.raises(ValueError, match="must be"):
            accepting.pay_out(payout_id, "ann", amount)
    for user in (None, "", 1.5):
        with pytest.raises((TypeError, ValueError)):
            accepting.pay_out("id", user, PRICE)
    assert accepting.row("payouts") == (None, 0)


@pytest.mark.parametrize(("answer", "status"), [("paid", "done"), (None, "pending")])
def test_payout_that_fails_weeks_later_is_refunded_once(accepting, answer, status):
    accepting.names["send_to_bank"] = lambda *_: answer
    assert accepting.pay_out("id", "ann", PRICE) == status
    for _ in range(2):
        accepting.time.pass_time(29 * DAY)
        accepting.on_payout_failed("id")
        assert (accepting.pay_out("id", "ann", PRICE), accepting.client.balance("ann")) == ("failed", 100)


@pytest.mark.parametrize("answer", ["paid", "refused"])
def test_failure_can_arrive_before_the_answer_of_the_bank(accepting, answer):
    def send(*_):
        accepting.on_payout_failed("id")
        return answer

    accepting.names["send_to_bank"] = send
    assert (accepting.pay_out("id", "ann", PRICE), accepting.client.balance("ann")) == ("failed", 100)


@pytest.mark.parametrize("status", ["missing", "partial"])
def test_failed_payout_that_cannot_be_refunded_is_left_to_a_person(accepting, status):
    accepting.pay_out("id", "ann", PRICE)
    if status == "missing":
        accepting.time.pass_time(31 * DAY)
    else:
        accepting.client.delete("ann")
    for _ in range(2):
        with pytest.raises(RuntimeError, match=status):
            accepting.on_payout_failed("id")
    assert accepting.finish("id") == "done"


def test_job_does_not_end_a_payout_whose_refund_has_not_arrived(payouts):
    payouts.schedule()
    payouts.client.init("ann", 100)
    assert payouts.pay_out("id", "ann", PRICE) == "pending"  # the page's bank gives no answer
    payouts.client.delete("ann")
    payouts.names["send_to_bank"] = lambda *_: pytest.fail("a refunded payout was sent")
    for _ in range(2):
        with pytest.raises(RuntimeError, match="partial"):
            payouts.on_payout_failed("id")
        assert payouts.finish("id") == "pending"


def test_credit_limit_is_not_paid_out(accepting, own_server):
    with Client(own_server.url, floor=-500) as client:
        accepting.names["client"] = client
        assert (accepting.pay_out("id", "ann", 101), client.balance("ann")) == ("refused", 100)


@pytest.mark.redis_6
def test_partly_applied_refund_of_a_failed_payout_is_not_repeated(accepting, own_raw):
    accepting.pay_out("id", "ann", PRICE)
    own_raw.zadd(accepting.client.keys("ann")["reservations"], {"45 expired": 1})
    own_raw.execute_command("ACL", "SETUSER", "default", "-incrby", "-zadd")
    with pytest.raises(PartlyAppliedError):
        accepting.on_payout_failed("id")
    own_raw.execute_command("ACL", "SETUSER", "default", "+@all")
    with pytest.raises(RuntimeError, match="broken"):
        accepting.on_payout_failed("id")
    assert accepting.client.balance("ann") == 100 - PRICE


# --- a card refund --------------------------------------------------------------------------------


class Provider(Bank):
    """A bank that pays to cards, and reports what it has accepted to the webhook."""

    def __init__(self, schedule):
        super().__init__(schedule)
        self.events, self.requests = [], 0

    def send(self, payment_id, amount, key):
        self.requests += 1
        if super().send(payment_id, amount, key) == "refused":
            return "refused"
        self.events = self.events or ["refunded"]
        return "accepted"

    def fail_if_accepted(self):
        super().fail_if_accepted()
        if self.has_failed:
            self.events = ["refunded", "refund failed"]


@pytest.fixture
def card_refunds(load, own_server):
    webhook = section(PAGE, "## Payment webhook", "## Monthly fee")
    definitions = [each for each in webhook if re.match(r"def |[A-Z_]+ =", each)]
    code = "\n".join(definitions + section(PAGE, "## Payouts", "## Transfers and orders"))
    return load(code, own_server.url, [own_server], client=Client(own_server.url, floor=-1_000))


class CardRefund:
    """The requests and webhooks of one card refund."""

    def __init__(self, program, schedule):
        self._program, self._schedule = program, schedule
        program.client.create("ann")
        program.on_event("paid", "ann", "payment", 100)
        program.client.delete("ann")  # so that `Budget` does not count the deposit
        self.customer, self.provider = Budget(program.client, "ann", 100), Provider(schedule)
        program.names["send_to_provider"] = as_step(self.provider.send)

    def request(self):
        return self._program.start_card_refund("id", "ann", "payment", PRICE)

    def job(self):
        query = "SELECT id FROM card_refunds WHERE status IN ('pending', 'failed')"
        for (refund_id,) in self._program.execute(query):
            self._program.finish_card_refund(refund_id)

    def webhook(self):
        if kinds := as_step(lambda: self.provider.events)():
            self._deliver(self._schedule.random.choice(kinds))

    def check_own_steps(self):
        assert self.provider.paid <= -self.customer.change(), "both the money and the credits"
        if not self.provider.events and self._program.client.outcome("ann", "failed:id"):
            assert self._program.row("card_refunds")[0] in ("failed", "restored"), "the id can be sent again"

    def finish(self):
        """Run the job and deliver all events without faults. Check the result, and return its name."""
        self.provider.is_busy = False
        self.job()
        for kind in self._schedule.random.sample(self.provider.events, len(self.provider.events)):
            self._deliver(kind)
        status, age = self._program.row("card_refunds")
        paid, received = -self.customer.change() / PRICE, self.provider.paid / PRICE
        assert status != "pending" or age > 12 * HOUR
        if self.provider.events:
            assert paid == received == (not self.provider.has_failed)
            assert status in ("done", "pending", None)
            return "failed later" if self.provider.has_failed else "accepted"
        allowed = {None: [0], "refused": [0], "restored": [0], "pending": [0, 1]}
        assert paid in allowed[status], f"{status}, but paid {paid}"
        return status

    def _deliver(self, kind):
        self._program.on_event(kind, "ann", "payment", PRICE, refund_id="id")


def run_from_dashboard(refund, schedule):
    refund.provider.send("payment", PRICE, "id")
    events = [refund.customer.empty_or_reset, refund.customer.reset, refund.provider.fail_if_accepted]
    schedule.run([refund.webhook], events)


def run_from_own_code(refund, schedule):
    customer, provider = refund.customer, refund.provider
    provider.refuses = schedule.random.random() < 0.4
    events = [
        customer.empty_or_reset,
        provider.fail_if_accepted,
        provider.change_load,
        provider.change_decision,
    ]
    schedule.run([refund.request, refund.job, refund.webhook], events, refund.check_own_steps)


@pytest.mark.ci
@pytest.mark.parametrize(
    ("run", "endings"),
    [
        (run_from_dashboard, {"accepted", "failed later"}),
        (run_from_own_code, {"accepted", "failed later", "refused", "restored", "pending"}),
    ],
)
def test_credits_are_withdrawn_exactly_if_the_card_gets_the_money(card_refunds, run, endings):
    statuses = Counter()
    for seed in SEEDS:
        with card_refunds.schedule(seed, longest_pause=8 * HOUR).explained() as schedule:
            refund = CardRefund(card_refunds, schedule)
            run(refund, schedule)
            statuses[refund.finish()] += 1
    assert statuses.keys() >= endings


@pytest.fixture
def provider(card_refunds):
    """The provider of the program. Ann has 100."""
    provider = Provider(card_refunds.schedule())
    card_refunds.names["send_to_provider"] = provider.send
    card_refunds.client.init("ann", 100)
    return provider


def test_late_event_of_an_own_card_refund_takes_no_credits(card_refunds, provider):
    assert card_refunds.start_card_refund("id", "ann", "payment", PRICE) == "done"
    card_refunds.time.pass_time(399 * DAY)
    card_refunds.on_event("refunded", "ann", "payment", PRICE, refund_id="id")
    assert (card_refunds.client.balance("ann"), provider.paid) == (100 - PRICE, PRICE)


def test_refused_card_refund_needs_a_new_id(card_refunds, provider):
    for _ in range(2):
        provider.change_decision()
        assert card_refunds.start_card_refund("id", "ann", "payment", PRICE) == "restored"
    assert (card_refunds.client.balance("ann"), provider.requests) == (100, 1)
    assert card_refunds.start_card_refund("new id", "ann", "payment", PRICE) == "done"
    assert (card_refunds.client.balance("ann"), provider.paid) == (100 - PRICE, PRICE)


def test_provider_is_called_only_after_the_withdrawal(card_refunds, provider):
    assert card_refunds.start_card_refund("too much", "ann", "payment", 101) == "refused"
    assert card_refunds.start_card_refund("id", "nobody", "payment", PRICE) == "refused"
    card_refunds.execute("UPDATE card_refunds SET status = 'pending'")  # as if it was deleted after the check
    assert (card_refunds.finish_card_refund("id"), provider.requests) == ("pending", 0)


def test_id_of_another_card_refund_is_refused(card_refunds, provider):
    assert card_refunds.start_card_refund("id", "ann", "payment", PRICE) == "done"
    for arguments in (("bob", "payment", PRICE), ("ann", "other", PRICE), ("ann", "payment", PRICE + 1)):
        with pytest.raises(ValueError, match="another card refund"):
            card_refunds.start_card_refund("id", *arguments)
    assert provider.requests == 1


def test_invalid_card_refund_leaves_no_row(card_refunds, provider):
    for refund_id, amount in INVALID_IDS_AND_AMOUNTS:
        with pytest.raises(ValueError, match="must be"):
            card_refunds.start_card_refund(refund_id, "ann", "payment", amount)
    for payment_id in (None, ""):
        with pytest.raises(ValueError, match="payment_id"):
            card_refunds.start_card_refund("id", "ann", payment_id, PRICE)
    assert (card_refunds.row("card_refunds"), provider.requests) == ((None, 0), 0)


# --- a transfer and an order across masters ---------------------------------------------------------

PAYER, PAYEE, SKU = "{a}:ann", "{b}:bob", "{c}:tee"


@pytest.fixture(scope="module")
def own_cluster():
    with TemporaryCluster() as cluster:
        yield cluster


@pytest.fixture
def payments(load, own_cluster):
    return load(example("across_masters.py"), own_cluster.url, own_cluster.nodes)


@pytest.mark.redis_6
def test_partly_applied_transfer_is_left_to_a_person(load, own_server):
    program = load(example("across_masters.py"), own_server.url, [own_server])

    def pay():
        program.save(program.Payment("id", "pending", 0, "ann", PRICE, payee="bob"))
        return program.finish("id")

    check_partly_applied_withdrawal_is_not_repeated(program, own_server, pay)


def test_job_does_not_end_a_transfer_whose_refund_has_not_arrived(load, own_server):
    program = load(example("across_masters.py"), own_server.url, [own_server])
    program.schedule()
    program.client.init("ann", 100)
    program.client.init("bob", MAX_BALANCE)
    program.save(program.Payment("id", "pending", 0, "ann", PRICE, payee="bob"))
    program.client.withdraw("ann", PRICE, idempotency_key="pay:id")
    program.client.delete("ann")
    assert [program.finish("id") for _ in range(2)] == ["pending", "pending"]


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
    assert shop.client.balance(42) == PRICE


@pytest.mark.ci
def test_transfers_work_from_several_threads(shop):
    assert in_threads(lambda payment_id: shop.transfer(payment_id, PAYER, PAYEE, 10)) == {"done"}
    assert (shop.client.balance(PAYER), shop.client.balance(PAYEE)) == (20, 180)


@pytest.mark.ci
def test_invalid_payment_leaves_no_row_and_reserves_nothing(shop):
    for payment_id, amount in INVALID_IDS_AND_AMOUNTS:
        with pytest.raises(ValueError, match="must be"):
            shop.transfer(payment_id, PAYER, PAYEE, amount)
        for quantity, price in ((1, amount), (amount, PRICE)):
            with pytest.raises(ValueError, match="must be"):
                shop.order(payment_id, PAYER, SKU, quantity, price)
    assert (shop.row("payments"), shop.client.stock(SKU).level()) == ((None, 0), 1)


@pytest.mark.ci
def test_new_transfer_undoes_a_transfer_but_a_refund_creates_money(shop):
    for _ in range(2):
        assert shop.transfer("id", PAYER, PAYEE, PRICE) == "done"
        assert shop.transfer("back", PAYEE, PAYER, PRICE) == "done"
        assert (shop.client.balance(PAYER), shop.client.balance(PAYEE)) == (100, 100)
    assert shop.client.refund(PAYER, "pay:id", idempotency_key="undo")
    assert (shop.client.balance(PAYER), shop.client.balance(PAYEE)) == (100 + PRICE, 100)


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
