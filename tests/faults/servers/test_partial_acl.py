"""The server refuses a write of a change, because of an ACL, a wrong type or a lack of memory.

Redis does not roll scripts back. So a script must find out before its first write that a later one would
fail. Redis 6.2 cannot check permissions in a script. There, the call raises PartlyAppliedError.
"""

import functools
import itertools
import re
from datetime import UTC, datetime, timedelta

import pytest
import redis
from shared.clients.balance_changes import CHANGES, change
from shared.network.proxy import Proxy
from shared.servers.all_keys import read_all
from shared.servers.server_version import require_permission_check
from shared.suite.matrix import LONG
from shared.suite.sampling import sample

import redislock

pytestmark = pytest.mark.gate

LIMITED = {"username": "u", "password": "pw"}
# Times, the ids of the stream's entries, and the random tokens of reservations, quotas and `create`.
VARIABLE = re.compile(r"\b\d{13}(-\d+)?\b|\b[0-9a-f]{32}\b")


def contents(raw):
    """Return the value of each key, and in how many hours it expires."""
    return {key: (value, round(ttl / 3_600_000)) for key, value, ttl in read_all(raw)}


def prepare_orders(owner):
    """Return calls that write several keys, by name. They take a client."""
    mugs, caps = owner.stock("mug"), owner.stock("cap")
    order = {mugs: 2, mugs.limit("ann", 9): 2, "ann": 5}
    mugs.set(10)
    caps.set(1)
    owner.init("ann", 100, expires_at=datetime.now(UTC) + timedelta(hours=5))
    assert owner.reserve(order, "sold").confirm()
    assert owner.reserve(order, "open", hold=7200)
    assert owner.reserve("ann", 1, "keeps the sorted set", hold=7200)
    assert owner.reserve({**order, caps: 1}, "late", hold=7200)
    assert owner.delete(caps)
    return {
        "order": lambda client: client.stock("mug").order(1, "new", user="bob", limit=1),
        "add": lambda client: client.stock("mug").add(-1, "lost"),
        "refund a part": lambda client: client.refund(mugs, "sold", {mugs: 1}, idempotency_key="part"),
        "refund": lambda client: client.refund(mugs, "sold", idempotency_key="undo"),
        "expire never": lambda client: client.expire("ann", None),
        "expire": lambda client: client.expire("ann", datetime.now(UTC) + timedelta(hours=9)),
        "expire later": lambda client: client.expire("ann", datetime.now(UTC) + timedelta(hours=12)),
        "expire at once": lambda client: client.expire(mugs, datetime(2020, 1, 1, tzinfo=UTC)),
        "extend": lambda client: client.extend("ann", "keeps the sorted set", 30 * 86_400),
        "confirm": lambda client: client.confirm("ann", "open"),
        "cancel for good": lambda client: client.confirm("ann", "late"),
    }


def prepare_changes(owner, raw):
    """Return a call of each kind of change. Each history is full, so that it must be trimmed."""
    calls = prepare_orders(owner)
    for name in ("bob", "cat", "dan"):
        owner.init(name, 100)
        owner.deposit(name, 1)
    assert owner.reserve("cat", 5, "expired", hold=7200)
    raw.zadd(owner.keys("cat")["reservations"], {"5 expired": 1})
    assert owner.quota("used", 9, "year").acquire()
    for operation, user, key in itertools.product(CHANGES, ("bob", "cat"), (None, "key")):
        calls[f"{operation} {user} {key}"] = functools.partial(
            change, operation=operation, user=user, key=key
        )
    later = datetime.now(UTC) + timedelta(hours=9)
    return calls | {
        "plain order": lambda client: client.stock("mug").order(1, "plain", user="bob"),
        "stored refusal": lambda client: client.withdraw("cat", 999, idempotency_key="key"),
        "transfer": lambda client: client.transfer("bob", "dan", 1, idempotency_key="key"),
        "rule": lambda client: client.change("bob", lambda _: -1, idempotency_key="key"),
        "reserve": lambda client: client.reserve(
            {"ann": 1, client.quota("new", 9, "year"): 1}, "id", hold=7200
        ),
        "cancel": lambda client: client.cancel("ann", "open"),
        "quota": lambda client: client.quota("used", 9, "year").acquire(),
        "first use of a quota": lambda client: client.quota("new", 9, "year").acquire(),
        "init": lambda client: client.init("ann", 5, expires_at=later),
        "create": lambda client: client.create("eve", 5),
        "delete": lambda client: client.delete("ann"),
    }


