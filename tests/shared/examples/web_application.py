"""Run an example application in a web server of its own."""

import contextlib
import re
import subprocess
import sys
import threading
from pathlib import Path

from shared.processes.programs import environment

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
