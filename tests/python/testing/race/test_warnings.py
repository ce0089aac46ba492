"""`race` warns if a test may have tested nothing. Unexpected warnings are errors: see pyproject.toml."""

import contextlib
import functools
import itertools
import re
import threading
import warnings
from pathlib import Path
from typing import Annotated

import pytest
import redis
from shared.processes.nested_pytest import run_pytest

import redislock

OPTIONS = {"faults": (), "depth": 1, "timeout": 60}
NOT_MIXED = "no run has mixed.*blocked event loop, a shared connection, or a mutex"
# A request of a caller that has waited inside the process can count for another caller.
may_leave_order = pytest.mark.filterwarnings("ignore:race. a run could not follow")


@pytest.fixture
def r(race):
    with redis.Redis.from_url(race.url) as client:
        yield client


@pytest.fixture
def engine(race):
    pytest.importorskip("psycopg")
    sa = pytest.importorskip("sqlalchemy")
    engine = sa.create_engine(race.postgres_url.replace("://", "+psycopg://"))
    with engine.begin() as db:
        db.exec_driver_sql("CREATE TABLE accounts (id int PRIMARY KEY, balance int)")
        db.exec_driver_sql("INSERT INTO accounts VALUES (1, 100), (2, 100)")
    yield engine
    engine.dispose()


def search(race, program, **options):
    return race(lambda: program(30), lambda: program(50), **OPTIONS | options)


def subtract(r, amount):
    r.set("balance", int(r.get("balance") or 0) - amount)


def subtract_in_sql(engine, amount):
    with engine.begin() as db:
        balance = db.exec_driver_sql("SELECT balance FROM accounts WHERE id = 1").scalar()
        db.exec_driver_sql("UPDATE accounts SET balance = %s WHERE id = 1", (balance - amount,))


# --- Keys that exist before the search ---


def test_search_fails_if_the_callers_miss_the_keys_of_the_test(race):
    redislock.init("ann", 1)
    with pytest.raises(AssertionError, match=r"proves nothing.*\{ann\}:balance.*Create them in setup="):
        search(race, lambda _: redislock.withdraw_naive("ann", 1))


def test_keys_of_the_test_only_warn_if_a_caller_writes_or_there_is_a_setup(race, r):
    r.set("price", 1)
    with pytest.warns(RuntimeWarning, match="are deleted.*: price. Create them in setup="):
        search(race, lambda amount: r.incrby("n", amount))
    r.set("price", 1)
    with pytest.warns(RuntimeWarning, match="are deleted.*: n, price"):
        search(race, lambda _: r.get("price"), setup=lambda: r.set("other", 1))


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize("problem", ["TypeError", "no serial order"])
def test_other_failure_names_the_deleted_keys(race, r, problem):
    r.set("price", 1)
    programs = {"TypeError": lambda _: int(r.get("price")), "no serial order": functools.partial(subtract, r)}
    with pytest.raises(AssertionError, match=f"(?s){problem}.*are deleted.*: price"):
        search(race, programs[problem])


def test_keys_of_an_earlier_search_warn_only_if_nobody_writes(race, r):
    with pytest.raises(AssertionError, match="no serial order"):
        search(race, functools.partial(subtract, r))
    search(race, lambda amount: r.incrby("n", amount))
    search(race, lambda amount: r.incrby("n", amount))
    with pytest.warns(RuntimeWarning, match="are deleted.*: n"):
        search(race, lambda _: r.get("n"))


def test_keys_of_another_database_warn(race, r):
    with redis.Redis.from_url(f"{race.url}/1") as sessions:
        sessions.set("session", 1)
    with pytest.warns(RuntimeWarning, match="are deleted.*: db1"):
        search(race, lambda amount: r.incrby("n", amount))


# --- Keys with an expiry ---


@pytest.fixture
def search_cards(race, r):
    """Provide a function that searches with faults, and with two gift cards that expire."""

    def issue_cards():
        r.set("ann", 100, ex=600)
        r.set("bob", 100, ex=600)

    return functools.partial(search, race, setup=issue_cards, faults=["crash", "lost_reply"])


