"""The connection or the server is lost during a change of a balance."""

import itertools

import pytest
import redis
from shared.clients.balance_changes import (
    CHANGES,
    RESERVATIONS,
    SHORT_TIMEOUT,
    change,
    count_bytes,
    expected_balance,
    prepare,
    receiver,
    warm_up,
)
from shared.timing.waiting import in_background, wait_until

import redislock
from redislock import OutcomeUnknownError

pytestmark = pytest.mark.gate

INITIAL_BALANCE = 10**6
# The end of a reply contains the server's time in microseconds, whose length varies.
VARIABLE_BYTES = 6

unique = itertools.count()


MORE_CHANGES = [*CHANGES, "move", "rule watch"]


@pytest.mark.ci
@pytest.mark.parametrize("direction", ["request", "reply"])
@pytest.mark.parametrize(
    ("operation", "keyed"),
    [
        *(pytest.param(each, False, id=f"{each}-once") for each in MORE_CHANGES),
        *(pytest.param(each, True, id=f"{each}-keyed") for each in [*MORE_CHANGES, *RESERVATIONS]),
    ],
)
def test_outcome_is_correct_after_any_cut(operation, keyed, direction, proxy, connect, raw, user):
    client = connect(proxy.url)
    for each in (user, receiver(user)):
        client.init(each, INITIAL_BALANCE)
    keys = client.keys(user)
    new_key = lambda: f"k{next(unique):07}" if keyed else None  # noqa: E731 - always of the same length
    length = count_bytes(client, proxy, operation, user, new_key())[direction]
    assert length > 10
    outcomes = set()
    # Without a key, the test asserts that it has reached a position with an unknown outcome.
    positions = proxy.cut_positions(direction, length, sampled=keyed)
    for position, close_mode in itertools.product(positions, ["fin", "rst"]):
        key = new_key()
        prepare(client, operation, user, key)
        warm_up(client, operation)
        before = int(raw.get(keys["balance"]))
        proxy.cut(direction, position, close_mode)
        message = f"{direction} cut by {close_mode} at byte {position}"
        try:
            outcome = str(change(client, operation, user, key).status)
        except OutcomeUnknownError:
            outcome = "unknown"
        except redislock.Error as error:
            outcome = type(error).__name__
        outcomes.add(outcome)
        assert not proxy.cut_pending, message
        now = int(raw.get(keys["balance"]))
        assert now in (before, expected_balance(operation, before)), message
        if outcome == "ok":
            assert now == expected_balance(operation, before), message
        elif outcome != "unknown":
            assert now == before, f"{message}: the balance changed, but the outcome is {outcome}"
        if operation == "lock":
            wait_until(lambda: not raw.exists(keys["lock"]))
        if keyed:
            # The client has repeated the request. Another repetition changes nothing.
            assert outcome == "ok", message
            again = change(client, operation, user, key)
            assert (again.status, again.replayed, again.balance) == ("ok", True, now), message
            assert int(raw.get(keys["balance"])) == now, message
    # Only a change without an idempotency key is not repeated; all other requests are.
    assert outcomes <= ({"ok"} if keyed else {"ok", "unknown"})
    assert keyed or "unknown" in outcomes
    moved = INITIAL_BALANCE - client.balance(user)
    assert client.reservations(user).reserved == (moved if operation.startswith("reserve") else 0)
    if operation.endswith("budgets"):  # the quota has counted as much as the account has paid
        assert client.quota(user, 10**9).peek().remaining == 10**9 - moved
    assert client.balance(receiver(user)) == INITIAL_BALANCE + (moved if operation == "move" else 0)


@pytest.mark.ci
@pytest.mark.parametrize("direction", ["request", "reply"])
@pytest.mark.parametrize("operation", CHANGES)
def test_any_cut_of_a_new_connection(operation, direction, proxy, connect, raw, user):
    first = connect(proxy.url)
    first.init(user, INITIAL_BALANCE)

    def change_with_new_client():
        with redislock.Client(proxy.url) as fresh:
            change(fresh, operation, user)

    change_with_new_client()  # so that the server knows the scripts
    length = proxy.count_bytes(change_with_new_client)[direction]
    balance = first.keys(user)["balance"]
    for position in proxy.cut_positions(direction, length, sampled=True):
        old = int(raw.get(balance))
        proxy.cut(direction, position, "rst" if position % 2 else "fin")
        with redislock.Client(proxy.url) as client:
            try:
                ok = change(client, operation, user).status == "ok"
            except OutcomeUnknownError:
                continue
            except redislock.ConnectionError:
                ok = False
        assert int(raw.get(balance)) == (expected_balance(operation, old) if ok else old), position
        proxy.cancel_cut()


