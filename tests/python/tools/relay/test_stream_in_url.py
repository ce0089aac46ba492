"""Who follows the URL's `change_stream`, and who never writes to that stream."""

import json
import os
import subprocess
import sys
from urllib.request import urlopen

import pytest
from shared.examples.web_application import serve
from shared.locust.locust_runs import needs_locust, run_locust
from shared.processes.command_line import OK, invoke
from shared.processes.programs import skip_without
from shared.relay.relay_steps import STREAM, changes

import redislock

PROGRAM = """
import asyncio, redislock, redislock.asyncio

async def main():
    async with redislock.asyncio.Client() as client:
        await client.withdraw("ann", 2)

redislock.init("ann", 100)
redislock.withdraw_lua("ann", 1)
asyncio.run(main())
redislock.Client(change_stream=None).withdraw("ann", 3)
redislock.Client(change_stream=False).withdraw("ann", 4)
"""
BUYER = """
import gevent, locust, redislock.locust

class Buyer(redislock.locust.RedisLockUser):
    wait_time = locust.constant(100)

    @classmethod
    def accounts(cls, environment):
        return {"ann": 100}

    @locust.task
    def buy(self):
        self.client.withdraw("ann", 1)
        gevent.spawn(self.environment.runner.quit)
"""


def run_python(server, *arguments):
    env = os.environ | {"REDISLOCK_URL": f"{server.url}?change_stream=yes"}
    subprocess.run([sys.executable, *arguments], env=env, check=True, timeout=120)


def test_functions_and_clients_follow_the_url_unless_they_have_the_option(own_server, raw):
    run_python(own_server, "-c", PROGRAM)
    assert [int(fields["amount"]) for _, fields in raw.xrange(STREAM)] == [100, -1, -2, -3]


def test_commands_follow_the_url(own_server, database):
    def run(command):
        return invoke(*command.split(), REDISLOCK_URL=f"{own_server.url}?change_stream=yes", code=OK).stdout

    assert "no running relay" in run("health")
    run("init ann 100")
    run("stock set mug 3")
    assert json.loads(run("health --json"))["relay"]["behind"] == 2
    run(f"relay --once --timeout 30 --database {database}")
    assert changes(database, "stream, amount") == [(STREAM, 100), (STREAM, 3)]


@pytest.mark.parametrize("name", ["{eu}", "off", ""])
def test_stream_has_no_name(name):
    with pytest.raises(redislock.ConfigurationError, match="change_stream"):
        redislock.Client(f"memory://?change_stream={name}")
    with pytest.raises(TypeError, match="change_stream"):
        redislock.Client("memory://", change_stream=name)


@pytest.mark.ci
@pytest.mark.parametrize(
    "command",
    [
        "health --features",
        "compare --count 20 --warmup 0 --users 2",
        "compare --count 20 --warmup 0 --users 2 --processes 2 --strategies lua",
        "explain naive",
        "explain lua --lose-reply",
        "bank",
        "locks",
    ],
)
def test_trials_and_demonstrations_write_no_entry(own_server, raw, command):
    invoke(*command.split(), "--url", f"{own_server.url}?change_stream=yes", code=OK)
    assert raw.keys("*:changes") == []


@pytest.mark.ci
def test_flash_sale_writes_only_to_its_own_stream(own_server, raw):
    invoke("flash-sale", "--url", f"{own_server.url}?change_stream=yes", code=OK)
    assert raw.keys("*:changes") == ["redislock:flash-sale:flash-sale:changes"]


@pytest.mark.ci
@pytest.mark.parametrize("name", ["locustfile.py", "bank.py", "sale.py"])
@pytest.mark.usefixtures("locust_processes")
@needs_locust
def test_shipped_load_tests_write_no_entry(own_server, raw, name):
    until = {"requests": 50} if name == "locustfile.py" else False  # the others end by themselves
    run_locust(file=name, users=16, until=until, REDISLOCK_URL=f"{own_server.url}?change_stream=yes")
    assert raw.keys("*:stock" if name == "sale.py" else "*:balance")
    assert not raw.exists(STREAM)


@pytest.mark.ci
def test_own_load_test_follows_the_url(own_server, raw, tmp_path):
    (tmp_path / "buyer.py").write_text(BUYER)
    run_python(own_server, "-m", "locust", "-f", tmp_path / "buyer.py", "--headless", "-t", "100")
    assert [int(fields["amount"]) for _, fields in raw.xrange(STREAM)] == [100, -1]


@pytest.mark.ci
@pytest.mark.parametrize(
    ("app", "routes", "amounts"),
    [("fastapi_app", [], [100, -3]), ("demo_app", ["withdraw_naive", "deposit", "reset"], [])],
)
def test_only_the_real_web_application_follows_the_url(own_server, raw, app, routes, amounts):
    skip_without("fastapi")
    skip_without("uvicorn")
    with serve(app, REDISLOCK_URL=f"{own_server.url}?change_stream=yes") as url:
        for route in ("init", "withdraw_lua", *routes):
            urlopen(f"{url}/{route}?user=ann&balance=100&amount=3", b"", timeout=60).close()
    assert [int(fields["amount"]) for _, fields in raw.xrange(STREAM)] == amounts