@pytest.mark.ci
@pytest.mark.parametrize("fault", ["crash", "lost_reply"])
def test_half_of_a_transfer_between_keys_with_an_expiry_warns_unless_there_is_a_check(r, search_cards, fault):
    def transfer(amount):
        r.decrby("ann", amount)
        r.incrby("bob", amount)
        return "ok"

    warning = r'part of a change: ann = 20 .expires., bob = 150 .expires. .order="(A+[!?]B+)".*check='
    with pytest.warns(RuntimeWarning, match=warning) as caught:
        search_cards(transfer, faults=[fault])
    with pytest.warns(RuntimeWarning, match=warning):
        search_cards(transfer, order=re.search(warning, str(caught[0].message))[1])
    search_cards(transfer, faults=[fault], check=lambda *_: True)


def test_transfer_in_one_transaction_does_not_warn(r, search_cards):
    search_cards(lambda amount: bool(r.pipeline().decrby("ann", amount).incrby("bob", amount).execute()))


def test_recent_writes_of_entities_do_not_warn(race):
    with redislock.Client(race.url) as client:

        def put(status):
            for name in ("order", "invoice"):
                client.entity(name).put(status)

        search(race, lambda _: put("paid"), setup=lambda: put("open"), order="AAA!")


def test_new_counter_and_deleted_cache_do_not_warn(race, r):
    def pay(amount):
        r.pipeline().incr("calls").expire("calls", 600).execute()
        r.decrby("ann", amount)
        r.delete("cache")
        return "ok"

    search(race, pay, setup=lambda: r.set("cache", 0, ex=600), faults=["crash"])


# --- Numbers that are left out ---


def test_varying_balance_warns_at_the_line_of_the_test_unless_there_is_a_check(race, r):
    balances = itertools.count(1000, 1000)
    options = {"setup": lambda: r.set("balance", next(balances))}
    with pytest.warns(RuntimeWarning, match="numbers in balance differ.*check=") as caught:
        search(race, lambda amount: subtract(r, amount), **options)
    assert [each.filename for each in caught] == [__file__]
    search(race, lambda amount: subtract(r, amount), check=lambda *_: True, **options)


def test_warning_names_the_numbers_but_no_times_or_tokens(race, r):
    numbers = itertools.count()

    def fill():
        n = next(numbers)
        r.hset("hash", mapping={"debt": -n - 0.5, "large": 1_499_999_999 - n, "time": 1_500_000_000 + n})
        r.set("json", f'{{"fixed":77,"credits":{n},"price":"{n}.25"}}')
        r.zadd("scores", {"ann": n})
        r.rpush("list", "first", n)
        r.set("token", f"{n}a" if n % 3 else n)

    with pytest.warns(RuntimeWarning) as caught:
        search(race, lambda amount: r.incrby("sold", amount), setup=fill)
    names = "hash (debt), hash (large), json (credits), json (price), list, scores (ann)"
    assert f"numbers in {names} differ" in str(caught[0].message)


@pytest.mark.ci
def test_orm_objects_that_were_loaded_before_the_search_warn(race, engine):
    orm = pytest.importorskip("sqlalchemy.orm")
    base = pytest.importorskip("sqlalchemy.ext.automap").automap_base()
    base.prepare(autoload_with=engine)
    sessions, accounts = orm.sessionmaker(engine, expire_on_commit=False), {}
    for amount in (30, 50):
        with sessions() as session:
            accounts[amount] = session.get(base.classes.accounts, 1)

    def withdraw(amount):
        with sessions.begin() as session:
            accounts[amount].balance -= amount
            session.add(accounts[amount])

    with pytest.warns(RuntimeWarning, match=r"numbers in accounts \(balance\) differ"):
        search(race, withdraw)


def test_warnings_name_keys_and_fields_that_only_the_first_runs_have(race, r):
    numbers = itertools.count()

    def save(_):
        if next(numbers) == 0:
            r.pipeline().hset("coupon", "uses", 77).set("image", b"\xff").execute()
        r.get("other")

    with pytest.warns(RuntimeWarning) as caught:
        search(race, save)
    numbers_warning, binary_warning = (str(each.message) for each in caught)
    assert "numbers in coupon (uses) differ" in numbers_warning
    assert "binary values of image differ" in binary_warning


