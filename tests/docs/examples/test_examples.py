"""The programs in examples/ print what they should, also the second time."""

import contextlib
import importlib
import importlib.util
import re
import shutil
import sys
from pathlib import Path

import pytest
import redis
from shared.processes.nested_pytest import run_pytest
from shared.processes.programs import SHORT_NAMES, VARIABLES, run, skip_without

from redislock import Client
from redislock._tools.servers.redis import TemporaryServer
from redislock.demos.bank._plan import BUILT_IN, account_of

EXAMPLES = Path(__file__).parents[3] / "examples"

# The expected output. The number of attempts in the gevent example varies.
PROGRAMS = {
    "across_masters.py": (
        r"ann sends 30: done\nbob buys a tee: refused\nann buys a tee: done\nann has 20, bob has 30\n"
    ),
    "cart.py": (
        r"\{'tee': 1, 'cap': 1\} ignored ordered ordered\n\{'cap': 1, 'tee': 1\} cap is sold out\n"
        r"\{'tee': 2\} cancelled cancelled\n2 tees left\n"
        r"\{'seat': 3\} with 300 credit: please pay\n"
        r"\{'seat': 2\} with 0 credit: the limit is 4 for each customer\n"
        r"\{'seat': 1\} with 300 credit: not enough credit\n"
        r"\{'seat': 1\} with 200 credit: please pay\n"
    ),
    "monthly_quota.py": (
        r"free: sent, 2 left\nfree: sent, 1 left\nfree: sent, 0 left\n"
        r"free: none left until \d{4}-\d\d-01\npro: sent, 996 left\n"
    ),
    "threads.py": r"333 paid, 67 refused\nalice has 1\n(lua: -3, balance \d+\n){2}",
    "asyncio_tasks.py": (
        r"50 results: 1 withdrawal, the others repeat its result\nalice has 97\nrecorded status: ok\n"
    ),
    "gevent_greenlets.py": r"64 withdrawals in \d+ attempts\nalice has 808\n",
}
SUITES = {"test_shop.py": 4, "test_payments.py": 3}  # the numbers of their tests


@pytest.fixture(scope="module")
def server():
    with TemporaryServer() as server:
        yield server


def test_every_example_is_tested():
    # test_concurrent_examples.py tests the gateway, test_otel.py tests prometheus_metrics.py, and
    # test_deploy_commands.py tests bank_app.py.
    others = {"demo_app.py", "fastapi_app.py", "metering_gateway.py", "prometheus_metrics.py"}
    # pages/test_order_recipes.py runs test_cart.py.
    others |= {"bank_app.py", "test_cart.py"}
    assert {each.name for each in EXAMPLES.glob("*.py")} == {*PROGRAMS, *SUITES, *others}


@pytest.mark.parametrize("name", PROGRAMS)
def test_program(name, server, tmp_path):
    if "gevent" in name:
        skip_without("gevent")
    for _ in range(2):
        result = run([sys.executable, EXAMPLES / name], cwd=tmp_path, REDIS_CONN=server.url)
        assert re.fullmatch(PROGRAMS[name], result.stdout), result.stdout
        assert result.stderr == ""


@pytest.mark.timing
@pytest.mark.parametrize("name", SUITES)
def test_suite(name, tmp_path):
    run_pytest(shutil.copy(EXAMPLES / name, tmp_path), cwd=tmp_path).assert_outcomes(passed=SUITES[name])


# --- the web application ------------------------------------------------------------------------


def load_app(monkeypatch, name="fastapi_app"):
    monkeypatch.syspath_prepend(str(EXAMPLES))
    for each in ("fastapi_app", "demo_app"):
        sys.modules.pop(each, None)
    return importlib.import_module(name).app


@pytest.fixture(scope="module")
def web(request, server):
    testclient = pytest.importorskip("fastapi.testclient")
    with contextlib.ExitStack() as stack:
        with pytest.MonkeyPatch.context() as monkeypatch:
            for name in (*VARIABLES, *SHORT_NAMES):
                monkeypatch.delenv(name, raising=False)
            monkeypatch.setenv("REDIS_CONN", server.url)
            app = load_app(monkeypatch, getattr(request, "param", "fastapi_app"))
            client = stack.enter_context(testclient.TestClient(app))
        yield client


only_demo_app = pytest.mark.parametrize("web", ["demo_app"], indirect=True)


@pytest.fixture
def bank(blocking_client):
    """A client for the accounts that the application uses."""
    return blocking_client


STRATEGIES = ["watch", "lua", "lock"]


