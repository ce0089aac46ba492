"""Requests or replies of entities are lost: no false conflict is reported, and no write is applied twice."""

import itertools

import pytest
import redis
from shared.clients.balance_changes import SHORT_TIMEOUT, check_all_raise
from shared.timing.waiting import in_background, wait_until

import redislock
from redislock import ConcurrencyError, OutcomeUnknownError

pytestmark = pytest.mark.gate

ETAG_HISTORY = 32  # writes that the server remembers
unique = itertools.count()


def put(entity, etag):
    return entity.put(f"v{next(unique):07}", if_match=etag)


def put_always(entity, _):
    return entity.put(f"v{next(unique):07}")


def create(entity, _):
    return entity.create(f"v{next(unique):07}")


def delete(entity, etag):
    return entity.delete(if_match=etag)


WRITES = {"put": put, "put always": put_always, "create": create, "delete": delete}
each_operation = pytest.mark.parametrize("operation", WRITES)


def prepare(entity, operation):
    """Bring the entity into the state that the operation requires; return its etag."""
    if operation != "create":
        return entity.put("before")
    entity.delete()
    return None


@pytest.fixture
def prepare_write(proxy, connect, server, user):
    """Load the script of an operation, and prepare the entity for it.

    Return a client behind the proxy, its entity, the same entity on a direct connection, and the etag.
    """

    def prepare_write(operation):
        client = connect(
            proxy.url, timeout=20
        )  # it repeats a request without a reply after a quarter of this
        entity, direct = client.entity(user), connect(server.url).entity(user)
        WRITES[operation](entity, prepare(direct, operation))
        return client, entity, direct, prepare(direct, operation)

    return prepare_write


@pytest.mark.ci
@pytest.mark.parametrize("direction", ["request", "reply"])
@each_operation
def test_write_counts_once_after_any_cut(operation, direction, proxy, prepare_write):
    client, entity, direct, etag = prepare_write(operation)
    write = WRITES[operation]
    client.balance("nobody")  # opens the connection
    length = proxy.count_bytes(lambda: write(entity, etag))[direction]
    assert length > (3 if direction == "reply" else 100)
    positions = proxy.cut_positions(direction, length, sampled=True)
    for position, close_mode in itertools.product(positions, ["fin", "rst"]):
        etag = prepare(direct, operation)
        client.balance("nobody")
        proxy.cut(direction, position, close_mode)
        result = write(entity, etag)  # does not raise: the server recognizes the repetition
        message = f"{direction} cut by {close_mode} at byte {position}"
        assert not proxy.cut_pending, message
        current = direct.get()
        if operation == "delete":
            assert (result, current) == (True, (None, None)), message
        else:
            assert current.etag == result, message


def start_with_held_reply(proxy, client, operation, entity, etag):
    """Start a write and hold its reply back."""
    client.balance("nobody")
    proxy.hold("reply", new_connections=False)
    return in_background(lambda: WRITES[operation](entity, etag))


@each_operation
@pytest.mark.parametrize("later_writes", [1, ETAG_HISTORY - 1])
def test_lost_reply_followed_by_other_writes(operation, later_writes, proxy, prepare_write):
    """The repetition reports success and does not apply the write again."""
    client, entity, direct, etag = prepare_write(operation)
    write = start_with_held_reply(proxy, client, operation, entity, etag)
    wait_until(lambda: direct.get().etag != etag)
    applied = direct.get().etag
    for i in range(later_writes):
        latest = direct.put(i)
    proxy.cut_all()
    assert write.result(10) == (True if operation == "delete" else applied)
    assert direct.get() == (later_writes - 1, latest)


@pytest.mark.parametrize("operation", ["put", "delete"])
def test_lost_reply_followed_by_more_writes_than_the_server_remembers(operation, proxy, prepare_write):
    client, entity, direct, etag = prepare_write(operation)
    write = start_with_held_reply(proxy, client, operation, entity, etag)
    wait_until(lambda: direct.get().etag != etag)
    for i in range(ETAG_HISTORY):
        latest = direct.put(i)
    proxy.cut_all()
    with pytest.raises(OutcomeUnknownError, match="too many other"):
        write.result(10)
    assert direct.get() == (ETAG_HISTORY - 1, latest)


@each_operation
def test_lost_request_followed_by_another_write(operation, proxy, prepare_write):
    """The write was never applied, so a conflict is reported if it required an etag."""
    client, entity, direct, etag = prepare_write(operation)
    client.balance("nobody")
    proxy.hold("request", new_connections=False)
    before = proxy.received["request"]
    write = in_background(lambda: WRITES[operation](entity, etag))
    proxy.wait_for_bytes("request", before)
    latest = direct.put("another's")
    proxy.cut_all()
    if operation == "put always":
        result = write.result(10)
        assert direct.get().etag == result
        return
    with pytest.raises(ConcurrencyError) as caught:
        write.result(10)
    assert (caught.value.value, caught.value.etag) == ("another's", latest)
    assert direct.get() == ("another's", latest)