# --- A caller stops sending requests ---


@pytest.mark.parametrize("check", [None, lambda *_: True])
def test_caller_that_remembers_an_earlier_run_warns(race, r, check):
    used = set()

    def redeem(coupon):
        if coupon not in used:
            used.add(coupon)
            r.set("coupon", "used")

    with pytest.warns(RuntimeWarning, match="requests of A and B.*load objects inside the callers"):
        search(race, redeem, setup=lambda: r.set("coupon", "new"), check=check)


def test_caller_that_sends_nothing_only_after_another_one_does_not_warn(race, r):
    cache = {}
    search(
        race, lambda _: cache or cache.update(price=r.get("price")), setup=cache.clear, check=lambda *_: True
    )


@pytest.mark.ci
def test_coupons_that_were_loaded_before_the_search_warn(race, engine):
    with engine.begin() as db:
        db.exec_driver_sql("CREATE TABLE coupons AS SELECT 7 AS id, false AS used")
    used = {30: False, 50: False}

    def redeem(copy):
        if not used[copy]:
            used[copy] = True
            with engine.begin() as db:
                db.exec_driver_sql("UPDATE coupons SET used = true")

    with pytest.warns(RuntimeWarning) as caught:
        search(race, redeem)
    text = " ".join(str(each.message) for each in caught)
    assert "requests of A and B" in text
    assert "*" not in text


# --- No run mixes the callers ---


@pytest.mark.ci
@may_leave_order
@pytest.mark.parametrize("server", ["r", "engine"])
def test_route_that_blocks_its_event_loop_warns(race, server, request):
    app, client = pytest.importorskip("fastapi").FastAPI(), request.getfixturevalue(server)

    @app.post("/{amount}")
    async def withdraw(amount: int):
        (subtract if server == "r" else subtract_in_sql)(client, amount)

    http = pytest.importorskip("fastapi.testclient").TestClient(app)
    with http, pytest.warns(RuntimeWarning, match=NOT_MIXED):
        search(race, lambda amount: http.post(f"/{amount}").status_code)


@pytest.mark.ci
@may_leave_order
def test_rollback_of_a_dependency_does_not_count_as_mixing(race, engine):
    fastapi = pytest.importorskip("fastapi")
    app = fastapi.FastAPI()

    def connect():
        with engine.connect() as db:
            yield db

    @app.post("/{amount}")
    async def withdraw(amount: int, db: Annotated[object, fastapi.Depends(connect)]):
        balance = db.exec_driver_sql("SELECT balance FROM accounts WHERE id = 1").scalar()
        db.exec_driver_sql("UPDATE accounts SET balance = %s WHERE id = 1", (balance - amount,))
        db.commit()
        db.exec_driver_sql("SELECT balance FROM accounts")  # begins a transaction; another thread ends it

    http = pytest.importorskip("fastapi.testclient").TestClient(app)
    with http, pytest.warns(RuntimeWarning, match=NOT_MIXED):
        search(race, lambda amount: http.post(f"/{amount}").status_code)


@pytest.mark.ci
@may_leave_order
@pytest.mark.parametrize("server", ["r", "engine"])
def test_dependency_that_reads_other_data_does_not_count_as_mixing(race, server, request):
    fastapi, client = pytest.importorskip("fastapi"), request.getfixturevalue(server)
    app = fastapi.FastAPI()
    if server == "engine":
        with client.begin() as db:
            db.exec_driver_sql("CREATE TABLE users AS SELECT 'ann' AS name, 2 AS accounts")

    def load_user():
        if server == "r":
            return client.get("user"), client.pipeline().get("user").get("roles").execute()
        with client.begin() as db:
            return db.exec_driver_sql("SELECT name, accounts FROM users WHERE name != 'accounts'").all()

    @app.post("/{amount}", dependencies=[fastapi.Depends(load_user)])
    async def withdraw(amount: int):
        (subtract if server == "r" else subtract_in_sql)(client, amount)

    http = pytest.importorskip("fastapi.testclient").TestClient(app)
    with http, pytest.warns(RuntimeWarning, match=NOT_MIXED):
        search(race, lambda amount: http.post(f"/{amount}").status_code)


