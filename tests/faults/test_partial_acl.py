"""An ACL forbids one of the commands that a change of a balance needs.

Redis does not roll scripts back. So whichever command is forbidden, a call that does not return ok must
leave the balance unchanged.
"""

from datetime import UTC, datetime, timedelta

import pytest
import redis
from shared.clients.balance_changes import CHANGES, change
from shared.servers.all_keys import read_all
from shared.servers.server_version import is_older_than, require_redis

import redislock

FORBIDDEN = [
    "decrby",
    "incrby",
    "lpush",
    "ltrim",
    "llen",
    "set",
    "get",
    "time",
    "del",
    "evalsha",
    "multi",
    "watch",
]
HISTORY_LIMIT = 2  # so that the third change trims the history


@pytest.mark.parametrize("command", FORBIDDEN)
def test_refused_change_leaves_the_balance_unchanged(command, start_server, connect):
    server = start_server(port=0, config={"user": f"u on >pw ~* +@all -{command}"})
    owner = connect(server.url, history_limit=HISTORY_LIMIT)
    client = connect(server.url, username="u", password="pw", history_limit=HISTORY_LIMIT, lock_wait=0)
    for operation in CHANGES:
        for key in (None, f"key-{operation}"):
            user = f"{operation}-{key}"
            owner.init(user, 100)
            for _ in range(HISTORY_LIMIT):
                owner.withdraw_lua(user, 1)
            before = owner.balance(user)
            ok = try_change(client, operation, user, key)
            moved = abs(before - owner.balance(user))
            assert moved == (1 if ok else 0), (operation, key)
            assert len(owner.history(user)) <= HISTORY_LIMIT
            record = key is not None and owner.outcome(user, key)
            assert bool(record) == (ok and key is not None), (operation, key)


def try_change(client, operation, user, key):
    """Return whether the change succeeded. The only permitted error is PermissionDeniedError."""
    try:
        return bool(change(client, operation, user, key))
    except redislock.PermissionDeniedError:
        return False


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


def test_refused_write_of_an_order_a_refund_or_an_expiry_undoes_the_others(start_server, connect):
    server = start_server(port=0, config={"user": "u on >pw ~* +@all"})
    owner = connect(server.url, change_stream=True)
    client = connect(server.url, username="u", password="pw", change_stream=True)
    with redis.Redis.from_url(server.url, decode_responses=True) as raw:
        for command in ("set", "incrby", "lpush", "xadd", "zrem", "pexpireat", "persist"):
            raw.flushall()
            raw.execute_command("ACL", "SETUSER", "u", "+@all", f"-{command}")
            refused = []
            for name, call in prepare_orders(owner).items():
                before = contents(raw)
                try:
                    call(client)
                except redislock.PermissionDeniedError:
                    refused.append(name)
                    assert contents(raw) == before, (command, name)
            assert refused, command


def test_refused_write_of_the_short_path_undoes_the_others(start_server, connect):
    server = start_server(port=0, config={"user": "u on >pw ~* +@all"})
    owner, stock = connect(server.url), connect(server.url, username="u", password="pw").stock("mug")
    owner.stock("mug").set(10)
    assert stock.order(1, "first")
    with redis.Redis.from_url(server.url, decode_responses=True) as raw:
        before = contents(raw)
        for rules in ("-set", "-set -ltrim", "-lpush", "-incrby"):
            raw.execute_command("ACL", "SETUSER", "u", "+@all", *rules.split())
            with pytest.raises(redislock.PermissionDeniedError):
                stock.order(1, "second")
            assert contents(raw) == before, rules


def test_refused_entry_of_the_stream_leaves_no_stored_result_without_its_payment(start_server, connect):
    server = start_server(port=0, config={"user": "u on >pw ~* +@all"})
    client = connect(server.url, username="u", password="pw", change_stream=True)
    client.init("ann", 100)
    with redis.Redis.from_url(server.url, decode_responses=True) as raw:
        before = contents(raw)
        for rule in ("-xadd", "-del"):
            raw.execute_command("ACL", "SETUSER", "u", rule)
            with pytest.raises(redislock.PermissionDeniedError):
                client.withdraw("ann", 1, idempotency_key="key")
            assert contents(raw) == before, rule
        raw.execute_command("ACL", "SETUSER", "u", "-pexpireat")
        with pytest.raises(redislock.PartlyAppliedError, match="ann"):
            client.withdraw("ann", 1, idempotency_key="key")
    assert client.outcome("ann", "key").balance == client.balance("ann") == 99


