"""The examples with reservations and quotas stay exact while 64 callers use them at the same time."""

import asyncio
import contextlib
import http.client
import importlib.util
import json
import re
import socket
import sys
import threading
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
from shared.examples.web_application import serve_in_thread
from shared.network.proxy import Proxy
from shared.processes.programs import start
from shared.timing.waiting import wait_until

import redislock

EXAMPLES = Path(__file__).parents[3] / "examples"
CALLERS = 64


@pytest.fixture
def bank(blocking_client):
    """A client of the server that the examples use."""
    return blocking_client


@pytest.fixture
def load_example(server, monkeypatch, tmp_path):
    """Import a program from examples/ and let it use the shared server."""
    monkeypatch.setenv("REDISLOCK_URL", server.url)
    monkeypatch.chdir(tmp_path)

    def load(name):
        spec = importlib.util.spec_from_file_location(name, EXAMPLES / f"{name}.py")
        module = importlib.util.module_from_spec(spec)
        spec.loader.exec_module(module)
        return module

    return load


# --- The metering gateway -------------------------------------------------------------------------


@pytest.fixture
def gateway(load_example, monkeypatch):
    """The gateway. Its model repeats the prompt, but stops before the word "wait"."""
    pytest.importorskip("fastapi")
    gateway = load_example("metering_gateway")
    repeat = gateway.model

    async def model(prompt):
        async for token in repeat(prompt):
            if token == "wait ":
                await asyncio.Event().wait()  # until the client disconnects
            yield token

    monkeypatch.setattr(gateway, "model", model)
    return gateway


@contextlib.contextmanager
def ask(port, user, prompt, key):
    """Send a prompt and return the response. At the end, the client disconnects."""
    headers = {"Content-Type": "application/json", "Idempotency-Key": str(key)}
    with contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=60)) as connection:
        connection.request("POST", f"/ask/{user}", json.dumps({"prompt": prompt}), headers)
        with connection.getresponse() as response:
            yield response


def test_gateway_names_the_limit_that_refuses(gateway, bank, user, monkeypatch):
    def find_budgets(client, api_key):
        return [api_key, client.quota(f"team:{user}", 60)]

    monkeypatch.setattr(gateway, "find_budgets", find_budgets)
    bank.init(user, 10_000)
    with serve_in_thread(gateway.app) as port, ask(port, user, "word wait", 1) as first:
        assert first.read(5) == b"word "
        with ask(port, user, "word", 2) as second:
            assert second.status == 402
            assert json.load(second)["detail"] == {"limit": f"team:{user}", "balance": 10, "needed": 50}


def test_gateway_charges_exactly_for_the_tokens_that_it_sent(gateway, bank, user):
    bank.init(user, 10_000)

    def call(number):
        tokens, disconnects = 1 + number % 5, number % 2 == 1
        text = b"word " * tokens
        with ask(port, user, text.decode() + "wait" * disconnects, number) as response:
            assert response.status == 200
            assert response.read(len(text) if disconnects else None) == text
        return tokens

    with serve_in_thread(gateway.app) as port, ThreadPoolExecutor(CALLERS) as callers:
        sent = sum(callers.map(call, range(CALLERS)))
    assert bank.balance(user) == 10_000 - sent
    assert not bank.reservations(user).open


def test_gateway_accepts_no_more_requests_than_the_budget_allows(gateway, bank, user):
    bank.init(user, 40 * gateway.MAX_TOKENS)
    all_asked = threading.Barrier(CALLERS)

    def call(number):
        with ask(port, user, "word wait", number) as response:
            if response.status == 200:
                assert response.read(5) == b"word "
            else:
                assert json.load(response)["detail"]["balance"] == 0
            all_asked.wait(60)
        return response.status

    with serve_in_thread(gateway.app) as port, ThreadPoolExecutor(CALLERS) as callers:
        assert Counter(callers.map(call, range(CALLERS))) == {200: 40, 402: 24}
    assert bank.balance(user) == 40 * gateway.MAX_TOKENS - 40
    assert not bank.reservations(user).open


def test_gateway_does_not_know_a_missing_account(gateway, user):
    with serve_in_thread(gateway.app) as port, ask(port, user, "word", "key") as response:
        assert response.status == 404


def test_gateway_answers_and_charges_a_repeated_request_once(gateway, bank, user):
    bank.init(user, 10_000)

    def call(_):
        with ask(port, user, "two words", "the same key") as response:
            response.read()
        return response.status

    with serve_in_thread(gateway.app) as port, ThreadPoolExecutor(CALLERS) as callers:
        assert Counter(callers.map(call, range(CALLERS))) == {200: 1, 409: 63}
        assert call(None) == 409  # the first request has ended
        wait_until(lambda: bank.balance(user) == 10_000 - 2)
        assert bank.refund(user, f"ask:{user}:the same key", idempotency_key="undo")
        assert call(None) == 409
    assert bank.balance(user) == 10_000
    assert not bank.reservations(user).open


