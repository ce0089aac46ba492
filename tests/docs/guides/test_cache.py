"""docs/how-to/locks.md, "Caches": one request computes an entry, and the others get the old one or wait."""

import json
from collections import Counter

import pytest
from shared.timing.waiting import wait_until

# For each line of input, sends 25 requests at the same time and prints what they got.
REQUESTS = """
import json, sys, threading
from concurrent.futures import ThreadPoolExecutor

def request(_):
    ready.wait()
    try:
        return str(get_prices("DE")["at"])
    except Exception as error:
        return type(error).__name__

ready = threading.Barrier(25)
with ThreadPoolExecutor(25) as threads:
    while sys.stdin.readline():
        print(json.dumps(list(threads.map(request, range(25)))))
"""
QUERY = "import time; time.sleep(0.5); assert not client.balance('broken')"
WITHOUT_REDIS = """
import redislock

print(get_prices("DE"))
input()
try:
    get_prices("DE")
except redislock.TimeoutError:
    print(get_prices.__wrapped__("DE"))
"""


def snippet_with(page, text):
    (code,) = (each for each in page("locks.md")["python"] if text in each)
    return code


@pytest.fixture
def start_web_server(page, start_python):
    """Start a program with the code of the page and a query that takes 0.5 s."""

    def start(options="lease=1"):
        code = snippet_with(page, "def get_prices").replace("lease=5", options)
        return start_python(code.replace("    return", f"    {QUERY}\n    return") + REQUESTS)

    return start


def start_requests(*web_servers):
    for each in web_servers:
        each.stdin.write("\n")
        each.stdin.flush()


def send_requests(*web_servers):
    """Return how many requests got which answer."""
    start_requests(*web_servers)
    return Counter(answer for each in web_servers for answer in json.loads(each.stdout.readline()))


def make_stale(raw):
    """Let 61 seconds of the entry's lifetime pass."""
    assert raw.expire("{prices:DE}:redislock:once", 60 + 300 - 61)


@pytest.mark.timing
def test_one_of_a_hundred_requests_asks_the_database(start_web_server, raw):
    web_servers = [start_web_server() for _ in range(4)]
    ((old, count),) = send_requests(*web_servers).items()
    assert count == 100
    assert send_requests(*web_servers) == {old: 100}
    make_stale(raw)
    answers = send_requests(*web_servers)
    assert answers.pop(old) == 99
    assert send_requests(*web_servers) == dict.fromkeys(answers, 100)


@pytest.mark.timing
def test_others_get_the_old_entry_if_the_query_fails(start_web_server, raw, bank):
    web_server = start_web_server()
    (old,) = send_requests(web_server)
    make_stale(raw)
    bank.init("broken", 1)
    assert send_requests(web_server) == {old: 24, "AssertionError": 1}
    bank.init("broken", 0)
    assert send_requests(web_server)[old] == 24


@pytest.mark.timing
def test_requests_try_one_after_the_other_if_there_is_no_old_entry(start_web_server, bank):
    bank.init("broken", 1)
    answers = send_requests(start_web_server("wait=1.2"))
    assert answers.keys() == {"TimeoutError", "AssertionError"}
    assert 1 < answers["AssertionError"] < 5


@pytest.mark.timing
@pytest.mark.parametrize("has_old_entry", [True, False])
def test_another_request_asks_the_database_if_a_process_dies(start_web_server, raw, has_old_entry):
    dying, other = start_web_server(), start_web_server()
    if has_old_entry:
        (old,) = send_requests(dying, other)
        make_stale(raw)
    start_requests(dying)
    wait_until(lambda: raw.exists("{prices:DE}:redislock:turn"))
    dying.kill()
    if has_old_entry:
        assert send_requests(other) == {old: 25}
        wait_until(lambda: send_requests(other) != {old: 25})
    else:
        assert list(send_requests(other).values()) == [25]


def test_forget(page, start_web_server, bank):
    web_server = start_web_server()
    (old,) = send_requests(web_server)
    exec(snippet_with(page, ".forget()"), {"client": bank})
    ((new, count),) = send_requests(web_server).items()
    assert new != old
    assert count == 25


def test_query_without_redis(page, start_python, own_server):
    code = snippet_with(page, "def get_prices").replace("Client()", "Client(timeout=2)")
    program = start_python(code + WITHOUT_REDIS)
    assert "lamp" in program.stdout.readline()
    own_server.kill()
    output = program.communicate("\n", timeout=30)[0]
    assert "lamp" in output
    assert program.returncode == 0, output


def test_pydantic_codec(page, start_python, bank):
    code = snippet_with(page, "# products.py\n")
    for cents in ("990", "5"):  # the second program gets the result of the first
        program = start_python(code.replace("990", cents) + 'print(get_products("DE"))')
        output = program.communicate(timeout=60)[0]
        assert output.strip() == "[Product(name='lamp', cents=990)]"