@pytest.mark.parametrize(
    ("variables", "prefix"),
    [({"REDISLOCK_PREFIX": "long"}, "long"), ({"REDISLOCK_PREFIX": "long", "KEY_PREFIX": "short"}, "short")],
)
def test_key_prefix_has_a_short_and_a_long_name(server, monkeypatch, variables, prefix):
    testclient = pytest.importorskip("fastapi.testclient")
    monkeypatch.setenv("REDIS_CONN", server.url)
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    with testclient.TestClient(load_app(monkeypatch)) as web, Client(server.url, prefix=prefix) as bank:
        web.post("/init?userId=zoe&balance=5")
        assert bank.balance("zoe") == 5


def test_health(web):
    response = web.get("/health")
    assert response.status_code == 200
    assert response.json()["reachable"] is True


def test_init_then_balance(web):
    assert web.post("/init", json={"user": "ann", "balance": 100}).json()["balance"] == 100
    response = web.get("/balance", params={"user": "ann"})
    assert (response.status_code, response.json()) == (200, {"balance": 100})


def test_balance_of_a_missing_account_is_404(web):
    response = web.get("/balance", params={"user": "nobody"})
    assert response.status_code == 404
    assert "nobody" in response.json()["detail"]


@pytest.mark.parametrize("strategy", STRATEGIES)
def test_withdraw(web, bank, strategy):
    bank.init("bob", 5)
    path = f"/withdraw_{strategy}"
    first = web.post(path, json={"user": "bob", "amount": 3})
    assert (first.status_code, first.json()["status"]) == (200, "ok")
    second = web.post(path, json={"user": "bob", "amount": 3})
    assert (second.status_code, second.json()["status"]) == (409, "insufficient")
    missing = web.post(path, json={"user": "nobody", "amount": 3})
    assert (missing.status_code, missing.json()["status"]) == (404, "missing")
    assert bank.balance("bob") == 2


@pytest.mark.parametrize("strategy", STRATEGIES)
def test_idempotency_key_header(web, bank, strategy):
    bank.init("eve", 10)
    headers = {"Idempotency-Key": f"order-{strategy}"}
    responses = [
        web.post(f"/withdraw_{strategy}", json={"user": "eve", "amount": 3}, headers=headers)
        for _ in range(3)
    ]
    assert [each.json()["replayed"] for each in responses] == [False, True, True]
    assert bank.balance("eve") == 7
    response = web.post(f"/withdraw_{strategy}", json={"user": "eve", "amount": 4}, headers=headers)
    assert response.status_code == 422
    assert bank.balance("eve") == 7


@only_demo_app
@pytest.mark.parametrize("path", ["/deposit", "/withdraw", *(f"/withdraw_{each}" for each in STRATEGIES)])
def test_customer_cannot_use_up_the_id_of_a_fee(web, bank, user, path):
    bank.init(user, 10)
    response = web.post(path, json={"user": user, "amount": 3}, headers={"Idempotency-Key": "fee-2027-01"})
    assert bank.withdraw(user, 3, idempotency_key="fee-2027-01")
    assert bank.balance(user) == response.json()["balance"] - 3


def test_busy_lock_is_503_with_retry_after(web, bank, server):
    bank.init("joe", 10)
    with redis.Redis.from_url(server.url) as raw:
        raw.set(bank.keys("joe")["lock"], "somebody else", px=60_000)
        response = web.post("/withdraw_lock", json={"user": "joe", "amount": 3})
        raw.delete(bank.keys("joe")["lock"])
    assert (response.status_code, response.json()["status"]) == (503, "lock_busy")
    assert response.headers["Retry-After"] == "1"
    assert bank.balance("joe") == 10


@pytest.mark.parametrize(
    "body",
    [
        {"user": "ann", "amount": 0},
        {"user": "ann", "amount": -3},
        {"user": "ann", "amount": 3.5},
        {"user": "ann", "amount": "3"},
        {"user": "ann", "amount": True},
        {"user": "ann", "amount": 10**15},
        {"user": "", "amount": 3},
        {"user": "ann"},
        {"amount": 3},
    ],
)
def test_invalid_requests_are_422(web, bank, body):
    bank.init("ann", 100)
    assert web.post("/withdraw_lua", json=body).status_code == 422
    assert bank.balance("ann") == 100


@pytest.mark.parametrize("web", ["fastapi_app", "demo_app"], indirect=True)
def test_fields_can_be_in_the_query_or_in_json_and_user_has_two_names(web, bank):
    bank.init("u1", 1000)
    path = "/withdraw_watch"
    requests = [
        web.post(f"{path}?userId=u1&amount=50"),
        web.post(f"{path}?user=u1&amount=50"),
        web.post(path, json={"userId": "u1", "amount": 50}),
        web.post(path, json={"user": "u1", "amount": 50}),
        web.post(f"{path}?amount=50", json={"userId": "u1"}),
    ]
    assert [each.json()["balance"] for each in requests] == [950, 900, 850, 800, 750]
    assert web.post("/init", json={"userId": 123, "balance": 5}).status_code == 200
    assert bank.balance("123") == 5
    for name in ("user", "userId"):
        assert web.get("/balance", params={name: "u1"}).json() == {"balance": 750}
    for query in ("userId=u1&amount=0", "userId=u1&amount=x", "userId=u1", "amount=3", "userId=&amount=3"):
        assert web.post(f"{path}?{query}").status_code == 422
    assert bank.balance("u1") == 750