@pytest.mark.parametrize("repetitions", [0, 1])
def test_gateway_accepts_a_key_again_if_nothing_was_sent(gateway, bank, user, repetitions):
    bank.init(user, 10_000)
    with serve_in_thread(gateway.app) as port:
        with ask(port, user, "wait", "key") as response:
            assert response.status == 200
            for _ in range(repetitions):
                with ask(port, user, "word", "key") as repeated:
                    assert repeated.status == 409
        wait_until(lambda: not bank.reservations(user).open)
        with ask(port, user, "word", "key") as response:
            assert response.read() == b"word "
    assert bank.balance(user) == 10_000 - 1


def test_gateway_does_not_prolong_the_reservation_of_a_dead_process(gateway, bank, user):
    bank.init(user, 10_000)
    assert bank.reserve(dict.fromkeys(gateway.find_budgets(bank, user), 50), f"ask:{user}:key", hold=100)
    with serve_in_thread(gateway.app) as port, ask(port, user, "word", "key") as response:
        assert response.status == 409
    assert bank.outcome(user, f"ask:{user}:key").expires_in <= 100


@pytest.mark.ci
def test_gateway_charges_for_answers_that_its_shutdown_interrupts(gateway, bank, user):
    bank.init(user, 10_000)
    with contextlib.ExitStack() as clients:
        with serve_in_thread(gateway.app, timeout_graceful_shutdown=0) as port:
            for number in range(CALLERS):
                response = clients.enter_context(ask(port, user, "word wait", number))
                assert response.read(5) == b"word "
        assert bank.balance(user) == 10_000 - CALLERS
        assert not bank.reservations(user).open


def test_guide_shows_the_code_of_the_gateway():
    page = (EXAMPLES.parent / "docs" / "how-to" / "metering.md").read_text(encoding="utf-8")
    core = re.search(r"## Streamed answers.*?```python\n(.*?)```", page, re.DOTALL)[1]
    assert core in (EXAMPLES / "metering_gateway.py").read_text(encoding="utf-8")


def send_prompt(port, user, prompt):
    """Return a connection on which a request was sent, and nothing was read."""
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=60)
    headers = {"Content-Type": "application/json", "Idempotency-Key": "key"}
    connection.request("POST", f"/ask/{user}", json.dumps({"prompt": prompt}), headers)
    return contextlib.closing(connection)


def charges(gateway, bank, user):
    """Check that nothing is reserved, and return what each budget has paid."""
    budgets = gateway.find_budgets(bank, user)
    assert not bank.reservations(user).open
    return [10_000 - bank.balance(user), *(each.peek().used for each in budgets[1:])]


@pytest.fixture
def own_budgets(gateway, bank, user, monkeypatch):
    """Give the user 10,000 credits, and a quota that no other test uses."""
    monkeypatch.setattr(gateway, "find_budgets", lambda client, key: [key, client.quota(key, 99, per=None)])
    bank.init(user, 10_000)


@pytest.mark.usefixtures("own_budgets")
@pytest.mark.parametrize("tokens", range(4))
def test_client_disconnects_after_each_token(gateway, bank, user, tokens):
    with serve_in_thread(gateway.app) as port:
        with ask(port, user, "word " * tokens + "wait" + " word" * (3 - tokens), "key") as response:
            for _ in range(tokens):
                assert response.read(5) == b"word "
        wait_until(lambda: not bank.reservations(user).open)
        assert charges(gateway, bank, user) == [tokens, tokens]


@pytest.fixture
def proxy(server, monkeypatch, gateway):
    """A proxy between the gateway and Redis."""
    with Proxy(server.port) as proxy:
        monkeypatch.setenv("REDISLOCK_URL", proxy.url)
        yield proxy


@pytest.mark.usefixtures("own_budgets")
def test_client_disconnects_before_the_first_byte(gateway, bank, user, proxy):
    with serve_in_thread(gateway.app) as port:
        with ask(port, user, "", "connects and loads the scripts") as response:
            response.read()
        wait_until(lambda: all(each.done() for each in list(gateway.requests)))
        proxy.hold("reply")
        with send_prompt(port, user, "two words") as connection:
            wait_until(lambda: bank.reservations(user).open)
            connection.sock.shutdown(socket.SHUT_WR)
            assert connection.sock.recv(1) == b""  # uvicorn has noticed it
        proxy.release()
        wait_until(lambda: not bank.reservations(user).open)
        assert charges(gateway, bank, user) == [0, 0]


@pytest.mark.usefixtures("own_budgets")
@pytest.mark.parametrize("end", ["disconnect", pytest.param("time limit", marks=pytest.mark.ci)])
def test_stream_ends_while_it_is_suspended_at_yield(gateway, bank, user, monkeypatch, end):
    suspended = threading.Event()

    async def model(_):
        yield "x" * 2**25  # fills all buffers, because the client does not read
        suspended.set()
        yield "word "
        await asyncio.Event().wait()

    monkeypatch.setattr(gateway, "model", model)
    assert gateway.MAX_SECONDS < gateway.HOLD
    if end == "time limit":
        monkeypatch.setattr(gateway, "MAX_SECONDS", 2)
    with serve_in_thread(gateway.app) as port, send_prompt(port, user, "word") as connection:
        assert suspended.wait(60)
        if end == "disconnect":
            connection.close()
        wait_until(lambda: not bank.reservations(user).open)
    # After a disconnect, uvicorn accepts the waiting token without an error.
    assert charges(gateway, bank, user) in ([[1, 1], [2, 2]] if end == "disconnect" else [[1, 1]])