@pytest.mark.ci
@may_leave_order
def test_key_that_a_script_writes_without_declaring_it_is_not_other_data(race, r):
    mutex = threading.Lock()

    def withdraw(amount):
        r.get("user")
        with mutex:
            r.eval("redis.call('SET', 'balance', ARGV[1])", 0, int(r.get("balance") or 0) - amount)

    with pytest.warns(RuntimeWarning, match=NOT_MIXED):
        search(race, withdraw)


@pytest.mark.ci
@pytest.mark.parametrize(
    "lock",
    [
        "SELECT true FROM users FOR UPDATE",
        "SELECT true FROM users FOR NO KEY UPDATE SKIP LOCKED",
        "SELECT true FROM pg_advisory_xact_lock(1)",
        "SELECT pg_try_advisory_xact_lock(1)",
    ],
)
def test_lock_on_data_that_nobody_writes_counts_as_mixing(race, engine, lock):
    with engine.begin() as db:
        db.exec_driver_sql("CREATE TABLE users AS SELECT 'ann' AS name")

    def withdraw(amount):
        with engine.begin() as db:
            if db.exec_driver_sql(lock).scalar():
                subtract_in_sql(engine, amount)

    search(race, withdraw, check=lambda *_: True)


def test_read_of_other_data_before_an_atomic_write_does_not_warn(race, r):
    search(race, lambda amount: (r.get("user"), r.decrby("balance", amount)))


@pytest.mark.ci
@may_leave_order
def test_mutex_warns_even_with_a_check_but_not_with_an_order(race, r):
    mutex = threading.Lock()

    def withdraw(amount):
        with mutex:
            if not r.exists("balance"):  # so only one caller of each run sends several requests
                r.set("balance", amount)

    with pytest.warns(RuntimeWarning, match=NOT_MIXED):
        search(race, withdraw, check=lambda *_: True)
    search(race, withdraw, order="AAABB")


def test_requests_that_no_order_could_mix_do_not_warn(race, r):
    search(race, lambda amount: r.set("winner", amount, nx=True) or r.get("winner"))


# --- Exceptions that only an overlap raises ---


def test_index_error_warns_unless_a_serial_order_raises_it(race, r):
    def take(_):
        return (r.lpop("jobs", 1) or [])[0]

    options = {"setup": lambda: r.rpush("jobs", "mail")}
    with pytest.warns(RuntimeWarning, match=r'A raised IndexError.*order="AABBBA"'):
        search(race, lambda _: r.llen("jobs") and take(_), **options)
    search(race, take, **options)


@pytest.mark.ci
@pytest.mark.parametrize("error", ["UniqueViolation", "DeadlockDetected", "SerializationFailure"])
def test_error_of_postgres_warns(race, engine, error):
    def insert(amount):
        with engine.begin() as db:
            if not db.exec_driver_sql("SELECT 1 FROM accounts WHERE id = 3").scalar():
                db.exec_driver_sql("INSERT INTO accounts VALUES (3, %s)", (amount,))

    def update_both(amount):
        with engine.begin() as db:
            for row in (1, 2) if amount == 30 else (2, 1):
                db.exec_driver_sql("UPDATE accounts SET balance = balance - %s WHERE id = %s", (amount, row))

    def withdraw(amount):
        subtract_in_sql(engine.execution_options(isolation_level="SERIALIZABLE"), amount)

    programs = {"UniqueViolation": insert, "DeadlockDetected": update_both, "SerializationFailure": withdraw}
    with pytest.warns(RuntimeWarning, match=f"raised .*{error}"):
        search(race, programs[error])


