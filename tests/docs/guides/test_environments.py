"""docs/how-to/environments.md: workers of web servers, frozen or copied Lambda functions, Jupyter kernels."""

import ctypes
import json
import os
import re
import signal
import sysconfig
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import redis
from shared.timing.waiting import at_most, in_background, wait_until

from redislock import Client
from redislock._tools.servers.redis import check_port

httpx = pytest.importorskip("httpx")
pytest.importorskip("flask")
pytest.importorskip("gevent")
pytest.importorskip("gunicorn")
nbformat = pytest.importorskip("nbformat")
nbclient = pytest.importorskip("nbclient")
jupyter_client = pytest.importorskip("jupyter_client")
pytest.importorskip("ipykernel")

# --- gunicorn ---------------------------------------------------------------------------------------

# Invoices get numbers from a file. Without the lock, some would get the same number.
SLOW_WORK = """
import time
from pathlib import Path
from flask import request
import invoices
from invoices import app

def write_invoice(customer):
    number = int(Path("number").read_text()) + 1
    time.sleep(float(request.args["seconds"]))
    Path("number").write_text(str(number))
    return str(number)

invoices.write_invoice = write_invoice
"""


@pytest.fixture
def serve(start_in_project, project):
    """Start gunicorn with the configuration of the page, and return the process and its URL."""
    (project / "slow.py").write_text(SLOW_WORK)
    (project / "number").write_text("0")
    with (project / "gunicorn.conf.py").open(
        "a"
    ) as settings:  # a worker may ignore signals until it is ready
        settings.write("\ndef post_worker_init(worker):\n    print('ready')\n")

    def serve(*options, app="slow:app"):
        program = start_in_project("gunicorn", "--bind", "127.0.0.1:0", *options, app)
        log = project / "output.txt"
        wait_until(lambda: log.read_text().count("ready") == 2)
        return program, re.search(r"Listening at: (\S+)", log.read_text())[1]

    return serve


def post(url, seconds):
    return httpx.post(f"{url}/invoices/acme?seconds={seconds}", timeout=20)


def test_command(page, serve, start_in_project, project):
    _, url = serve(app="invoices:app")
    command = page("environments.md")["sh"][-1].replace("localhost:8000", url)
    assert start_in_project("sh", "-ec", command).wait(20) == 0
    assert (project / "output.txt").read_text().endswith("invoice for acme\n")


def test_greenlets_of_all_workers_wait_for_the_lock(serve, own_server):
    _, url = serve()
    with ThreadPoolExecutor(16) as threads:
        numbers = [each.text for each in threads.map(lambda _: post(url, 0.02), range(32))]
    assert sorted(map(int, numbers)) == list(range(1, 33))
    with Client(own_server.url) as client, client.lock("invoice:acme"):
        assert post(url, 0).status_code == 503


def test_sigterm_lets_requests_finish(serve, raw):
    program, url = serve()
    response = in_background(lambda: post(url, 1.5))
    wait_until(lambda: raw.exists("invoice:acme"))
    program.terminate()
    assert response.result(20).text == "1"
    assert program.wait(20) == 0
    assert not raw.exists("invoice:acme")


@pytest.mark.parametrize(
    ("restart", "released"), [(signal.SIGTERM, False), (signal.SIGHUP, True)], ids=["SIGTERM", "SIGHUP"]
)
def test_locks_of_requests_that_take_too_long(serve, raw, restart, released):
    program, url = serve("--graceful-timeout", "1")
    response = in_background(lambda: post(url, 60))
    wait_until(lambda: raw.exists("invoice:acme"))
    program.send_signal(restart)
    with pytest.raises(httpx.TransportError):
        response.result(20)
    if released:
        wait_until(lambda: not raw.exists("invoice:acme"))
    else:
        assert 0 < raw.pttl("invoice:acme") <= 10_000


# --- uWSGI ------------------------------------------------------------------------------------------

# Each account has another balance, so a reply for another worker is noticed.
CALL_AT_IMPORT = """
import os
from redislock import Client

client = Client()
with client.lock("import"):
    client.init("rich", 1_000_000)

def application(environ, start_response):
    user = environ["QUERY_STRING"]
    client.init(user, int(user))
    with client.lock(user):
        for _ in range(20):
            assert client.withdraw("rich", 1).status == "ok"
            refused = client.withdraw(user, 1000)
            assert (refused.status, refused.balance) == ("insufficient", int(user))
    start_response("200 OK", [])
    return [str(os.getpid()).encode()]
"""