class Experiment:
    """Runs calls from the same data, as a user who may not run some commands."""

    def __init__(self, raw, client):
        self.raw, self.client = raw, client
        self.dumps = [(key, max(0, raw.pttl(key)), raw.dump(key)) for key in raw.keys()]  # noqa: SIM118
        self.before = self.data()

    def data(self):
        """Without the account's lock, which ends with its lease if it cannot be released."""
        keys = [each for each in contents(self.raw).items() if not each[0].endswith(b":lock")]
        return sorted(VARIABLE.sub("?", repr(each)) for each in keys)

    def run(self, call, forbidden=()):
        """Return whether the call was refused, the data after it, and the commands that it has tried."""
        with self.raw.pipeline(transaction=False) as setup:
            setup.flushall()
            for dump in self.dumps:
                setup.restore(*dump)
            setup.execute_command("ACL", "SETUSER", "u", "+@all", *(f"-{each}" for each in forbidden))
            setup.config_resetstat().execute()
        try:
            call(self.client)
            is_refused = False
        except redislock.PermissionDeniedError:
            is_refused = True
        tried = {name.removeprefix("cmdstat_") for name in self.raw.info("commandstats")}
        # The handshake checks MULTI and EXEC; see test_permissions.py.
        tried = {each for each in tried - {"multi", "exec", "hello"} if "|" not in each}
        return is_refused, self.data(), tried


@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    ("count", "change_stream"),
    [(1, False), pytest.param(2, True, marks=pytest.mark.ci), *([(2, False)] if LONG else [])],
)
def test_change_with_forbidden_commands_is_applied_completely_or_not_at_all(
    start_server, connect, count, change_stream
):
    require_permission_check()
    server = start_server(port=0, config={"user": "u on >pw ~* +@all"})
    options = {"history_limit": 1, "change_stream": change_stream, "timeout": 60, "lock_lease": 60}
    with redis.Redis.from_url(server.url) as raw:
        calls = prepare_changes(connect(server.url, **options), raw)
        experiment = Experiment(raw, connect(server.url, **LIMITED, **options))
        for name, call in calls.items() if count == 1 else sample(calls.items()):
            is_refused, complete, usual_commands = experiment.run(call)
            assert not is_refused, name
            assert complete != experiment.before, name
            # Only a command that the call tries can make a difference. It may try others after a refusal.
            rules = {frozenset([each]) for each in usual_commands}
            done = set()
            while rules:
                forbidden = rules.pop()
                done.add(forbidden)
                is_refused, data, tried = experiment.run(call, forbidden)
                assert data == (experiment.before if is_refused else complete), (name, forbidden)
                if len(forbidden) < count:
                    rules |= {forbidden | {each} for each in usual_commands | tried} - done


@pytest.mark.parametrize("kind", ["history", "reservations", "changes"])
def test_key_of_a_wrong_type_is_found_before_the_first_write(own_server, own_raw, connect, kind):
    options = {"history_limit": 1, "change_stream": True, "timeout": 60}
    client = connect(own_server.url, **options)
    calls = prepare_changes(client, own_raw)
    stems = [key.removesuffix(b":history") for key in own_raw.keys("*:history")]
    for key in (
        [b"redislock:changes"] if kind == "changes" else [b"%s:%s" % (each, kind.encode()) for each in stems]
    ):
        own_raw.set(key, "of another program")
    experiment = Experiment(own_raw, client)
    refused = []
    for name, call in calls.items():
        try:
            experiment.run(call)
        except redislock.WrongTypeError:
            refused.append(name)
            assert experiment.data() == experiment.before, name
    assert {"lua bob key", "lock bob None", "watch bob None", "plain order", "transfer", "confirm"} <= set(
        refused
    )