@each_operation
def test_request_arrives_after_its_repetition(operation, proxy, prepare_write, raw):
    """The delayed request runs late, or its connection is killed. In both cases, the write counts once."""
    client, entity, direct, etag = prepare_write(operation)
    client.balance("nobody")
    proxy.hold("request", new_connections=False)
    before = proxy.received["request"]
    write = in_background(lambda: WRITES[operation](entity, etag))
    proxy.wait_for_bytes("request", before)
    proxy.disconnect_clients()
    result = write.result(10)
    latest = (None, None) if operation == "delete" else ("later", direct.put("later"))
    proxy.release()
    client.balance("nobody")
    assert raw.ping()  # leaves the server time to run the delayed request
    assert result is True or len(result) == 32  # an etag
    assert direct.get() == latest


def test_missing_reply_is_unknown(proxy, connect, server, user):
    client, direct = connect(proxy.url, timeout=SHORT_TIMEOUT), connect(server.url)
    for operation, write in WRITES.items():  # loads the scripts
        write(direct.entity(user), prepare(direct.entity(user), operation))
    etags = {each: prepare(direct.entity(user + each), each) for each in WRITES}
    client.balance("nobody", timeout=20)
    proxy.hold("reply")
    check_all_raise(
        lambda each: WRITES[each](client.entity(user + each), etags[each]), WRITES, OutcomeUnknownError
    )
    for operation, etag in etags.items():
        assert direct.entity(user + operation).get().etag != etag, f"{operation} was applied"


def test_update_with_unknown_outcome_is_not_repeated(proxy, connect, server, user):
    client, direct_client = connect(proxy.url, timeout=SHORT_TIMEOUT), connect(server.url)
    direct_client.entity(user).put(1)
    calls = []

    def add(value):
        calls.append(value)
        proxy.hold("reply")
        return value + 1

    with pytest.raises(OutcomeUnknownError):
        client.entity(user).update(add)
    proxy.release()
    assert calls == [1]
    assert direct_client.entity(user).get().value == 2


def test_rate_limit_is_not_exceeded_when_replies_are_lost(proxy, user, proxied):
    limit = proxied.rate_limit(user, 10, 1000)
    assert limit.acquire().remaining == 9
    length = proxy.count_bytes(limit.peek)["reply"]
    allowed = 1
    for position in range(length):
        proxied.balance("nobody")
        proxy.cut("reply", position)
        allowed += limit.acquire().allowed
        proxy.cancel_cut()
    assert allowed <= 10
    assert limit.peek().remaining == 0, "some requests counted twice"


def test_quota_counts_each_call_once_when_replies_are_lost(proxy, user, proxied):
    quota = proxied.quota(user, 1000)
    assert quota.acquire().remaining == 999
    length = proxy.count_bytes(quota.peek)["reply"]
    for position in range(length):
        proxied.balance("nobody")
        proxy.cut("reply", position)
        assert quota.acquire()
        proxy.cancel_cut()
        assert quota.peek().remaining == 998 - position


@pytest.mark.parametrize("forbidden", ["hset", "hmget", "set", "get", "del", "persist", "pexpire", "exists"])
def test_forbidden_command_changes_nothing(forbidden, start_server, user):
    server = start_server(port=0, config={"user": f"restricted on >x ~* &* +@all -{forbidden}"})
    with (
        redis.Redis(port=server.port, username="restricted", password="x") as raw,
        redislock.Client(server.url) as admin,
        redislock.Client(f"redis://restricted:x@127.0.0.1:{server.port}") as restricted,
    ):
        assert raw.ping()
        for name, ttl in itertools.product([user, f"{user}-new"], [None, 100]):
            etag = admin.entity(user, ttl=50).put("before")
            for operation in WRITES:
                if is_refused(operation, restricted.entity(name, ttl=ttl), etag):
                    expected = ("before", etag) if name == user else (None, None)
                    assert admin.entity(name).get() == expected, (name, operation)
                else:
                    etag = admin.entity(user, ttl=50).put("before")
                    admin.entity(f"{user}-new").delete()


def is_refused(operation, entity, etag):
    try:
        WRITES[operation](entity, etag)
    except redislock.PermissionDeniedError, ConcurrencyError:
        return True
    return False


def test_key_that_gets_another_type_while_it_is_read_is_reported(proxy, connect, raw, user):
    entity = connect(proxy.url, timeout=30).entity(user)
    entity.get()  # connects
    proxy.hold_after("reply", 0)
    reading = in_background(entity.get)
    proxy.wait_for(lambda: not proxy.cut_pending)  # the server has found no entity
    raw.rpush(user, "x")
    proxy.release()
    with pytest.raises(redislock.WrongTypeError, match=user):
        reading.result(30)