@pytest.mark.parametrize(
    ("error", "warns"),
    [
        (redislock.ConcurrencyError, False),
        (redislock.IdempotencyMismatchError, False),
        (redislock.ReservationError, False),
        (redislock.TimeoutError, False),
        (redislock.DeadlockError, True),
        (redislock.LockLostError, True),
        (redislock.WrongTypeError, True),
        (TimeoutError, True),
    ],
)
def test_only_refusals_of_redislock_may_be_raised_without_a_warning(race, r, error, warns):
    def work(_):
        if not r.set("lock", 1, nx=True):
            raise error("busy")
        r.delete("lock")

    with pytest.warns(RuntimeWarning, match=error.__name__) if warns else contextlib.nullcontext():
        search(race, work)


# --- More callers write than in a serial order ---


def sell_ticket(r):
    """Two buyers can get the last ticket, but the stock is 0 in every order."""
    stock = int(r.get("stock"))
    if stock > 0:
        r.set("stock", stock - 1)


def test_lost_update_without_results_warns_with_its_order_unless_there_is_a_check(race, r):
    options = {"setup": lambda: r.set("stock", 1)}
    expected = 'A and B .*order="AABBBA".*value for each outcome.*check='
    for order in (None, "AABBBA"):
        with pytest.warns(RuntimeWarning, match=expected) as caught:
            search(race, lambda _: sell_ticket(r), order=order, **options)
        assert len(caught) == 1
    search(race, lambda _: sell_ticket(r), check=lambda *_: True, **options)


def test_warning_names_only_the_callers_that_write_and_return_none(race, r):
    callers = lambda: sell_ticket(r), lambda: r.incr("visits"), lambda: sell_ticket(r)
    with pytest.warns(RuntimeWarning, match="callers A and C "):
        race(*callers, setup=lambda: r.set("stock", 1), order="BBAACCCA", **OPTIONS)


def test_callers_that_fill_a_cache_pass_and_warn_only_without_results(race, r):
    def fill(result):
        if not r.exists("price"):
            r.set("price", 7)
        return result

    with pytest.warns(RuntimeWarning, match="lock.*cache, pass check="):
        search(race, lambda _: fill(None))
    search(race, lambda _: fill(7))


@pytest.mark.ci
@may_leave_order
@pytest.mark.parametrize("result", [None, "sent"])
def test_once_warns_only_without_a_result(race, r, result):
    def send_mail():
        r.incr("mails")
        return result

    warning = pytest.warns(RuntimeWarning, match="have each written")
    with redislock.Client() as a, redislock.Client() as b, contextlib.nullcontext() if result else warning:
        race(a.once("mail", ttl=600)(send_mail), b.once("mail", ttl=600)(send_mail), **OPTIONS)


def test_callers_that_both_write_in_only_one_serial_order_do_not_warn(race, r):
    def bid(amount):
        r.zadd("bids", {"highest": amount}, gt=True)

    search(race, bid)


def test_second_writer_after_a_fault_does_not_warn(race, r):
    def claim(_):
        try:
            r.set("job", "claimed", nx=True)
        except redis.ConnectionError:
            r.delete("job")

    search(race, claim, order="AA?ABB")


@pytest.mark.ci
def test_conditional_update_that_waits_for_its_row_does_not_warn(race, engine):
    def withdraw_all(_):
        with engine.begin() as db:
            db.exec_driver_sql("UPDATE accounts SET balance = balance - 100 WHERE id = 1 AND balance > 0")

    search(race, withdraw_all, depth=2)


@pytest.mark.ci
def test_lost_update_without_results_warns_in_postgres(race, engine):
    def withdraw_all(_):
        with engine.begin() as db:
            if db.exec_driver_sql("SELECT balance FROM accounts WHERE id = 1").scalar():
                db.exec_driver_sql("UPDATE accounts SET balance = 0 WHERE id = 1")

    with pytest.warns(RuntimeWarning, match="value for each outcome"):
        search(race, withdraw_all)


# --- Results that cannot be compared ---

NO_REPR = r"without a __repr__ \(\S*\bResponse\).*status and its parsed JSON.*check="


class Response:
    """Like FastAPI's JSONResponse, it has no repr."""

    def __init__(self, text, status=200):
        self.text, self.status = text, status


def sell_ticket_and_answer(r, answer):
    stock = int(r.get("stock"))
    if stock < 1:
        return answer("sold out", 409)
    r.set("stock", stock - 1)
    return answer("ok")