def test_history_that_gets_a_wrong_type_before_the_commit_under_a_lock(own_server, own_raw, connect):
    class SpoilingProxy(Proxy):
        def rewrite(self, request):
            if b"DECRBY" in request:
                own_raw.set("redislock:{ann}:history", "of another program")
            return request

    connect(own_server.url).init("ann", 100)
    with SpoilingProxy(own_server.port) as proxy, pytest.raises(redislock.WrongTypeError):
        connect(proxy.url, lock_lease=60).withdraw_lock("ann", 1)
    assert own_raw.get("redislock:{ann}:balance") == b"100"


def test_permissions_are_checked_for_each_key(own_server, own_raw, connect):
    require_permission_check()
    client = connect(own_server.url)
    client.init("ann", 1000)
    assert client.withdraw("ann", 1)
    before = contents(own_raw)
    own_raw.execute_command("ACL", "SETUSER", "default", "-del", "(+del ~*:balance)")
    with pytest.raises(redislock.PermissionDeniedError, match="DEL"):
        client.delete("ann")
    assert contents(own_raw) == before


def test_refusal_under_a_lock_that_cannot_be_released_is_still_a_result(start_server, connect):
    server = start_server(port=0, config={"user": "u on >pw ~* +@all -del"})
    connect(server.url).init("ann", 1)
    assert connect(server.url, username="u", password="pw").withdraw_lock("ann", 2).status == "insufficient"


def test_full_server_applies_a_call_completely_or_not_at_all(own_server, connect):
    client = connect(own_server.url, change_stream=True)
    with redis.Redis.from_url(own_server.url, decode_responses=True) as raw:
        calls = prepare_orders(client)
        assert client.reserve({"ann": 1, client.stock("mug"): 1}, "unwanted", hold=7200)
        calls["init"] = lambda client: client.init("ann", 5)
        calls["withdraw"] = lambda client: client.withdraw("ann", 1, idempotency_key="key")
        raw.config_set("maxmemory", 1)
        assert client.cancel("ann", "unwanted")
        assert calls.pop("confirm")(client)
        assert calls.pop("cancel for good")(client).status == "insufficient"
        before = contents(raw)
        for name, call in calls.items():
            with pytest.raises(redislock.ServerError, match="OOM"):
                call(client)
            assert contents(raw) == before, name


# ---- A write after the first one is forbidden

on_both_versions = pytest.mark.parametrize(
    "error",
    [redislock.PermissionDeniedError, pytest.param(redislock.PartlyAppliedError, marks=pytest.mark.redis_6)],
)


