"""Run a web application in a real web server."""

import contextlib
import re
import subprocess
import sys
import threading
from pathlib import Path

import pytest
from shared.processes.programs import environment
from shared.timing.waiting import wait_until

EXAMPLES = Path(__file__).parents[3] / "examples"


@contextlib.contextmanager
def serve(name, **variables):
    """Start `examples/NAME.py` on a free port, with these environment variables, and return its URL."""
    command = [sys.executable, "-m", "uvicorn", "--app-dir", str(EXAMPLES), f"{name}:app"]
    command += ["--port", "0", "--no-access-log"]
    with subprocess.Popen(
        command, stderr=subprocess.PIPE, text=True, env=environment(**variables)
    ) as process:
        try:
            output = ""
            while not (match := re.search(r"running on (http://\S+)", output)):
                line = process.stderr.readline()
                assert line, output
                output += line
            reader = threading.Thread(target=process.stderr.read)  # a full pipe would block the application
            reader.start()
            yield match[1]
        finally:
            process.terminate()
    reader.join()


@contextlib.contextmanager
def serve_in_thread(app, **options):
    """Run an application in uvicorn, in this process, and return the port. At the end, the server stops."""
    uvicorn = pytest.importorskip("uvicorn")
    web = uvicorn.Server(uvicorn.Config(app, port=0, ws="none", log_config=None, **options))
    thread = threading.Thread(target=web.run)
    thread.start()
    try:
        wait_until(lambda: web.started or not thread.is_alive())
        yield web.servers[0].sockets[0].getsockname()[1]
    finally:
        web.should_exit = True
        thread.join()
