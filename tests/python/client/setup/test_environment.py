"""The functions of the package, and the environment variables that configure their client."""

import asyncio
import inspect
import json
import subprocess

import pytest
from shared.processes.programs import run_python

import redislock
import redislock.asyncio

pytestmark = pytest.mark.usefixtures("clean_environment")


ALL_FUNCTIONS = """
import json, redislock
user = "alice"
results = {}
results["init"] = redislock.init(user, 100).balance
results["lua"] = redislock.withdraw_lua(user, 1, idempotency_key="k").balance
results["lock"] = redislock.withdraw_lock(user, 1, wait=1).balance
results["watch"] = redislock.withdraw_watch(user, amount=1).balance
results["strategy as argument"] = redislock.withdraw(user, 1, strategy="lua").balance
results["naive"] = redislock.withdraw_naive(user, 1).balance
results["deposit"] = redislock.deposit(user, 2).balance
results["deposit_naive"] = redislock.default_client().deposit_naive(user, 2).balance
results["balance"] = redislock.balance(user)
results["history"] = len(redislock.history(user))
results["outcome"] = redislock.default_client().outcome(user, "k").balance
results["reachable"] = bool(redislock.health())
results["keys"] = redislock.default_client().keys(user)["balance"]
results["same client"] = redislock.default_client() is redislock.default_client()
results["delete"] = redislock.default_client().delete(user).status
results["balance after delete"] = redislock.balance(user)
print(json.dumps(results))
"""


def test_functions_use_the_default_client(server):
    variables = {"REDIS_CONN": server.url, "REDISLOCK_PREFIX": "shop", "REDISLOCK_MAX_RETRIES": 3}
    assert json.loads(run_python(ALL_FUNCTIONS, stderr=subprocess.STDOUT, **variables)) == {
        "init": 100,
        "lua": 99,
        "lock": 98,
        "watch": 97,
        "strategy as argument": 96,
        "naive": 95,
        "deposit": 97,
        "deposit_naive": 99,
        "balance": 99,
        "history": 7,
        "outcome": 99,
        "reachable": True,
        "keys": "shop:{alice}:balance",
        "same client": True,
        "delete": "ok",
        "balance after delete": None,
    }


METHODS = {name for name, _ in inspect.getmembers(redislock.Client, inspect.isfunction) if name[0] != "_"}
FUNCTIONS = {"create", "init", "balance", "deposit", "history", "health", "withdraw"} | {
    f"withdraw_{each}" for each in ("lua", "lock", "watch", "naive")
}


def test_only_the_most_common_methods_are_also_functions():
    assert {name for name in METHODS if hasattr(redislock, name)} == FUNCTIONS


def test_functions_have_the_signatures_and_docstrings_of_the_methods():
    for name in sorted(FUNCTIONS):
        function, method = getattr(redislock, name), getattr(redislock.Client, name)
        assert function.__doc__ == method.__doc__
        parameters = list(inspect.signature(method).parameters.values())[1:]
        assert list(inspect.signature(function).parameters.values()) == parameters


def test_asyncio_client_has_these_methods_as_coroutines():
    for name in sorted(FUNCTIONS | {"deposit_naive", "expire", "expires_at", "delete", "accounts"}):
        method = getattr(redislock.asyncio.Client, name)
        assert inspect.iscoroutinefunction(method) or inspect.isasyncgenfunction(method)
        assert (
            inspect.signature(method).parameters
            == inspect.signature(getattr(redislock.Client, name)).parameters
        )


def test_address_without_a_scheme(monkeypatch, server):
    monkeypatch.setenv("REDIS_CONN", f"127.0.0.1:{server.port}")
    with redislock.Client() as client:
        assert client.health().reachable


def test_default_url_is_localhost(monkeypatch):
    for name in ("REDIS_CONN", "REDIS_URL", "REDISLOCK_PREFIX", "REDISLOCK_MAX_RETRIES"):
        monkeypatch.setenv(name, "")
    assert redislock.Client().url == "redis://localhost:6379/0"


def test_precedence_of_url_variables(monkeypatch):
    monkeypatch.setenv("REDIS_URL", "redis://cache")
    for name in ("REDIS_CONN", "REDISLOCK_URL"):  # in order of increasing precedence
        monkeypatch.setenv(name, f"redis://{name.lower().replace('_', '-')}")
        assert redislock.Client().url == f"redis://{name.lower().replace('_', '-')}:6379/0"


@pytest.mark.parametrize("client_class", [redislock.Client, redislock.asyncio.Client])
def test_redis_url_alone_is_an_error_if_a_default_is_needed(monkeypatch, client_class):
    monkeypatch.setenv("REDIS_URL", "redis://:hunter2@cache")
    monkeypatch.setenv("REDISLOCK_URL", "")
    with pytest.raises(redislock.ConfigurationError, match="REDISLOCK_URL") as caught:
        client_class()
    assert "hunter2" not in str(caught.value)
    assert client_class("redis://argument").url == "redis://argument:6379/0"