@pytest.mark.parametrize("strategy", ["lua", "lock"])
def test_refused_write_of_a_withdrawal_undoes_the_others(start_server, connect, strategy):
    server = start_server(port=0, config={"user": "u on >pw ~* +@all"})
    owner = connect(server.url, history_limit=1)
    client, unlimited = (
        connect(server.url, username="u", password="pw", history_limit=each) for each in (1, 9)
    )
    owner.init("ann", 100, expires_at=datetime.now(UTC) + timedelta(hours=5))
    assert client.withdraw("ann", 1, strategy=strategy)
    keys = owner.keys("ann")
    with redis.Redis.from_url(server.url, decode_responses=True) as raw:
        before = contents(raw)
        # The history is full, so it must be trimmed. The selector allows only the SET of the lock.
        for rules in ("-lpush", "-ltrim", "-ltrim -del -pexpireat", f"-set (+set ~{keys['lock']})"):
            if "(" in rules and is_older_than(7):
                continue
            raw.execute_command("ACL", "SETUSER", "u", "+@all", *rules.split(" ", 1 if "(" in rules else -1))
            chosen = unlimited if rules.startswith("-set") else client  # trimming cannot be undone
            with pytest.raises(redislock.PermissionDeniedError):
                chosen.withdraw("ann", 1, strategy=strategy, idempotency_key="key")
            raw.delete(keys["lock"])
            assert contents(raw) == before, rules
    assert before[keys["balance"]] == ("99", 5)  # with its expiry


def test_refusal_under_a_lock_that_cannot_be_released_is_still_a_result(start_server, connect):
    server = start_server(port=0, config={"user": "u on >pw ~* +@all -del"})
    connect(server.url).init("ann", 1)
    assert connect(server.url, username="u", password="pw").withdraw_lock("ann", 2).status == "insufficient"


def test_full_server_applies_a_call_completely_or_not_at_all(own_server, connect):
    client = connect(own_server.url, change_stream=True)
    with redis.Redis.from_url(own_server.url, decode_responses=True) as raw:
        calls = prepare_orders(client)
        raw.config_set("maxmemory", 1)
        assert calls.pop("confirm")(client)
        assert calls.pop("cancel for good")(client).status == "insufficient"
        before = contents(raw)
        for name, call in calls.items():
            with pytest.raises(redislock.ServerError, match="OOM"):
                call(client)
            assert contents(raw) == before, name


@pytest.mark.parametrize(
    "call",
    [
        lambda client: client.cancel("ann", "open"),
        lambda client: client.confirm("ann", "open", 40),
        lambda client: client.confirm("ann", "open", 40, acks=1),
        lambda client: client.balance("ann"),
        lambda client: client.withdraw_lua("ann", 1, idempotency_key="key"),
        lambda client: client.withdraw_lock("ann", 1, idempotency_key="key"),
        lambda client: client.withdraw_watch("ann", 1, idempotency_key="key"),
    ],
    ids=["cancel", "confirm", "acks", "balance", "lua", "lock", "watch"],
)
def test_change_that_cannot_be_undone_has_an_unknown_outcome(own_server, own_raw, connect, call):
    """The script removes a reservation. Then it may neither return the money nor put the reservation back."""
    client = connect(own_server.url)
    client.init("ann", 1000)
    for each in ("open", "expired"):
        assert client.reserve("ann", 45, each, hold=3600)
    own_raw.zadd(client.keys("ann")["reservations"], {"45 expired": 1})
    own_raw.execute_command("ACL", "SETUSER", "default", "-incrby", "-zadd")
    with pytest.raises(redislock.PartlyAppliedError, match=r"do not repeat.* check .*'ann'") as caught:
        call(client)
    assert caught.value.outcome_unknown
    assert not isinstance(caught.value, redislock.OutcomeUnknownError)  # whose handlers repeat the call
    assert "applied nothing" not in str(caught.value)


def test_end_of_a_block_reports_a_change_that_cannot_be_undone(own_server, own_raw, connect):
    client = connect(own_server.url)
    client.init("ann-READONLY", 1000)  # the name must not look like a reason to repeat the request
    with pytest.raises(redislock.PartlyAppliedError), client.reserve("ann-READONLY", 45, "open"):
        own_raw.execute_command("ACL", "SETUSER", "default", "-incrby", "-zadd")


def test_end_of_a_block_does_not_repeat_a_partly_applied_cancel(own_server, own_raw):
    with redislock.Client(own_server.url) as client:
        client.init("ann", 1000)
        with client.reserve("ann", 45, "open") as reservation:
            own_raw.execute_command("ACL", "SETUSER", "default", "-incrby", "-zadd")
            with pytest.raises(redislock.PartlyAppliedError):
                reservation.cancel()
            own_raw.execute_command("ACL", "SETUSER", "default", "+@all")
            own_raw.config_resetstat()
    assert not {"cmdstat_eval", "cmdstat_evalsha"} & own_raw.info("commandstats").keys()


def test_deletion_that_stops_halfway_has_an_unknown_outcome(own_server, own_raw, connect):
    require_redis(7, reason="selectors in the ACL")
    client = connect(own_server.url)
    client.init("ann", 1000)
    own_raw.execute_command("ACL", "SETUSER", "default", "-del", "(+del ~*:unused ~*:balance)")
    with pytest.raises(redislock.PartlyAppliedError, match="'ann'"):
        client.delete("ann")
