"""Missing permissions are reported, and a forbidden command neither loses nor creates money."""

import logging
import time

import pytest
from shared.clients.balance_changes import CHANGES, WITHDRAWALS, change
from shared.network.proxy import Proxy
from shared.servers.passwords import SECRET, all_messages, assert_no_password, url_of
from shared.servers.server_version import require_permission_check
from shared.timing.waiting import at_most

from redislock import OutcomeUnknownError, PartlyAppliedError, PermissionDeniedError
from redislock._tools.servers.redis import send_command

EXPIRED_AFTER = 0.003  # seconds, for a hold of 1 ms: the server counts in whole milliseconds


@pytest.fixture
def log_in(acl_server, connect):
    """Make a client for a user of `acl_server`."""
    return lambda name, **options: connect(url_of(acl_server[0], name, SECRET), timeout=10, **options)


@pytest.fixture
def admin(log_in):
    """A client whose permissions no test changes. The account "alice" has a balance of 100."""
    client = log_in("admin")
    client.init("alice", 100)
    return client


@pytest.fixture
def forbid(acl_server):
    """Forbid commands for the user "bob"."""
    return lambda *names: acl_server[1].acl_setuser(
        "bob", enabled=True, commands=[f"-{each}" for each in names]
    )


# User: the operations that this user's permissions forbid, and what the error mentions.
FORBIDDEN = {
    "noscript": (["lua", "deposit"], "evalsha"),
    "nowatch": (["watch"], "watch"),
    "reader": (CHANGES, "(set|decrby|incrby|lpush|evalsha|script)"),
    "noset": (["lock"], "set"),
    "foreign": (CHANGES, "key"),
}


@pytest.mark.parametrize("name", FORBIDDEN)
def test_missing_permission_is_reported_immediately(name, acl_server, admin, log_in, caplog):
    caplog.set_level(logging.DEBUG, "redislock")
    _, raw = acl_server
    client = log_in(name)
    operations, message = FORBIDDEN[name]
    for operation in operations:
        before = raw.info("stats")["total_connections_received"]
        with pytest.raises(PermissionDeniedError, match=f"(?i){message}") as caught, at_most(5):
            change(client, operation, "alice", None)
        assert raw.info("stats")["total_connections_received"] - before <= 1
        assert_no_password(*all_messages(caught.value, client, caplog))
    assert admin.balance("alice") == 100


def test_without_client_kill_permission_calls_succeed_and_one_warning_is_logged(
    acl_server, make_proxy, connect, caplog
):
    caplog.set_level(logging.DEBUG, "redislock")
    server, _ = acl_server
    proxy = make_proxy(server)
    client = connect(proxy.url, username="nokill", password=SECRET)
    client.init("alice", 100)
    client.withdraw_lua("alice", 1)
    for balance in (98, 97, 96):
        proxy.cut("reply", 0)
        assert client.withdraw_lua("alice", 1, idempotency_key=f"order-{balance}").balance == balance
    assert caplog.text.count("CLIENT KILL") == 1
    assert_no_password(caplog.text)


@pytest.mark.parametrize("name", ["nomulti", "noexec"])
def test_watch_strategy_without_multi_or_exec_is_refused_before_it_runs(name, acl_server, admin, log_in):
    _, raw = acl_server
    client = log_in(name)
    stats_before = raw.info("commandstats")
    for key in (None, "order"):
        with pytest.raises(PermissionDeniedError, match=r"(?i)multi|exec"):
            client.withdraw_watch("alice", 1, idempotency_key=key)
    # The handshake failed, so the account was not read either.
    stats_after = raw.info("commandstats")
    for command in ("cmdstat_decrby", "cmdstat_watch"):
        assert stats_after.get(command) == stats_before.get(command)
    assert admin.balance("alice") == 100
    # The other strategies do not use MULTI.
    for strategy in set(WITHDRAWALS) - {"watch"}:
        assert client.withdraw("alice", 1, strategy=strategy).status == "ok"


def test_permission_error_after_losing_multi_means_no_withdrawal(acl_server, connect):
    server, raw = acl_server
    client = connect(url_of(server, "bob", SECRET))
    client.init("alice", 100)
    assert client.withdraw_watch("alice", 1).balance == 99
    raw.acl_setuser("bob", enabled=True, commands=["-multi"])
    for _ in range(2):
        before = int(raw.get(client.keys("alice")["balance"]))
        try:
            client.withdraw_watch("alice", 1)
        except PartlyAppliedError as error:
            assert "NOPERM" in str(error)  # noqa: PT017 - both errors are correct
        except PermissionDeniedError:
            assert int(raw.get(client.keys("alice")["balance"])) == before