@pytest.mark.parametrize("threads", [(), ("--threads", "4")], ids=["without threads", "with threads"])
def test_workers_of_uwsgi_get_their_own_replies(start_in_project, project, bank, threads):
    if not Path(sysconfig.get_path("scripts"), "pyuwsgi").exists():
        pytest.skip("uWSGI is not installed: pip install --group guides")
    (project / "shop.py").write_text(CALL_AT_IMPORT)
    options = "--http-socket", "127.0.0.1:0", "--wsgi-file", "shop.py", "--processes", "4"
    start_in_project("pyuwsgi", *options, *threads)
    log = project / "output.txt"
    wait_until(lambda: "spawned uWSGI worker 4" in log.read_text())
    url = "http://" + re.search(r"bound to TCP address (\S+)", log.read_text())[1]

    workers, users = set(), []

    def several_workers_have_answered():
        batch = range(len(users), len(users) + 64)
        users.extend(batch)
        with httpx.Client(timeout=20, headers={"Connection": "close"}) as web, ThreadPoolExecutor(16) as pool:
            responses = pool.map(lambda user: web.get(f"{url}/?{user % 1000}"), batch)
            workers.update(response.raise_for_status().text for response in responses)
        return len(workers) > 1

    wait_until(several_workers_have_answered)
    assert bank.balance("rich") == 1_000_000 - 20 * len(users)


# --- AWS Lambda -------------------------------------------------------------------------------------

# Calls the handler for each event, as Lambda's runtime does.
RUNTIME = """
import json, sys

def serve(events):
    for event in events:
        try:
            handler(json.loads(event), None)
        except Exception as error:
            print(type(error).__name__)
        print("end")
"""
# Like SnapStart, _Fork copies the memory of a process. Unlike os.fork, it does not tell libraries about this.
SNAPSTART = """
import ctypes, os

for _ in range(3):
    if ctypes.CDLL(None)._Fork() == 0:
        serve(sys.argv[1:])
        os._exit(0)
for _ in range(3):
    os.wait()
"""
# Changes are lost if two functions do this at the same time.
ADD_ONE = """
import time
from pathlib import Path

def add_one(file):
    lines = int(Path(file).read_text())
    time.sleep(0.01)
    Path(file).write_text(str(lines + 1))
"""


@pytest.fixture
def programs(page):
    """The programs of the page by name. Their lease is 1 s, so that the tests need not wait for 5 s."""
    codes = page("environments.md")["python"]
    return {code.split()[1]: code.replace("lease=5", "lease=1") for code in codes if code[0] == "#"}


@pytest.fixture
def start_function(programs, start_python, own_server):
    """Start a program that handles events. `job` is done where the page says "here"."""
    with redis.Redis.from_url(own_server.url) as admin:
        admin.config_set("timeout", 1)  # the server closes connections after a second without requests

    def start(name, *events, job="pass", runtime="serve(sys.stdin)"):
        code = programs[name].replace("  # here:", f"; {job}  # here:")
        return start_python(code + RUNTIME + runtime, *map(json.dumps, events))

    return start


def message(*ids):
    """Return an event with orders for 30 cents."""
    return {"Records": [{"body": json.dumps({"id": each, "user": "alice", "cents": 30})} for each in ids]}


def send(function, event):
    """Let a function handle an event."""
    function.stdin.write(json.dumps(event) + "\n")
    function.stdin.flush()


def output_of(function):
    """Return what a function has printed for an event."""
    return "".join(iter(function.stdout.readline, "end\n"))


def test_order_is_charged_once_if_its_message_arrives_again_after_a_pause(start_function, bank, own_server):
    function = start_function("handler.py")
    send(function, message("order-1"))
    assert output_of(function) == "order-1 ok\n"
    bank.close()
    function.send_signal(signal.SIGSTOP)

    def connections_are_closed():
        with redis.Redis.from_url(own_server.url) as raw:
            return len(raw.client_list()) == 1

    wait_until(connections_are_closed)
    function.send_signal(signal.SIGCONT)
    send(function, message("order-1", "order-2"))
    assert output_of(function) == "order-1 ok\norder-2 ok\n"
    with Client(own_server.url) as client:
        assert client.balance("alice") == 5000 - 2 * 30


def test_event_with_an_order_without_an_id_charges_nothing(start_function, bank):
    function = start_function("handler.py")
    for missing in (None, ""):
        send(function, message("order-1", missing))
        assert output_of(function) == "ValueError\n"
    assert bank.balance("alice") == 5000


def test_frozen_function_holds_no_lock(start_function, bank):
    function = start_function("report.py")
    send(function, {})
    assert output_of(function) == "updating report.csv\n"
    function.send_signal(signal.SIGSTOP)
    with bank.try_lock("report.csv"):
        time.sleep(1.5)  # longer than the lease of the function
    function.send_signal(signal.SIGCONT)
    send(function, {})
    assert function.communicate(timeout=30)[0] == "updating report.csv\nend\n"  # and no warning


