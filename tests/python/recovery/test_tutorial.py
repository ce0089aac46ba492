"""The tutorial in docs/how-to/recovery.md works as it is written, with a real crash of Redis."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest
from shared.processes.programs import run

from redislock._servers.redis import check_port

TOP = Path(__file__).parents[3]
PAGE = (TOP / "docs" / "how-to" / "recovery.md").read_text(encoding="utf-8")


@pytest.mark.ci
def test_sum_is_right_after_redis_was_killed(tmp_path, own_server, own_raw):
    port = check_port(0)  # a free one
    [commands] = re.findall(r"^## Try it\n.*?^```console\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL)
    url = own_server.url  # the reader's own Redis
    script = commands.replace("16390", str(port))
    script = script.replace("examples/", f"{TOP}/examples/")
    folder = Path(sys.executable).parent
    path = f"{folder}:{os.environ['PATH']}"
    output = run(
        ["bash", "-c", script], None, cwd=tmp_path, stderr=subprocess.STDOUT, REDISLOCK_URL=url, PATH=path
    ).stdout
    assert own_raw.keys() == []
    assert "ann has 0, bob has 1000" in output, output
    assert "all accounts agree with sqlite:///bank.db" in output, output
    assert "relay: 1 running, up to date, recovery is on" in output, output
    assert re.search(r"restored \d{3,} keys", output), output  # two balances, and the stored results