@pytest.mark.parametrize("denied", ["zadd", "zrem", "incrby", "set", "del", "lpush", "exists"])
def test_money_is_neither_lost_nor_created_if_a_command_is_forbidden(denied, admin, log_in, forbid):
    require_permission_check()
    client = log_in("bob")
    admin.init("alice", 100)
    admin.init("bob", 0)
    admin.reserve("alice", 30, "expired", hold=0.001)
    time.sleep(EXPIRED_AFTER)
    admin.reserve("alice", 20, "open", hold=60)
    forbid(denied)

    def total():
        return admin.balance("alice") + admin.balance("bob") + admin.reservations("alice").reserved

    for charge, call in (
        (0, lambda: client.balance("alice")),
        (0, lambda: client.reserve("alice", 10, "new", hold=60)),
        (5, lambda: client.confirm("alice", "expired", 5)),
        (5, lambda: client.confirm("alice", "open", 5)),
        (0, lambda: client.cancel("alice", "new")),
        (0, lambda: client.transfer("alice", "bob", 7)),
        (1, lambda: client.withdraw_lua("alice", 1)),
        (0, lambda: client.create("bob", 0)),
    ):
        before = total()
        try:
            call()
        except PermissionDeniedError:
            assert total() == before
        else:
            assert total() == before - charge


@pytest.mark.parametrize(("denied", "name"), [("zadd", "cancelled"), ("zadd", "expired"), ("pttl", "open")])
def test_refused_reserve_leaves_an_earlier_reservation_as_it_was(denied, name, admin, log_in, forbid):
    require_permission_check()
    admin.reserve("alice", 10, "expired", hold=0.001)
    admin.reserve("alice", 10, "cancelled")
    admin.cancel("alice", "cancelled")
    admin.reserve("alice", 10, "open")
    time.sleep(EXPIRED_AFTER)
    state = admin.outcome("alice", name).state
    client = log_in("bob")
    forbid(denied)
    with pytest.raises(PermissionDeniedError):
        client.reserve("alice", 10, name, hold=1000)
    found = admin.outcome("alice", name)
    assert (found.state, found.expires_in <= 30) == (state, True)
    assert admin.confirm("alice", name).status == ("missing" if name == "cancelled" else "ok")


def test_refused_change_leaves_no_entry_in_the_history(admin, log_in, forbid):
    require_permission_check()
    admin.init("bob", 100)
    admin.deposit("alice", 1)
    admin.reserve("alice", 10, "open")
    before = admin.history("alice")
    forbid("xadd")
    client = log_in("bob", change_stream=True)
    for refused in (
        lambda: client.withdraw_lua("alice", 5),
        lambda: client.deposit("alice", 5, idempotency_key="order"),
        lambda: client.confirm("alice", "open"),
        lambda: client.transfer("alice", "bob", 5),
    ):
        with pytest.raises(PermissionDeniedError):
            refused()
        assert (admin.history("alice"), admin.history("bob")) == (before, [])
        assert admin.balance("alice") == 91


def test_user_who_cannot_write_sees_the_money_and_units_of_expired_reservations(admin, log_in):
    admin.stock("tee").set(100)
    for budget in ("alice", admin.stock("tee")):
        admin.reserve(budget, 10, "open")
        admin.reserve(budget, 60, "expired", hold=0.001)
    time.sleep(EXPIRED_AFTER)
    reader = log_in("reader")
    assert (reader.balance("alice"), reader.stock("tee").level()) == (90, 90)
    found = reader.reservations("alice")
    assert (found.balance, found.reserved) == (90, 10)


@pytest.mark.parametrize("denied", ["set", "del"])
def test_refused_init_creates_no_account(denied, acl_server, admin, log_in, forbid):
    require_permission_check()
    _, raw = acl_server
    forbid(denied)
    for options in ({}, {"change_stream": True}):
        client = log_in("bob", **options)
        for open_account in (client.init, client.create):
            with pytest.raises(PermissionDeniedError) as caught:
                open_account("new", 5)
            assert not caught.value.outcome_unknown
            assert admin.balance("new") is None
        admin.init("old", 100)
        with pytest.raises(PermissionDeniedError):
            client.init("old", 5)
        assert admin.balance("old") == 100
    assert raw.xlen("redislock:changes") == 0


@pytest.mark.parametrize("denied", ["incrby", "zrem"])
def test_change_reports_that_money_of_reservations_cannot_return(denied, admin, log_in, forbid):
    require_permission_check()
    admin.reserve("alice", 30, "expired", hold=0.001)
    time.sleep(EXPIRED_AFTER)
    client = log_in("bob")
    forbid(denied)
    assert client.balance("alice") == 100
    for strategy in ("watch", "lock"):
        with pytest.raises(PermissionDeniedError):
            client.change("alice", lambda found: -1, strategy=strategy)
    assert admin.balance("alice") == 100


def test_unlock_that_has_released_one_of_two_holders_reports_no_definite_error(own_server, connect):
    class RevokingProxy(Proxy):
        def rewrite(self, request):
            if holders[1].owner.token in request:
                send_command(own_server.socket, "ACL SETUSER default -evalsha -eval")
            return request

    client = connect(own_server.url)
    permits = [client.semaphore("jobs", 2, auto_renew=False).acquire() for _ in range(2)]
    holders = client.locks("jobs")[0].holders
    with RevokingProxy(own_server.port) as proxy, pytest.raises(OutcomeUnknownError, match="1 of 2"):
        connect(proxy.url).unlock("jobs")
    send_command(own_server.socket, "ACL SETUSER default +@all")
    assert len(client.locks("jobs")[0].holders) == len(permits) - 1
