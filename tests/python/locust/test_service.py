"""locust/service.py puts load on web services, and finds out whether they lose money."""

import contextlib
import json
import re
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from importlib.util import find_spec
from types import SimpleNamespace
from urllib.parse import parse_qs, unquote, urlsplit

import pytest
from shared.examples.web_application import serve
from shared.locust.locust_runs import balance_of, in_one_and_two_processes, run_locust

pytestmark = [
    pytest.mark.gate,
    pytest.mark.skipif(
        not all(map(find_spec, ("locust", "fastapi", "uvicorn"))), reason="a package is not installed"
    ),
]


@pytest.fixture(scope="module")
def demo_app(server):
    """The URL of examples/demo_app.py."""
    with serve("demo_app", REDISLOCK_URL=server.url) as url:
        yield url


def run_service(host, *arguments, **options):
    return run_locust("--host", host, *arguments, file="service.py", **options)


@pytest.mark.parametrize(
    "arguments",
    [
        (),
        ("--send-as", "query", "--withdraw-path", "/withdraw"),
        pytest.param(("--processes", "2"), marks=pytest.mark.ci),
    ],
    ids=["JSON", "query", "two processes"],
)
def test_correct_service_passes(demo_app, server, user, arguments):
    run = run_service(demo_app, "--user-id", user, "--init-balance", "1000000", *arguments)
    assert "consistency check: passed\n" in run.log
    (count,) = run.requests.values()
    assert balance_of(server, user) == 1_000_000 - 3 * count < 1_000_000


@in_one_and_two_processes
def test_lost_money_fails_the_run(demo_app, user, processes):
    naive = ("--withdraw-path", "/withdraw_naive", "--user-id", user)
    run = run_service(demo_app, *naive, *processes, code=1)
    assert re.search(r"consistency check: lost [\d,]+: account", run.log)


@pytest.mark.ci
def test_refusals_are_no_errors_and_have_their_own_row(demo_app, user):
    run = run_service(f"{demo_app}/", "--user-id", user, "--init-balance", "30")
    assert run.ok("/withdraw_lua") == 10
    assert run.table()["/withdraw_lua"]["refused"] == run.requests["/withdraw_lua (refused)"] > 0
    assert "warning: requests were refused" in run.log
    run = run_service(demo_app, "--user-id", user, "--withdraw-path", "/withdraw_naive", code=1)
    assert "no withdrawal succeeded" in run.log


class OtherService(BaseHTTPRequestHandler):
    """A service with other paths, fields and status codes. It forgets to answer some withdrawals."""

    balances: dict[str, int]
    lock = threading.Lock()
    silent_every = 0
    calls = 0

    def log_message(self, *_):
        pass

    def reply(self, code, value):
        body = value if isinstance(value, bytes) else json.dumps(value).encode()
        self.send_response(code)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def do_GET(self):
        name = unquote(self.path.split("/")[2])
        if name in self.balances:
            self.reply(200, {"credit": self.balances[name]})
        else:
            self.reply(404, {})

    def do_POST(self):
        assert self.headers["Content-Length"] in (None, "0")
        address = urlsplit(self.path)
        name, (amount,) = unquote(address.path.split("/")[2]), parse_qs(address.query)["cents"]
        with self.lock:
            refused = self.balances[name] < int(amount)
            self.balances[name] -= 0 if refused else int(amount)
            OtherService.calls += 1
            silent = self.silent_every and self.calls % self.silent_every == 0
        if silent:
            self.close_connection = True
        else:
            self.reply(422 if refused else 201, {})


@contextlib.contextmanager
def running(handler):
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as web:
        thread = threading.Thread(target=web.serve_forever, args=[0.01])
        thread.start()
        yield f"http://127.0.0.1:{web.server_port}"
        web.shutdown()
        thread.join()


@pytest.fixture
def other_service(monkeypatch):
    monkeypatch.setattr(OtherService, "balances", {"ann/1": 100_000}, raising=False)
    with running(OtherService) as url:
        yield url


OTHER = (
    *("--withdraw-path", "/accounts/{user}/withdrawals", "--balance-path", "/accounts/{user}"),
    *("--amount-field", "cents", "--balance-field", "credit", "--send-as", "query"),
    *("--refused-codes", "402,422", "--user-id", "ann/1"),
)


def test_other_service_is_described_by_arguments(other_service):
    run = run_service(other_service, *OTHER, "--withdraw-amount", "25000", users=4)
    assert OtherService.balances == {"ann/1": 0}
    assert "consistency check: passed\n" in run.log


def test_withdrawal_without_a_response_has_an_unknown_outcome(other_service, monkeypatch):
    monkeypatch.setattr(OtherService, "silent_every", 5)
    run = run_service(other_service, *OTHER, users=4, code=1)
    assert re.search(r"consistency check: passed, [\d,]+ unknown\n", run.log)
    assert list(run.failures) == ["/accounts/{user}/withdrawals (unknown)"]


def test_own_classes_share_the_account_and_send_their_headers(other_service, monkeypatch):
    tokens = set()
    monkeypatch.setattr(OtherService, "log_message", lambda self, *_: tokens.add(self.headers["Token"]))
    source = """
        from redislock.locust import ServiceUser

        class First(ServiceUser):
            default_headers = {"Token": "t"}

        class Second(First):
            pass
    """
    run = run_locust("--host", other_service, *OTHER, file=None, source=source, users=4)
    assert "consistency check: passed\n" in run.log
    assert tokens == {"t"}


def test_missing_account_is_reported(other_service):
    run = run_service(other_service, *OTHER, "--user-id", "nobody", until=False, code=1)
    assert "create the account nobody: " in run.log