@pytest.mark.parametrize("keyed", [False, True], ids=["once", "keyed"])
@pytest.mark.parametrize("operation", CHANGES)
def test_server_dies_between_request_and_reply(operation, keyed, start_server, make_proxy, connect, user):
    server = start_server(port=0, config={"appendonly": "yes", "appendfsync": "always"})
    proxy = make_proxy(server)
    client = connect(proxy.url, timeout=20)
    client.init(user, 1000)
    size = count_bytes(client, proxy, operation, user, "before" if keyed else None)["reply"]
    warm_up(client, operation)
    new_balance = expected_balance(operation, client.balance(user))
    key = "others" if keyed else None  # as long as "before", for a reply of the same size
    proxy.hold_after("reply", size - VARIABLE_BYTES)
    call = in_background(lambda: change(client, operation, user, key))
    wait_until(lambda: not proxy.cut_pending)
    server.kill()
    proxy.release()
    if keyed:
        server.start()
        assert call.result(15).status == "ok"
        again = change(client, operation, user, key)
        assert (again.replayed, again.balance) == (True, new_balance)
    else:
        with pytest.raises(OutcomeUnknownError):
            call.result(10)
        server.start()
    assert client.balance(user) == new_balance


@pytest.mark.parametrize("direction", ["request", "reply"])
def test_init_reports_after_a_cut_that_it_created_the_account(direction, proxy, user, proxied):

    def create(number):
        return proxied.create(f"{user}-{number:04}", 5)

    create(0)  # loads the script
    length = proxy.count_bytes(lambda: create(1))[direction]
    assert length > 5
    for position in proxy.cut_positions(direction, length):
        warm_up(proxied, "deposit")
        proxy.cut(direction, position)
        result = create(2 + position)
        assert not proxy.cut_pending, position
        assert (result.status, result.balance, result.created) == ("ok", 5, True), position
        assert not create(2 + position).created


@pytest.mark.parametrize("lost", ["request", "reply"])
def test_reservation_is_not_cancelled_after_a_lost_confirmation(lost, proxy, connect, server, user):
    client, direct = connect(proxy.url), connect(server.url)
    direct.init(user, 100)
    direct.confirm(user, "r")  # loads the script
    with client.reserve(user, 30, "r") as reservation:
        proxy.drop(lost)
        with pytest.raises(OutcomeUnknownError):
            reservation.confirm(20, timeout=SHORT_TIMEOUT)
        proxy.cut_all()
        proxy.release()  # so that a cancellation would reach the server
    assert direct.reservations(user).reserved == (30 if lost == "request" else 0)
    result = direct.confirm(user, "r", 20)
    assert (result.status, result.balance, result.replayed) == ("ok", 80, lost == "reply")


def test_lost_exec_reply_is_unknown_and_not_repeated(proxy, raw, user, proxied):
    proxied.init(user, 1000)
    size = count_bytes(proxied, proxy, "watch", user, None)["reply"]
    warm_up(proxied, "watch")
    connections = proxy.accepted
    proxy.cut("reply", size - VARIABLE_BYTES)
    with pytest.raises(OutcomeUnknownError, match="idempotency_key"):
        proxied.withdraw_watch(user, 1)
    assert proxy.accepted == connections
    assert raw.get(proxied.keys(user)["balance"]) == "997"  # the withdrawal was applied, once


def test_connection_lost_after_watch_restarts_at_watch(own_server, make_proxy, connect, user):
    proxy = make_proxy(own_server)
    client = connect(proxy.url)
    client.init(user, 1000)
    count_bytes(client, proxy, "watch", user, "before")
    warm_up(client, "watch")
    # This writes nothing, because the account is missing. Its name has the same length.
    proxy.count_bytes(lambda: client.withdraw_watch(user.swapcase(), 1, idempotency_key="before"))
    read_size = proxy.last_requests.index(b"TIME\r\n") + len(b"TIME\r\n")
    with redis.Redis.from_url(own_server.url) as other, other.monitor() as monitor:
        # The reply to WATCH arrives; then the connection is cut between MULTI and EXEC.
        warm_up(client, "watch")
        proxy.cut("request", read_size)
        result = client.withdraw_watch(user, 1, idempotency_key="others")
        other.echo("done")
        commands = [line["command"].split()[0] for line in commands_until_done(monitor)]
    assert (result.status, result.balance) == ("ok", 997)
    assert not proxy.cut_pending
    # WATCH is sent by warm_up, by the attempt that is cut, and again after reconnecting.
    first, second, third = (index for index, command in enumerate(commands) if command == "WATCH")
    assert first < second < commands.index("HELLO") < third < commands.index("DECRBY")
    assert commands.count("DECRBY") == 1


def commands_until_done(monitor):
    for line in monitor.listen():
        if line["command"].startswith("ECHO done"):
            return
        yield line


def test_applied_write_is_not_repeated_if_the_next_command_is_refused(proxy, raw, user, proxied):
    """The server applies SET, becomes a replica, and refuses the entry of the history."""
    proxied.init(user, 10)
    proxy.count_bytes(lambda: proxied.withdraw_naive(user, 1))
    proxy.hold_after("request", proxy.last_requests.index(b"LPUSH"))
    withdrawal = in_background(lambda: proxied.withdraw_naive(user, 3, timeout=10))
    wait_until(lambda: raw.get(proxied.keys(user)["balance"]) == "6")
    raw.replicaof("127.0.0.1", 1)
    try:
        proxy.release()
        assert withdrawal.result(30).balance == 6
    finally:
        raw.replicaof("NO", "ONE")
    assert -3 not in [entry.amount for entry in proxied.history(user)]
