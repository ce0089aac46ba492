"""docs/how-to/fastapi.md: a payment is charged once, whatever happens to its first request."""

import os
import re
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest
from shared.network.proxy import Proxy
from shared.timing.waiting import wait_until

httpx = pytest.importorskip("httpx")
pytest.importorskip("fastapi")
pytest.importorskip("uvicorn")


@pytest.fixture
def serve(start_in_project, project, own_server):
    """Start the application in a web server, and return the process and its URL."""

    def serve(timeout=30, server=own_server):
        (project / "output.txt").unlink(missing_ok=True)
        url = f"{server.url}?timeout={timeout}"
        program = start_in_project("uvicorn", "shop:app", "--port", "0", REDISLOCK_URL=url)
        found = wait_until(lambda: re.search(r"running on (\S+)", (project / "output.txt").read_text()), 20)
        return program, found[1]

    return serve


def pay(url, cents=990, key="order-17"):
    return httpx.post(
        f"{url}/payments/alice", json={"cents": cents}, headers={"Idempotency-Key": key}, timeout=20
    )


def test_commands_print_what_the_page_says(page, serve, start_in_project, project):
    _, url = serve()
    (project / "output.txt").unlink()
    commands = page("fastapi.md")["sh"][-1].replace("localhost:8000", url)
    assert start_in_project("sh", "-ec", commands).wait(20) == 0
    assert (project / "output.txt").read_text().count(page("fastapi.md")["json"][0].strip()) == 2


def test_simultaneous_requests_are_charged_once(serve, bank):
    _, url = serve()
    with ThreadPoolExecutor(16) as threads:
        responses = list(threads.map(lambda _: pay(url), range(32)))
    assert {(each.status_code, each.text) for each in responses} == {(200, '{"balance":4010}')}
    assert bank.balance("alice") == 4010


def test_customer_cannot_use_up_the_id_of_a_fee(serve, bank):
    assert pay(serve()[1], 990, "fee-2027-01").status_code == 200
    assert bank.withdraw("alice", 990, idempotency_key="fee-2027-01")
    assert bank.balance("alice") == 5000 - 2 * 990


def test_refusals(serve, bank):
    _, url = serve()
    assert [pay(url, 6000).status_code for _ in range(2)] == [409, 409]
    bank.deposit("alice", 2000)
    assert pay(url, 6000).json() == {"detail": "insufficient"}  # as the page says: the old key stays refused
    assert pay(url, 6000, "order-18").json() == {"balance": 1000}
    assert pay(url, 500, "order-18").status_code == 422
    assert pay(url, -500, "order-19").status_code == 422
    assert bank.balance("alice") == 1000


@pytest.mark.redis_6
def test_browser_is_not_told_to_repeat_a_partly_applied_payment(serve, bank, own_raw, project):
    _, url = serve()
    own_raw.zadd(bank.keys("alice")["reservations"], {"45 expired": 1})
    own_raw.execute_command("ACL", "SETUSER", "default", "-incrby", "-zadd")
    assert pay(url).status_code == 424
    assert "PartlyAppliedError" in (project / "output.txt").read_text()


def test_request_without_a_reply_of_redis_is_repeated(serve, bank, own_server, project):
    _, url = serve(timeout=2)
    assert pay(url, 10, "order-16").status_code == 200
    os.kill(own_server.pid, signal.SIGSTOP)
    try:
        assert pay(url).status_code == 500
        wait_until(lambda: "OutcomeUnknownError" in (project / "output.txt").read_text())
    finally:
        os.kill(own_server.pid, signal.SIGCONT)
    assert pay(url).json() == {"balance": 4000}
    assert bank.balance("alice") == 4000


@pytest.mark.timing
def test_request_is_repeated_after_the_web_server_was_killed(serve, bank, own_server):
    with Proxy(own_server.port) as proxy, ThreadPoolExecutor(1) as thread:
        program, url = serve(server=proxy)
        assert pay(url, 10, "order-16").status_code == 200
        proxy.hold("reply")
        response = thread.submit(pay, url)
        wait_until(lambda: bank.balance("alice") == 4000)  # Redis has received it
        assert program.poll() is None
        program.kill()
        with pytest.raises(httpx.TransportError):
            response.result(10)
    assert pay(serve()[1]).json() == {"balance": 4000}
    assert bank.balance("alice") == 4000