@pytest.mark.parametrize(
    "answer",
    [
        Response,
        lambda *content: (True, {"responses": [Response(*content)]}),
        # The module of a test file can be named after its folders.
        type(
            "Response",
            (Response,),
            {"__module__": "web-shop.tests", "__qualname__": "test.<locals>.Response"},
        ),
    ],
    ids=["alone", "nested", "local"],
)
def test_lost_update_behind_results_without_a_repr_warns_unless_there_is_a_check(race, r, answer):
    options = {"setup": lambda: r.set("stock", 1)}
    with pytest.warns(RuntimeWarning, match=NO_REPR) as caught:
        search(race, lambda _: sell_ticket_and_answer(r, answer), **options)
    assert len(caught) == 1
    search(race, lambda _: sell_ticket_and_answer(r, answer), check=lambda *_: True, **options)


def test_status_beside_an_object_without_a_repr_shows_the_lost_update_without_a_warning(race, r):
    def buy(_):
        response = sell_ticket_and_answer(r, Response)
        return response.status, response

    with (
        warnings.catch_warnings(record=True, action="always") as caught,
        pytest.raises(AssertionError, match="no serial order"),
    ):
        search(race, buy, setup=lambda: r.set("stock", 1))
    assert not [each for each in caught if each.category is RuntimeWarning]


def test_correct_program_that_is_rejected_for_its_results_without_a_repr_warns(race, r):
    def pay(amount):
        if not r.set("lock", 1, nx=True, ex=600):
            return Response("busy", 423)
        subtract(r, amount)
        r.delete("lock")
        return Response("paid")

    with pytest.warns(RuntimeWarning, match=NO_REPR), pytest.raises(AssertionError, match="no serial order"):
        search(race, pay)
    with pytest.warns(RuntimeWarning, match="B returns 423"):
        search(race, lambda amount: pay(amount).status)


def test_one_caller_whose_results_cannot_be_compared_is_enough_for_the_warning(race, r):
    with pytest.warns(RuntimeWarning, match=NO_REPR):
        race(lambda: r.incr("visits"), lambda: Response(r.incr("visits")), **OPTIONS)


# --- Warnings and failures ---


@pytest.mark.parametrize("action", ["always", "error"])
def test_search_that_warns_and_then_fails_shows_both(race, r, action):
    def pay(amount):
        if not r.set("lock", 1, nx=True, ex=600):
            return "busy"
        subtract(r, amount)
        r.delete("lock")
        return "paid"

    with (
        warnings.catch_warnings(record=True, action=action) as caught,
        pytest.raises(AssertionError, match="until its lock had expired") as failure,
    ):
        search(race, pay, faults=["pause"])
    [text] = failure.value.__notes__ if action == "error" else [str(each.message) for each in caught]
    assert "B returns 'busy'" in text


SUITE = """
import itertools, os, redis

def test_it(race):
    r, numbers = redis.Redis.from_url(race.url), itertools.count()
    fill = lambda: r.mset({"balance": next(numbers), "session": b"\\xff" + os.urandom(16)})
    race(lambda: r.get("a"), lambda: r.get("b"), setup=fill, timeout=60)
"""


@pytest.mark.ci
def test_settings_of_the_guide_turn_all_warnings_into_a_failure(tmp_path):
    page = (Path(__file__).parents[4] / "docs" / "how-to" / "races.md").read_text(encoding="utf-8")
    (tmp_path / "test_it.py").write_text(SUITE, encoding="utf-8")

    def run(*arguments):
        return run_pytest(*arguments, cwd=tmp_path, PYTEST_ADDOPTS="")

    run().assert_outcomes(passed=1)
    with_option = run("-W", re.search(r"`pytest -W (.*?)`", page)[1])
    (tmp_path / "pyproject.toml").write_text(re.search(r"```toml\n([^`]*)", page)[1], encoding="utf-8")
    for result in (with_option, run()):
        result.assert_outcomes(failed=1)
        result.stdout.fnmatch_lines(["E *numbers in balance*", "E *binary values of session*"])
