"""Each step of a recovery prevents a loss. The tests stop relays between the steps."""

import json

import pytest
from shared.recovery.relay_steps import (
    HASH,
    STREAM,
    before_next,
    contents,
    crash,
    finish,
    go_back,
    on_both_databases,
    step_until,
)
from shared.servers.sql_query import query
from shared.timing.waiting import in_background, wait_until

from redislock._recovery import tables


@pytest.fixture
def small_pages(monkeypatch):
    monkeypatch.setattr(tables, "KEYS_PER_PAGE", 3)
    monkeypatch.setattr(tables, "MEMBERS_PER_PAGE", 4)


def change_server_id(raw):
    """Redis does this when its first replica connects. Connections and data remain."""
    raw.hset(HASH, "guard", raw.hget(HASH, "guard")[:-40] + "0" * 40)


def cursor(raw):
    return (raw.hget(HASH, "cursor") or "").split()


def late_changes(database):
    return query(database, "SELECT account, amount FROM redislock_late_changes ORDER BY entry_id")


def test_closed_guard_stops_connections_that_have_survived(bank, relay, raw, ann_has_100):
    change_server_id(raw)
    relay.step()
    assert raw.hget(HASH, "guard").startswith("closed:")
    raw.config_resetstat()
    call = in_background(lambda: bank.withdraw("ann", 60))
    # A call that was refused checks the guard again and again.
    wait_until(lambda: call.done() or raw.info("commandstats").get("cmdstat_eval", {}).get("calls", 0) > 5)
    assert not call.done()
    assert raw.get(bank.keys("ann")["balance"]) == "100"
    finish(relay)
    assert call.result(30).balance == 40


def test_changes_that_only_redis_knows_are_kept(bank, relay, raw, own_server, database, copied_ann):
    assert bank.withdraw("ann", 60, idempotency_key="key")
    raw.save()
    crash(own_server)
    finish(relay)
    assert bank.withdraw("ann", 60, idempotency_key="key").replayed
    assert (bank.balance("ann"), late_changes(database)) == (40, [])


@pytest.fixture
def old_master(bank, relay, raw, copied_ann):
    """The data of a server that has accepted changes after another one had replaced it."""
    assert bank.withdraw("ann", 60, idempotency_key="late")
    bank.init("new", 7)
    bank.reserve("new", 1, "late", hold=100)
    data = contents(raw)
    raw.flushall()
    finish(relay)
    return data


@on_both_databases
def test_late_writes_are_undone_and_reported(old_master, bank, relay, raw, database):
    go_back(raw, old_master)
    relay.batch = 2
    finish(relay)
    assert (bank.balance("ann"), bank.outcome("ann", "late")) == (100, None)
    assert raw.keys("*new*") == []
    assert late_changes(database)[:2] == [("ann", -60), ("new", 7)]


def test_entries_that_were_copied_are_not_reported_as_late(bank, relay, raw, own_server, database):
    bank.init("ann", 100)
    raw.save()
    assert bank.withdraw("ann", 60)
    finish(relay)
    crash(own_server)
    finish(relay)
    assert (bank.balance("ann"), late_changes(database)) == (40, [])


def test_relay_cannot_copy_entries_of_an_epoch_that_is_over(bank, relay, make_relay, raw, monkeypatch):
    def fail_over():
        raw.flushall()
        finish(make_relay())

    bank.init("ann", 100)
    finish(relay)
    assert bank.withdraw("ann", 60)
    before_next(monkeypatch, relay.tables, "copy", fail_over)
    finish(relay)
    assert bank.balance("ann") == 100  # and so it remains:
    raw.flushall()
    finish(relay)
    assert bank.balance("ann") == 100


@pytest.mark.parametrize("steps", range(1, 7))
def test_crash_after_any_step_forgets_nothing(old_master, small_pages, bank, relay, raw, own_server, steps):
    go_back(raw, old_master)
    for _ in range(steps):
        assert relay.step()
    raw.save()
    crash(own_server)
    finish(relay)
    assert (bank.balance("ann"), bank.balance("new"), bank.outcome("ann", "late")) == (100, None, None)