def test_lock_of_a_killed_function_is_free_after_its_lease(start_function):
    killed = start_function("report.py", job="import time; time.sleep(60)")
    send(killed, {})
    assert killed.stdout.readline() == "updating report.csv\n"
    other = start_function("report.py")
    send(other, {})
    assert output_of(other) == "LockBusyError\n"
    killed.kill()
    send(other, {})
    assert output_of(other) == "updating report.csv\n"


@pytest.mark.skipif(not hasattr(ctypes.CDLL(None), "_Fork"), reason="the C library has no _Fork")
def test_copies_of_a_process_exclude_each_other(start_function, bank, tmp_path):
    event = message("order-1")
    copies = start_function("handler.py", event, event, runtime=SNAPSTART)
    assert copies.communicate(timeout=30)[0].count("ok") == 6
    assert bank.balance("alice") == 5000 - 30

    report = tmp_path / "report.csv"
    report.write_text("0", encoding="utf-8")
    job = f"add_one({str(report)!r})"
    copies = start_function("report.py", *[{}] * 10, job=job, runtime=ADD_ONE + SNAPSTART)
    assert copies.communicate(timeout=30)[0].count("updating") == 30
    assert report.read_text(encoding="utf-8") == "30"


# --- notebooks --------------------------------------------------------------------------------------


@pytest.fixture
def cells(page):
    return [code for code in page("environments.md")["python"] if code[0] != "#"]


@pytest.fixture
def kernel(own_server, monkeypatch, tmp_path):
    monkeypatch.setenv("REDISLOCK_URL", own_server.url)
    monkeypatch.setenv("IPYTHONDIR", str(tmp_path))
    # Jupyter does not reserve the ports that it chooses, so another program could take one.
    ports = {f"{each}_port": check_port(0) for each in ("shell", "iopub", "stdin", "hb", "control")}
    return jupyter_client.KernelManager(cache_ports=False, **ports)


@pytest.fixture
def run(kernel):
    """Run a cell, and return what it prints."""
    notebook = nbclient.NotebookClient(nbformat.v4.new_notebook(), kernel, timeout=30)

    def run(code):
        notebook.nb.cells.append(cell := nbformat.v4.new_code_cell(code))
        notebook.execute_cell(cell, len(notebook.nb.cells) - 1)
        return "".join(each.get("text", "") for each in cell.outputs)

    with notebook.setup_kernel(cleanup_kc=True):
        yield run


def test_cells_print_what_their_comments_say(cells, run):
    for code in cells * 2:
        expected = re.findall(r"^ *print\(.*\)  # (.+)$", code, re.MULTILINE)
        assert run(code).splitlines() == expected


def test_lock_is_held_between_cells(cells, run, bank):
    define, define_async, acquire, release = cells
    run(define)
    run(acquire)
    assert bank.try_lock("results.csv", wait=0.5) is None
    with pytest.raises(nbclient.exceptions.CellExecutionError, match="DeadlockError"):
        run(acquire)
    run(release)

    run(define_async)
    run(acquire.replace("client", "await async_client"))
    assert bank.try_lock("results.csv", wait=0.5) is None
    run(f"await {release}")
    assert bank.try_lock("results.csv")


def pid_of_kernel(run):
    return int(run("import os, signal, time; print(os.getpid())"))


def signal_later(run, number):
    """Send a signal to the kernel in a second."""
    threading.Timer(1, os.kill, (pid_of_kernel(run), number)).start()


@pytest.mark.timing
def test_interrupt_ends_a_wait_and_releases_the_lock_of_a_block(cells, run, bank):
    run(cells[0])
    with bank.lock("results.csv"):
        signal_later(run, signal.SIGINT)
        with at_most(5), pytest.raises(nbclient.exceptions.CellExecutionError, match="KeyboardInterrupt"):
            run(cells[2])
    signal_later(run, signal.SIGINT)
    with pytest.raises(nbclient.exceptions.CellExecutionError, match="KeyboardInterrupt"):
        run(cells[0] + "    time.sleep(60)")
    assert bank.try_lock("results.csv")


def test_restart_of_the_kernel_releases_its_locks(cells, run, kernel, bank):
    run(cells[0] + cells[2])
    assert bank.try_lock("results.csv") is None
    kernel.restart_kernel()
    assert bank.try_lock("results.csv")


@pytest.mark.timing
def test_block_reports_that_the_computer_slept(cells, run, raw):
    block = cells[0].replace('"results.csv"', '"results.csv", lease=1')
    pid = pid_of_kernel(run)

    def wake_up_after_the_lease():
        os.waitpid(pid, os.WUNTRACED)
        try:
            wait_until(lambda: not raw.exists("results.csv"))
        finally:
            os.kill(pid, signal.SIGCONT)

    woken = in_background(wake_up_after_the_lease)
    with pytest.raises(nbclient.exceptions.CellExecutionError, match="LockLostError"):
        run(block + "    os.kill(os.getpid(), signal.SIGSTOP); time.sleep(0.1)")
    woken.result(30)
