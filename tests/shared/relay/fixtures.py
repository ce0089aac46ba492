"""The fixtures for the tests of the relay, and of the guides that use it."""

import contextlib
import json
import threading

import pytest
import redis
from shared.processes.command_line import OK, invoke
from shared.relay.random_calls import after
from shared.relay.rebuilds import now, set_ids_ahead, write
from shared.relay.relay_steps import STREAM, finish, make_backup, restore

import redislock
from redislock._tools.relay.relay import Relay
from redislock._tools.servers.redis import TemporaryServer


@pytest.fixture(scope="session")
def reused_server():
    with TemporaryServer() as server:
        yield server


@pytest.fixture
def own_server(reused_server):
    """A server without other data, whose users and `maxmemory` the test may change."""
    with redis.Redis(unix_socket_path=str(reused_server.socket)) as raw:
        raw.execute_command("ACL", "SETUSER", "default", "+@all")
        for name in set(raw.acl_users()) - {"default"}:
            raw.acl_deluser(name)
        raw.config_set("maxmemory", 0)
        raw.flushall()
    return reused_server


@pytest.fixture(autouse=True)
def short_retries(monkeypatch):
    """`redislock record` does not wait long for reservations that stay."""
    monkeypatch.setattr("redislock._tools.relay.record.RETRY_TIME", 0.01)


@pytest.fixture
def raw(own_server):
    with redis.Redis(unix_socket_path=str(own_server.socket), decode_responses=True) as client:
        yield client


@pytest.fixture
def stack():
    with contextlib.ExitStack() as stack:
        yield stack


@pytest.fixture
def make_relay(request, stack, database):
    """Make a relay that works only when the test calls it."""

    def make(url=None, database=database, *, prefix=None, **options):
        url = url or request.getfixturevalue("own_server").url
        client = redislock.Client(url, prefix=prefix, change_stream=True, timeout=30)
        stack.enter_context(client)
        return stack.enter_context(Relay(client, database, **options))

    return make


@pytest.fixture
def relay(own_server, make_relay):
    """A relay that works only when the test calls it. Its table exists."""
    relay = make_relay()
    relay.database.check()
    return relay


@pytest.fixture
def bank(own_server):
    with redislock.Client(own_server.url, change_stream=True, timeout=30) as client:
        yield client


@pytest.fixture
def without_stream(own_server):
    with redislock.Client(own_server.url, timeout=30) as client:
        yield client


@pytest.fixture
def audit(own_server, database, relay, running):
    """Run `redislock audit` while the relay works. Return each difference as a tuple."""

    def run(*arguments):
        with running(relay):
            result = invoke(
                "audit", "--database", database, "--json", *arguments, REDISLOCK_URL=own_server.url
            )
        differences = json.loads(result.stdout)["differences"]
        assert result.exit_code == bool(differences)
        return [(each["problem"], each["account"], each["redis"], each["table"]) for each in differences]

    return run


@pytest.fixture
def rebuild(own_server, database, relay, running):
    """Run `redislock rebuild --write` while the relay works. Return what `write` returns."""

    def run(before_loss, *arguments):
        with running(relay):
            return write(own_server.url, database, before_loss, *arguments)

    return run


@pytest.fixture
def history(bank, without_stream, relay, raw):
    """Run the steps of the tests of the rebuild. Return the named time."""

    def play(steps):
        backup, times = {}, []
        actions = {
            "|": lambda: times.append(now()),
            "backup": lambda: backup.update(make_backup(raw)),
            "loss": lambda: restore(raw, backup),
            "init": lambda amount: bank.init("ann", int(amount)),
            "create": lambda amount: bank.create("ann", int(amount)),
            "deposit": lambda amount, key=None: bank.deposit("ann", int(amount), idempotency_key=key),
            "withdraw": lambda amount, key=None: bank.withdraw("ann", int(amount), idempotency_key=key),
            "refund": lambda key: bank.refund("ann", key, idempotency_key="undo"),
            "reserve": lambda amount: bank.reserve("ann", int(amount), "job", hold=600),
            "flush": raw.flushall,
            "ahead": lambda: set_ids_ahead(raw, STREAM),
            "hole": lambda amount: without_stream.deposit("ann", int(amount)),
            "delete": lambda: bank.delete("ann"),
            "expire": lambda: bank.expire("ann", after(-1)),
        }
        for name, *arguments in map(str.split, steps.split(";")):
            actions[name](*arguments)
            finish(relay)
        return times[0]

    return play


@pytest.fixture
def ann_has_100(bank):
    bank.init("ann", 100)


@pytest.fixture
def running():
    """`with running(relay):` lets a relay work in a thread."""

    @contextlib.contextmanager
    def run(relay):
        stop = threading.Event()
        thread = threading.Thread(target=relay.run, args=[stop])
        thread.start()
        try:
            yield relay
        finally:
            stop.set()
            thread.join()

    return run


@pytest.fixture
def cli(own_server):
    """Run a command on the server of the test. Return its output, with errors, in one line."""

    def run(*arguments, code=OK):
        result = invoke(*arguments, REDISLOCK_URL=own_server.url, code=code)
        return " ".join(result.output.split())

    return run