@on_both_versions
@pytest.mark.parametrize(
    ("call", "forbidden"),
    [
        (lambda client: client.cancel("ann", "open"), "incrby"),
        (lambda client: client.confirm("ann", "open", 40), "incrby"),
        (lambda client: client.confirm("ann", "open", 40, acks=1), "incrby"),
        (lambda client: client.reserve("ann", 1, "new"), "incrby"),
        (lambda client: client.withdraw_lua("ann", 1, idempotency_key="key"), "incrby"),
        (lambda client: client.withdraw_lock("ann", 1, idempotency_key="key"), "incrby"),
        (lambda client: client.withdraw_watch("ann", 1, idempotency_key="key"), "incrby"),
        (lambda client: client.withdraw_lua("anna", 1), "xadd"),
        (lambda client: client.withdraw_watch("anna", 1), "xadd"),
        (lambda client: client.delete("anna"), "xadd"),
    ],
    ids=["cancel", "confirm", "acks", "reserve", "lua", "lock", "watch", "short", "short watch", "delete"],
)
def test_forbidden_later_write(own_server, own_raw, connect, call, forbidden, error):
    """For `ann`, the first write removes an expired reservation."""
    if error is redislock.PermissionDeniedError:
        require_permission_check()
    client = connect(own_server.url, change_stream=True)
    client.init("ann", 1000)
    client.init("anna", 1000)
    assert client.withdraw("anna", 1)  # loads the script, for the transaction of `watch`
    for each in ("open", "expired"):
        assert client.reserve("ann", 45, each, hold=3600)
    own_raw.zadd(client.keys("ann")["reservations"], {"45 expired": 1})
    before = contents(own_raw)
    own_raw.execute_command("ACL", "SETUSER", "default", f"-{forbidden}")
    with pytest.raises(error) as caught:
        call(client)
    is_partly_applied = error is redislock.PartlyAppliedError
    assert (contents(own_raw) != before) == caught.value.outcome_unknown == is_partly_applied
    assert not isinstance(caught.value, redislock.OutcomeUnknownError)  # whose handlers repeat the call
    if is_partly_applied:
        assert caught.match(r"do not repeat.* check .*'ann")
        assert "applied nothing" not in str(caught.value)


@pytest.mark.redis_6
@pytest.mark.parametrize(
    ("call", "forbidden"),
    [
        (lambda client: client.withdraw_lock("ann", 1), "lpush"),
        (lambda client: client.quota("ann", 9, "year").acquire(), "set"),
        (lambda client: client.balance("expired ann"), "incrby"),
    ],
    ids=["commit under the lock", "short path of a quota", "balance"],
)
def test_other_scripts_report_a_partly_applied_change(own_server, own_raw, connect, call, forbidden):
    client = connect(own_server.url)
    client.init("ann", 1000)
    client.init("expired ann", 1000)
    own_raw.zadd(client.keys("expired ann")["reservations"], {"45 expired": 1})
    assert client.quota("ann", 9, "year").acquire()
    own_raw.execute_command("ACL", "SETUSER", "default", f"-{forbidden}")
    with pytest.raises(redislock.PartlyAppliedError, match="ann'"):
        call(client)


@on_both_versions
def test_name_of_the_account_is_no_reason_to_reconnect(own_server, own_raw, connect, error):
    if error is redislock.PermissionDeniedError:
        require_permission_check()
    client = connect(own_server.url)
    client.init("ann-READONLY", 1000)
    connections = own_raw.info("stats")["total_connections_received"]
    own_raw.execute_command("ACL", "SETUSER", "default", "-lpush")
    with pytest.raises(error):
        client.withdraw("ann-READONLY", 1)
    assert own_raw.info("stats")["total_connections_received"] == connections


@pytest.mark.redis_6
def test_end_of_a_block_reports_a_partly_applied_cancel(own_server, own_raw, connect):
    client = connect(own_server.url)
    client.init("ann", 1000)
    with pytest.raises(redislock.PartlyAppliedError), client.reserve("ann", 45, "open"):
        own_raw.execute_command("ACL", "SETUSER", "default", "-incrby")


@pytest.mark.redis_6
def test_end_of_a_block_does_not_repeat_a_partly_applied_cancel(own_server, own_raw):
    with redislock.Client(own_server.url) as client:
        client.init("ann", 1000)
        with client.reserve("ann", 45, "open") as reservation:
            own_raw.execute_command("ACL", "SETUSER", "default", "-incrby")
            with pytest.raises(redislock.PartlyAppliedError):
                reservation.cancel()
            own_raw.execute_command("ACL", "SETUSER", "default", "+@all")
            own_raw.config_resetstat()
    assert not {"cmdstat_eval", "cmdstat_evalsha"} & own_raw.info("commandstats").keys()