@only_demo_app
def test_reset_returns_the_accounts_of_the_bank(web, bank):
    bank.init("{bank}:1", 5)
    expected = {"{bank}:1": 1000, "{bank}:2": 1000, "{bank}:3": 1000, "1": 1000, "2": 1000, "3": 1000}
    assert web.post("/reset").json() == expected
    assert all(expected[account_of(user.name)] == user.start for user in BUILT_IN.users)
    assert {name: bank.balance(name) for name in expected} == expected
    assert web.get("/balance/1").json() == {"balance": 1000}
    assert web.get("/balance/nobody").status_code == 404


@only_demo_app
@pytest.mark.parametrize(
    "path", ["/withdraw", "/withdraw_naive", "/withdraw_lock_lua", "/withdraw_medallion_distributed_lock"]
)
def test_deposit_and_withdraw(web, bank, path):
    bank.init("kim", 5)
    assert web.post("/deposit?userId=kim&amount=2").json()["balance"] == 7
    assert web.post(path, json={"userId": "kim", "amount": 3}).json()["balance"] == 4
    assert web.post(path, json={"userId": "kim", "amount": 5}).status_code == 409
    bank.init("kim", 2**53 - 1)
    assert web.post("/deposit", json={"userId": "kim", "amount": 1}).json()["status"] == "overflow"
    assert web.post("/deposit?userId=nobody&amount=2").status_code == 404


@only_demo_app
def test_each_route_uses_its_strategy(web, bank, user):
    bank.init(user, 100)
    used = {}
    for path in web.get("/openapi.json").json()["paths"]:
        if path.startswith("/withdraw"):
            assert web.post(path, json={"user": user, "amount": 1}).status_code == 200
            used[path] = bank.history(user, limit=1)[0].action
    assert used == {
        "/withdraw": "lua",
        "/withdraw_lua": "lua",
        "/withdraw_lock_lua": "lua",
        "/withdraw_lock": "lock",
        "/withdraw_medallion_distributed_lock": "lock",
        "/withdraw_watch": "watch",
        "/withdraw_naive": "naive",
    }


@only_demo_app
def test_stock_and_orders(web, bank):
    assert web.get("/stock?sku=lamp").status_code == 404
    assert web.post("/order?sku=lamp").status_code == 404
    assert web.post("/stock", json={"sku": "lamp", "level": 5}).status_code == 200
    for strategy in ("lua", "lock", "watch", "naive"):
        assert web.post(f"/order?sku=lamp&strategy={strategy}").json()["status"] == "ok"
    headers = {"Idempotency-Key": "order-1"}
    orders = [web.post("/order", json={"sku": "lamp"}, headers=headers).json() for _ in range(2)]
    assert [each["replayed"] for each in orders] == [False, True]
    assert bank.outcome(bank.stock("lamp"), "web:guest:order-1")
    assert web.post("/order?sku=lamp&user=eve", headers=headers).json()["status"] == "insufficient"
    assert web.get("/stock?sku=lamp").json() == {"level": 0}
    refused = web.post("/order?sku=lamp")
    assert (refused.status_code, refused.json()["status"]) == (409, "insufficient")
    assert web.post("/order?sku=lamp&strategy=sql").status_code == 422
    bank.stock("lamp").delete()


def test_status_codes_of_server_errors(server, monkeypatch):
    testclient = pytest.importorskip("fastapi.testclient")
    with redis.Redis.from_url(server.url) as raw, Client(server.url) as bank:
        raw.set(bank.keys("broken")["balance"], "12.5")
    monkeypatch.setenv("REDIS_CONN", server.url)
    with testclient.TestClient(load_app(monkeypatch)) as web:
        assert web.post("/withdraw_lua", json={"user": "broken", "amount": 1}).status_code == 500
    monkeypatch.setenv("REDIS_CONN", "unix:///nobody/listens/here")
    with testclient.TestClient(load_app(monkeypatch)) as web:
        assert web.get("/health").status_code == 503
        response = web.post("/withdraw_lua", json={"user": "ann", "amount": 3})
        assert response.status_code == 503
        assert "/nobody/listens/here" in response.json()["detail"]