@pytest.mark.usefixtures("own_budgets")
def test_shutdown_interrupts_confirm(gateway, bank, user, proxy, monkeypatch):
    confirming, charge = threading.Event(), gateway.charge
    monkeypatch.setattr(gateway, "charge", lambda *arguments: confirming.set() or charge(*arguments))

    def release_when_the_request_is_cancelled(tasks):
        wait_until(lambda: all(each.done() for each in tasks))
        proxy.release()

    with ThreadPoolExecutor(1) as thread:
        with serve_in_thread(gateway.app, timeout_graceful_shutdown=0) as port:
            with ask(port, user, "word wait", "key") as response:
                assert response.read(5) == b"word "
                proxy.hold("request")
            wait_until(confirming.is_set)
            released = thread.submit(release_when_the_request_is_cancelled, list(gateway.requests))
        assert charges(gateway, bank, user) == [1, 1]
        released.result()


WITH_A_LONG_TOKEN = """
import socket, sys, uvicorn

sys.path.append(sys.argv[1])
import metering_gateway as gateway

async def model(prompt):
    yield "x" * 2**25
    print("suspended", flush=True)
    yield "word "

gateway.model = model
listener = socket.create_server(("127.0.0.1", 0))
print(listener.getsockname()[1], flush=True)
config = uvicorn.Config(gateway.app, ws="none", log_level="critical", timeout_graceful_shutdown=0)
uvicorn.Server(config).run([listener])
"""


@pytest.mark.ci
@pytest.mark.usefixtures("gateway")
def test_sigterm_while_the_stream_is_suspended_at_yield(server, bank, user):
    """uvicorn ends its process with the signal, so the functions of `atexit` do not run."""
    pytest.importorskip("uvicorn")
    bank.init(user, 10_000)
    web = start([sys.executable, "-c", WITH_A_LONG_TOKEN, EXAMPLES], REDISLOCK_URL=server.url)
    with send_prompt(int(web.stdout.readline()), user, "word"):
        assert web.stdout.readline() == "suspended\n"
        web.terminate()
        web.communicate(timeout=60)
    assert bank.balance(user) == 10_000 - 1
    assert not bank.reservations(user).open


def test_gateway_logs_a_failed_charge(gateway, bank, user, monkeypatch, caplog):
    async def confirm(*_, **__):
        raise redislock.OutcomeUnknownError("no reply")

    bank.init(user, 10_000)
    monkeypatch.setattr(gateway.Reservation, "confirm", confirm)
    with serve_in_thread(gateway.app) as port, ask(port, user, "two words", "key") as response:
        response.read()
    (record,) = (each for each in caplog.records if each.name == "metering_gateway")
    assert "2 tokens may not be charged" in record.message
    assert user in record.message
    assert "no reply" in record.exc_text


# --- The cart -------------------------------------------------------------------------------------


def test_carts_are_never_oversold_and_repeated_webhooks_change_nothing(load_example, bank, user):
    shop = load_example("cart")
    tee, cap = f"{user}-tee", f"{user}-cap"
    bank.stock(tee).set(50)
    bank.stock(cap).set(40)

    def cart(number):
        names = (tee, cap) if number % 2 else (cap, tee)
        return f"{user}-{number}", dict.fromkeys(names, 1)

    def check_out(number):
        return shop.check_out(*cart(number)) == "please pay"

    def on_payment(number):
        return shop.on_payment(*cart(number), "paid" if number in paid else "abandoned")

    with contextlib.closing(shop.client), ThreadPoolExecutor(CALLERS) as callers:
        reserved = callers.map(check_out, range(CALLERS))
        orders = [number for number, success in enumerate(reserved) if success]
        assert len(orders) == 40
        paid = set(orders[10:])
        # Each webhook arrives twice, at about the same time.
        assert Counter(callers.map(on_payment, [*orders, *orders])) == {"ordered": 60, "cancelled": 20}
    assert (bank.stock(tee).level(), bank.stock(cap).level()) == (50 - 30, 40 - 30)
    assert not bank.reservations(bank.stock(tee)).open


# --- The monthly quota ----------------------------------------------------------------------------


def test_quota_allows_exactly_the_limit_and_an_upgrade_the_rest(load_example, user, monkeypatch):
    mails = load_example("monthly_quota")
    monkeypatch.setattr(mails, "PLANS", {"free": 40, "pro": 50})
    with contextlib.closing(mails.client), ThreadPoolExecutor(CALLERS) as callers:
        for plan, allowed in ("free", 40), ("pro", 10):
            sent = callers.map(mails.send_mail, [user] * CALLERS, [plan] * CALLERS)
            assert Counter(sent) == {True: allowed, False: CALLERS - allowed}
