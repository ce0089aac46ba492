"""The commands in deploy/ work, with the servers' addresses replaced."""

import re
import shlex
import subprocess
import sys
from itertools import pairwise
from pathlib import Path

import pytest
import redis
from shared.examples.web_application import serve
from shared.processes import programs
from shared.processes.command_line import invoke
from shared.timing.waiting import wait_until

from redislock import Client
from redislock._tools.servers.redis import check_port, find_server

yaml = pytest.importorskip("yaml")

TOP = Path(__file__).parents[3]
TEXT = (TOP / "deploy" / "compose.yaml").read_text(encoding="utf-8")
(COMPOSE,) = yaml.safe_load_all(re.sub(r"\$\{\w+:-([\w-]+)\}", r"\1", TEXT))  # with the default values
SERVICES = COMPOSE["services"]
VALKEY = "redis://valkey:6379/0"
PREFIX = "redislock:flash-sale:lamp"
POSTGRES = "postgresql://redislock@postgres:5432/redislock"


def kubernetes_commands(name):
    """Return the commands of a manifest's pods, with the numbers of the processes filled in."""
    (manifest,) = yaml.safe_load_all((TOP / "deploy" / "kubernetes" / name).read_text(encoding="utf-8"))
    (container,) = manifest["spec"]["template"]["spec"]["containers"]
    count = manifest["spec"].get("completions", 1)
    return [[each.replace("$(INDEX)", str(number)) for each in container["args"]] for number in range(count)]


def start(command, **variables):
    """Start a command of the container image on this machine."""
    return programs.start([sys.executable, "-m", *command], cwd=TOP, stderr=subprocess.STDOUT, **variables)


@pytest.fixture
def redis_server(own_server, own_raw):
    """The URL of a temporary server, and a redis-py client."""
    return own_server.url, own_raw


SELLING = {
    "compose": [each["command"] for name, each in SERVICES.items() if name.startswith("sale-")],
    "kubernetes": kubernetes_commands("sale.yaml"),
}
RELAY = {"compose": SERVICES["relay"]["command"], "kubernetes": kubernetes_commands("relay.yaml")[0]}


@pytest.mark.ci
@pytest.mark.parametrize("platform", SELLING)
def test_processes_sell_the_stock_and_the_relay_moves_the_orders(platform, redis_server, postgres):
    url, client = redis_server
    assert len(SELLING[platform]) == 3
    processes = [
        start([url if argument == VALKEY else argument for argument in each]) for each in SELLING[platform]
    ]
    outputs = [programs.finish(each).stdout for each in processes]
    assert len(re.findall("order created", "".join(outputs))) == 10
    stream = f"{PREFIX}:changes"
    assert (client.get(f"{PREFIX}:{{lamp}}:stock"), client.xlen(stream)) == (b"0", 10)

    relay = start(
        [postgres.url if argument == POSTGRES else argument for argument in RELAY[platform]], REDIS_CONN=url
    )
    wait_until(lambda: not client.xlen(stream) or relay.poll() is not None)
    relay.terminate()  # SIGTERM, like `docker stop` and Kubernetes
    assert "total: 10 moved" in programs.finish(relay).stdout


@pytest.mark.parametrize("name", ["README.md", "compose.yaml", "kubernetes/relay.yaml"])
def test_advised_commands_have_the_prefix_of_the_sale(name):
    text = (TOP / "deploy" / name).read_text(encoding="utf-8")
    commands = re.findall(r"redislock (?:stock|health) .*", text)
    assert {dict(pairwise(command.split())).get("--prefix") for command in commands} == {PREFIX}


@pytest.mark.ci
def test_bank_keeps_its_accounts_in_postgresql(postgres):
    httpx, sql = pytest.importorskip("httpx"), pytest.importorskip("redislock.sql")
    bank = SERVICES["bank"]
    assert bank["environment"]["DATABASE_URL"] == POSTGRES
    program, *arguments = bank["command"]
    options = dict(pairwise(arguments))
    assert (program, options["--app-dir"]) == ("uvicorn", "/srv/examples")  # the path in the image
    assert bank["ports"] == [f"127.0.0.1:8000:{options['--port']}"]
    name = options["/srv/examples"].removesuffix(":app")
    user = {"userId": "{bank}:1"}
    with (
        serve(name, DATABASE_URL=postgres.url, REDISLOCK_URL="redis://localhost:1") as url,
        httpx.Client(base_url=url, timeout=60) as web,
        sql.connect(postgres.url) as database,
    ):
        assert web.get("/health").status_code == 200
        assert web.post("/reset").json()["{bank}:1"] == 1000
        assert web.get("/balance/1").json() == {"balance": 1000}
        assert web.post("/init", json={**user, "balance": 100}).status_code == 200
        for path, amount in (("/deposit", 7), ("/withdraw", 50), ("/withdraw_naive", 3)):
            assert web.post(path, json={**user, "amount": amount}).status_code == 200
        assert web.post("/withdraw", json={**user, "amount": 55}).status_code == 409
        assert web.get("/balance", params=user).json() == {"balance": 54}
        assert database.balance("{bank}:1") == 54


def test_server_accepts_its_options(tmp_path):
    _, *arguments = SERVICES["valkey"]["command"]
    port = check_port(0)
    programs.start([find_server().path, *arguments, "--port", port, "--bind", "127.0.0.1", "--dir", tmp_path])
    with Client(f"redis://127.0.0.1:{port}") as client:
        wait_until(client.health)
    with redis.Redis("127.0.0.1", port, decode_responses=True) as server:
        config = server.config_get("*")
    options = dict(zip(arguments[::2], arguments[1::2], strict=True))
    assert {name: config[name.removeprefix("--")] for name in options} == options


@pytest.mark.ci
@pytest.mark.parametrize("service", ["locust-master", "locust-worker"])
def test_locustfile_exists_and_can_be_loaded(service):
    command = SERVICES[service]["command"]
    locustfile = command[command.index("-f") + 1]
    assert locustfile.startswith("/srv/locust/")  # the path in the image
    process = start(["locust", "-f", locustfile.removeprefix("/srv/"), "--list"])
    assert "WithdrawingUser" in programs.finish(process).stdout


def test_readme_names_existing_services_and_files():
    page = (TOP / "deploy" / "README.md").read_text(encoding="utf-8")
    for line in re.findall(r"^docker compose .*$", page, re.MULTILINE):
        arguments = shlex.split(line.split("#", maxsplit=1)[0])
        if "run" in arguments:
            service, *command = arguments[arguments.index("--rm") + 1 :]
            assert service in SERVICES
            if (service, command[0]) != ("valkey", "valkey-check-aof"):  # test_power_failure.py runs this one
                assert command[0] == "redislock"
                assert invoke(command[1], "--help").exit_code == 0
        if "--profile" in arguments:
            profile = arguments[arguments.index("--profile") + 1]
            assert profile == "*" or any(profile in each.get("profiles", []) for each in SERVICES.values())
    for path in re.findall(r"(?<![\w/])deploy/[\w/]+", page):
        assert (TOP / path).exists()
