"""docs/how-to/locks.md, "Locks in web requests": one request works at a time, and no lock stays held."""

import asyncio
import contextlib
import random
import re
from itertools import groupby

import pytest
from shared.timing.waiting import wait_until

httpx = pytest.importorskip("httpx")
pytest.importorskip("fastapi")
pytest.importorskip("uvicorn")

# These applications give the guide's programs some work. Each step of it appends its request's id to a file.
STEPS = """
import asyncio, itertools, os, time, uuid

def step(request_id):
    with open("steps.txt", "a") as file:
        print(request_id, file=file)
"""
STREAM = """
import reports
from reports import app

async def write_report(name):
    request_id = uuid.uuid4()
    for _ in itertools.count() if name == "endless" else range(5):
        step(request_id)
        yield "a line\\n" * 10_000
        await asyncio.sleep(0.004)

reports.write_report = write_report
reports.MAX_SECONDS = float(os.environ.get("MAX_SECONDS", reports.MAX_SECONDS))
"""
MIDDLEWARE = """
@app.middleware("http")
async def pass_on(request, call_next):
    return await call_next(request)
"""
THREAD = """
import invoices
from invoices import app

def send_if_unsent(number):
    request_id = uuid.uuid4()
    for _ in range(5):
        step(request_id)
        time.sleep(0.004)
    return "END"

invoices.send_if_unsent = send_if_unsent
"""
DJANGO = """
from asgiref.sync import sync_to_async
from django.conf import settings
from django.core.asgi import get_asgi_application
from django.http import HttpResponse
from django.urls import path

async def view(request, number):
    try:
        return HttpResponse(await sync_to_async(invoices.send_invoice)(number))
    except invoices.LockBusyError:
        return HttpResponse(status=409)

urlpatterns = [path("invoices/<int:number>", view)]
settings.configure(ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"])
app = get_asgi_application()
"""


@pytest.fixture
def serve(start_in_project, project):
    """Start an application in a web server, and return its URL."""

    def serve(source, **variables):
        if DJANGO in source:
            pytest.importorskip("django")
        (project / "main.py").write_text(STEPS + source)
        start_in_project("uvicorn", "main:app", "--port", "0", **variables)
        return wait_until(lambda: re.search(r"running on (\S+)", (project / "output.txt").read_text()), 20)[1]

    return serve


async def visit(http, url):
    """Send a request. Two of three visitors leave: at a random time, or when the response begins."""
    behaviour = random.choice(["stays", "impatient", "reads nothing"])
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(random.uniform(0.1, 1) if behaviour == "impatient" else None):
            async with http.stream("POST", url) as response:
                assert response.status_code in (200, 409)
                if response.status_code == 200 and behaviour != "reads nothing":
                    assert b"END" in await response.aread()


async def visit_in_rounds(url):
    async with httpx.AsyncClient(timeout=30) as http:
        for _ in range(3):
            await asyncio.gather(*(visit(http, url) for _ in range(60)))


def wait_until_no_lock_is_held(client):
    wait_until(lambda: not any(lock.holders for lock in client.locks()), 10)  # much less than a lease


def requests_that_worked(project):
    """Return their number. Fail if the steps of two requests are mixed."""
    turns = [request_id for request_id, _ in groupby((project / "steps.txt").read_text().split())]
    assert len(turns) == len(set(turns))
    return len(turns)


@pytest.mark.parametrize(
    ("source", "kind"),
    [(STREAM, "report"), (STREAM + MIDDLEWARE, "report"), (THREAD, "invoice"), (THREAD + DJANGO, "invoice")],
    ids=["stream", "stream behind a middleware", "def endpoint", "sync_to_async"],
)
def test_60_concurrent_requests_with_disconnects(serve, project, bank, source, kind):
    url = f"{serve(source)}/{kind}s/17"
    asyncio.run(visit_in_rounds(url))
    wait_until_no_lock_is_held(bank)
    with bank.lock(f"{kind}:17", wait=10):
        assert httpx.post(url, timeout=30).status_code == 409
    assert "END" in httpx.post(url, timeout=30).text
    assert requests_that_worked(project) > 10


@pytest.mark.parametrize("middleware", ["", MIDDLEWARE], ids=["alone", "behind a middleware"])
@pytest.mark.parametrize("reads", [True, False], ids=["browser reads", "browser stalls"])
def test_stream_that_is_too_long_ends_with_its_lock(serve, project, bank, middleware, reads):
    url = serve(STREAM + middleware, MAX_SECONDS="1.5")
    with httpx.stream("POST", f"{url}/reports/endless", timeout=30) as response:
        assert response.status_code == 200
        if not reads:
            wait_until_no_lock_is_held(bank)
            assert "END" in httpx.post(f"{url}/reports/short", timeout=30).text
        with contextlib.suppress(httpx.RemoteProtocolError):
            assert b"END" not in response.read()
    wait_until_no_lock_is_held(bank)
    assert "END" in httpx.post(f"{url}/reports/short", timeout=30).text
    assert requests_that_worked(project) == (2 if reads else 3)