@pytest.fixture
def wallet():
    """A service for the default arguments. `balance` gets the number of withdrawals, and returns JSON."""
    state = SimpleNamespace(reads=[], posts=[], balance=lambda count: 10_000 - 3 * count, code=200, text=b"")

    class Wallet(OtherService):
        def do_GET(self):
            state.reads.append(self.path)
            self.reply(200, f'{{"balance": {state.balance(len(state.posts))}}}'.encode())

        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"] or 0))
            state.posts.append((self.path, body.decode()))
            self.reply(state.code, state.text)

    with running(Wallet) as state.url:
        yield state


def run_wallet(wallet, *arguments, **options):
    return run_service(wallet.url, *arguments, users=2, until={"requests": 4}, **options)


@pytest.mark.parametrize(
    ("send_as", "expected"),
    [
        ("json", ("/pay?v=2", '{"userId": "load-test", "amount": 3, "kind": "a&b", "instant": true}')),
        ("query", ("/pay?v=2&userId=load-test&amount=3&kind=a%26b&instant=true", "")),
    ],
)
def test_withdrawals_have_constant_fields(wallet, send_as, expected):
    fields = ("--withdraw-fields", '{"kind": "a&b", "instant": true}')
    assert run_wallet(wallet, *fields, "--withdraw-path", "/pay?v=2", "--send-as", send_as).check == "passed"
    assert set(wallet.posts) == {expected}


@pytest.mark.parametrize(
    ("fields", "expected"),
    [
        ("key=s3same", "must be a JSON object"),
        ('"s3same"', "must be a JSON object"),
        ('{"amount": "s3same"}', "must not contain 'amount'"),
    ],
)
@pytest.mark.ci
def test_invalid_constant_fields_are_refused(wallet, fields, expected):
    run = run_wallet(wallet, "--withdraw-fields", fields, code=2)
    assert f"--withdraw-fields (WITHDRAW_FIELDS) {expected}" in run.message()
    assert "s3same" not in run.log
    assert wallet.reads == wallet.posts == []


def test_path_can_have_a_query(wallet):
    run_wallet(wallet, "--balance-path", "/balance?currency=EUR")
    assert set(wallet.reads) == {"/balance?currency=EUR&userId=load-test"}


@pytest.mark.parametrize("template", ["{}.10", '"{}.50"'])
@pytest.mark.ci
def test_balance_can_be_a_decimal(wallet, template):
    wallet.balance = lambda count: template.format(10_000 - 3 * count)
    assert run_wallet(wallet).check == "passed"


@pytest.mark.parametrize(("start", "lost"), [(".50", "0.25"), ("." + "0" * 29 + "1", "0.74" + "9" * 28)])
def test_decimal_balances_are_compared_and_shown_exactly(wallet, start, lost):
    wallet.balance = lambda count: f"{10_000 - 3 * count}{'.75' if count else start}"
    check = run_wallet(wallet, code=1).check
    end = f"{10_000 - 3 * len(wallet.posts):,}"
    assert check == f"lost {lost}: account load-test: balance is {end}.75, expected {end}{start}"


@pytest.mark.parametrize("balance", ["NaN", '"12,50"', "null"])
@pytest.mark.ci
def test_balance_that_is_no_number_is_reported(wallet, balance):
    wallet.balance = lambda _: balance
    run = run_service(wallet.url, until=False, code=1)
    assert f'returned no balance: {{"balance": {balance}}}; check --balance-field' in run.check


@in_one_and_two_processes
@pytest.mark.parametrize("code", [409, 422])
@pytest.mark.ci
def test_first_response_is_shown_if_no_request_succeeds(wallet, code, processes):
    wallet.balance, wallet.code, wallet.text = lambda _: 100, code, b"<b>kind</b> is\nmissing\xff"
    run = run_wallet(wallet, *processes, code=1)
    assert run.check.endswith(f"; the first response to a withdrawal: {code} <b>kind</b> is\\nmissing\ufffd")
    assert "higher balances" not in run.log


@pytest.mark.ci
def test_first_response_is_also_shown_if_failed_requests_move_money(wallet):
    wallet.code = 303
    assert re.fullmatch(
        r"lost \d+: .*; the first response to a withdrawal: 303", run_wallet(wallet, code=1).check
    )


@pytest.mark.parametrize("path", ["withdrawal", "balance"])
@pytest.mark.ci
def test_response_is_shown_without_secrets(wallet, path):
    text = '"wrong s3same\\/0pen or t0ps3cret"'
    wallet.balance, wallet.code, wallet.text = lambda _: text if path == "balance" else 1, 401, text.encode()
    source = """
        from redislock.locust import ServiceUser

        class Customer(ServiceUser):
            default_headers = {"Authorization": "Bearer s3same/0pen"}
    """
    arguments = ("--host", wallet.url, "--withdraw-fields", '{"key": "t0ps3cret"}')
    run = run_locust(*arguments, file=None, source=source, users=2, code=1)
    assert "wrong ***\\/*** or ***" in run.check
    assert not re.search("s3same|0pen|t0ps3cret", run.log + run.output)


@pytest.mark.ci
def test_secrets_without_long_words_are_hidden_in_each_encoding(wallet):
    wallet.balance, wallet.code = lambda _: 1, 401
    wallet.text = rb"wrong 12-34-56, s%C3%BC%C3%9F%2F1 or s\u00fc\u00df/1"
    run = run_wallet(
        wallet, "--withdraw-fields", '{"pin": "12-34-56", "password": "s\\u00fc\\u00df/1"}', code=1
    )
    assert run.check.endswith("401 wrong ***, *** or ***")


def test_balance_that_has_not_moved_fails_and_names_possible_causes(wallet):
    wallet.balance = lambda _: 10_000
    assert re.fullmatch(r"lost \d+: .*not moved.* cache .* queue .*", run_wallet(wallet, code=1).check)