def test_only_keys_after_the_copied_position_are_replaced(bank, relay, raw, own_server, caplog):
    for name in ("ann", "bob"):
        bank.init(name, 100)
    bank.reserve("ann", 10, "cancelled", hold=100)
    finish(relay)
    raw.save()
    bank.reserve("ann", 20, "open", hold=100)
    bank.cancel("ann", "cancelled")
    assert bank.withdraw("ann", 60)
    finish(relay)
    crash(own_server)
    finish(relay)
    assert [each.id for each in bank.reservations("ann")] == ["open"]
    assert bank.withdraw("ann", 60).status == "insufficient"
    assert "restored 4 keys" in caplog.text  # ann's balance, reservations and two stored results


@on_both_databases
def test_any_relay_continues_at_the_cursor(small_pages, bank, relay, make_relay, raw):
    sizes = {"ann": 9, "bob": 4, "eve": 3, "joe": 1, "zoe": 0}
    for name, size in sizes.items():
        bank.init(name, 100)
        for number in range(size):
            bank.reserve(name, 1, f"r{number}", hold=100)
    finish(relay)
    raw.flushall()
    other = make_relay()
    while relay.step() and other.step():
        pass
    assert {name: bank.reservations(name).total for name in sizes} == sizes


def test_slow_relay_does_not_empty_a_set_that_another_one_has_filled(
    small_pages, relay, make_relay, raw, monkeypatch
):
    raw.xadd(STREAM, {"writes": json.dumps([["add", "set", "", f"m{each}", "1"] for each in range(10)])})
    finish(relay)
    raw.flushall()
    other = make_relay()
    before_next(
        monkeypatch, relay.stream, "restore", lambda: step_until(other, lambda: raw.zcard("set") == 10)
    )
    step_until(relay, lambda: cursor(raw))
    assert raw.zcard("set") == 10


def test_slow_relay_writes_nothing_after_the_recovery(bank, relay, make_relay, raw, monkeypatch, copied_ann):
    def overtake():
        finish(make_relay())
        assert bank.withdraw("ann", 60)

    raw.flushall()
    before_next(monkeypatch, relay.stream, "restore", overtake)
    finish(relay)
    assert bank.balance("ann") == 40


def test_slow_relay_writes_nothing_to_a_restarted_server(relay, raw, own_server, monkeypatch, ann_has_100):
    """The snapshot contains the same guard and the same cursor."""
    finish(relay)
    raw.flushall()
    step_until(relay, lambda: cursor(raw))
    before_next(monkeypatch, relay.stream, "open", lambda: (raw.save(), crash(own_server)))
    relay.step()
    assert raw.hget(HASH, "guard").startswith("closed:")


@pytest.mark.parametrize("later_epochs", [0, 1])
def test_guard_is_closed_again_if_its_epoch_has_been_used(bank, relay, raw, later_epochs):
    """With the same token, clients would take other entries for their own."""
    raw.flushall()
    relay.step()
    closed, (_, token, _) = contents(raw), raw.hget(HASH, "guard").split(":")
    finish(relay)
    bank.init("ann", 100)
    finish(relay)
    for _ in range(later_epochs):
        raw.flushall()
        finish(relay)
    go_back(raw, closed)
    finish(relay)
    assert token not in raw.hget(HASH, "guard")
    assert bank.balance("ann") == 100


def test_relay_that_has_read_an_old_state_neither_refuses_nor_closes(
    bank, relay, make_relay, raw, monkeypatch
):
    bank.init("ann", 100)
    guard = raw.hget(HASH, "guard")
    before_next(monkeypatch, relay.stream, "read", lambda: finish(make_relay()))
    finish(relay)
    assert raw.hget(HASH, "guard") == guard


@pytest.mark.parametrize("later_entries", [0, 1])
def test_slow_relay_may_delete_copied_entries_during_a_restore(
    bank, relay, make_relay, raw, monkeypatch, copied_ann, later_entries
):
    """The stream then begins after the cursor. That is no gap."""
    for _ in range(2):
        assert bank.withdraw("ann", 10)
    slow = make_relay()
    state = relay.tables.copy(relay.read_state(), relay.stream.read("", 2).entries)
    for _ in range(later_entries):
        assert bank.withdraw("ann", 5)
    snapshot = contents(raw)
    raw.flushall()
    finish(relay)
    go_back(raw, snapshot)
    relay.batch = 1
    step_until(relay, lambda: cursor(raw))
    slow.copy(state, slow.stream.read(state.position, 1))
    finish(relay)
    assert bank.balance("ann") == 80