USE_DEFAULT_SERVER = """
import redislock, redislock.load
for call in (lambda: redislock.init("ann", 1), lambda: redislock.load.run(None, duration=0.1)):
    try:
        call()
    except redislock.ConfigurationError as error:
        print(error)
"""


def test_functions_and_load_tests_do_not_connect_to_redis_url(own_server, own_raw):
    before = own_raw.info("stats")["total_connections_received"]
    errors = run_python(USE_DEFAULT_SERVER, REDIS_URL=own_server.url).splitlines()
    assert ["REDISLOCK_URL" in each for each in errors] == [True, True]
    assert own_raw.info("stats")["total_connections_received"] == before


def test_url_may_contain_options_of_redis_py(monkeypatch, server):
    query = "decode_responses=True&protocol=3&health_check_interval=30&socket_timeout=3&retry_on_timeout=True"
    address = server.url.removeprefix("redis://")
    for scheme in ("redis", "valkey"):
        monkeypatch.setenv("REDISLOCK_URL", f"{scheme}://{address}?{query}")
        with redislock.Client() as client, client.lock("any"):
            assert client.url == f"redis://{address}/0"


def test_variables_of_other_programs_are_ignored(monkeypatch):
    monkeypatch.delenv("REDISLOCK_PREFIX")
    monkeypatch.setenv("KEY_PREFIX", "x")
    monkeypatch.setenv("MAX_RETRIES", "abc")
    assert redislock.Client("memory://").keys(7)["balance"] == "redislock:{7}:balance"


def test_arguments_take_precedence_over_the_environment(monkeypatch):
    monkeypatch.setenv("REDISLOCK_URL", "redis://from-environment:7000/1")
    monkeypatch.setenv("REDISLOCK_PREFIX", "environment")
    for client_class in [redislock.Client, redislock.asyncio.Client]:
        assert client_class().url == "redis://from-environment:7000/1"
        assert client_class("redis://argument").url == "redis://argument:6379/0"
        assert client_class(db=5).url == "redis://from-environment:7000/5"
        assert client_class().keys(7)["balance"] == "environment:{7}:balance"
        assert client_class(prefix="argument").keys(7)["balance"] == "argument:{7}:balance"
        assert client_class(prefix="").keys(7)["balance"] == "{7}:balance"


@pytest.mark.usefixtures("clean_environment")
def test_default_is_20_retries():
    with redislock.Client("memory://") as client:
        client.init("ann", 100)
        calls = []

        def cause_conflict(_account):
            calls.append(client.deposit("ann", 1))
            return -1

        assert client.change("ann", cause_conflict, strategy="watch").status == "conflict"
        assert len(calls) == 1 + 20


@pytest.mark.parametrize("retries", [0, 1])
def test_max_retries_variable(monkeypatch, server, retries):
    async def find_attempts_of_conflicts():
        async with redislock.asyncio.Client(server.url) as client:
            await client.init("hot", 100_000)
            for _ in range(100):
                results = await asyncio.gather(*(client.withdraw_watch("hot", 1) for _ in range(32)))
                if attempts := {each.attempts for each in results if each.status == "conflict"}:
                    break
            return attempts

    monkeypatch.setenv("REDISLOCK_MAX_RETRIES", str(retries))
    assert asyncio.run(find_attempts_of_conflicts()) == {retries + 1}


@pytest.mark.parametrize(
    ("name", "value"),
    [
        ("REDIS_CONN", "http://host"),
        ("REDIS_CONN", "redis://bob:hunter2@host:port"),
        ("REDISLOCK_URL", "http://host"),
        ("REDISLOCK_URL", "redis://bob:hunter2@host:port"),
        ("REDISLOCK_MAX_RETRIES", "many"),
        ("REDISLOCK_MAX_RETRIES", "-1"),
        ("REDISLOCK_MAX_RETRIES", "1.5"),
        ("REDISLOCK_MAX_RETRIES", "10000001"),
        ("REDISLOCK_PREFIX", "a{b}"),
    ],
)
def test_error_for_an_invalid_value_names_the_variable(monkeypatch, name, value):
    monkeypatch.setenv(name, value)
    for client_class in [redislock.Client, redislock.asyncio.Client]:
        with pytest.raises(redislock.ConfigurationError, match=f"environment variable {name}") as caught:
            client_class()
        assert "hunter2" not in str(caught.value)
        assert caught.value.__cause__ is None
        assert "hunter2" not in repr(
            caught.value.__context__ if not caught.value.__suppress_context__ else ""
        )


def test_import_ignores_invalid_variables():
    variables = {"REDIS_CONN": "http://host", "REDISLOCK_MAX_RETRIES": "many"}
    assert run_python("import redislock", stderr=subprocess.STDOUT, **variables) == ""
