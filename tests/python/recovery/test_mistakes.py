"""An operator interrupts a command, forgets an option, or switches recovery off and on again."""

import pytest
from relay_steps import HASH, STREAM, before_next, crash, execute, finish

import redislock
from redislock.recovery.reconcile import trust_database, trust_redis


def switch_on(relay):
    """Trust Redis. Return the questions that the command has asked."""
    questions = []
    trust_redis(relay, relay.stream.client._accounts.layout, questions.append)
    return " ".join(questions)


def interrupt():
    raise InterruptedError


def test_copied_changes_are_not_late_after_positions_were_used_again(bank, relay, raw, own_server, database):
    bank.init("ann", 1000)
    for _ in range(30):
        assert bank.withdraw("ann", 1)
    finish(relay)
    raw.delete(HASH, STREAM)
    execute(database, "DELETE FROM redislock_relay_state")
    switch_on(relay)
    for _ in range(25):
        assert bank.withdraw("ann", 2)
    raw.save()
    assert bank.withdraw("ann", 20)
    finish(relay)
    crash(own_server)
    finish(relay)
    assert (bank.balance("ann"), relay.tables.count_late()) == (900, 0)


def test_copied_changes_are_not_late_in_a_snapshot_from_before_the_first_copy(bank, relay, raw, own_server):
    bank.init("ann", 100)
    assert bank.deposit("ann", 5)
    raw.save()
    finish(relay)
    switch_on(relay)
    crash(own_server)
    trust_database(relay, print)
    assert (bank.balance("ann"), relay.tables.count_late()) == (105, 0)


def test_waiting_changes_survive_if_the_operator_changes_sides(bank, relay, monkeypatch):
    bank.init("ann", 100)
    finish(relay)
    assert bank.withdraw("ann", 60)
    before_next(monkeypatch, relay.tables, "reset", interrupt)
    with pytest.raises(InterruptedError):
        switch_on(relay)
    trust_database(relay, print)
    assert bank.balance("ann") == 40


def test_incomplete_copy_is_not_deleted_without_a_question_after_a_loss(bank, relay, raw, monkeypatch):
    bank.init("ann", 100)
    before_next(monkeypatch, relay.stream, "images", interrupt)
    with pytest.raises(InterruptedError):
        switch_on(relay)
    assert bank.deposit("ann", 5)
    finish(relay)
    raw.flushall()
    assert "may have lost changes" in switch_on(relay)


@pytest.mark.parametrize(("right", "wrong"), [("{eu}", None), (None, "{eu}")])
def test_wrong_stream_needs_confirmation_after_a_loss(make_relay, raw, right, wrong):
    make_relay(stream=right, switch_on=True)
    raw.flushall()
    assert "check --stream" in switch_on(make_relay(stream=wrong))


@pytest.mark.parametrize("balance_key", ["{user}", "{user}:balance", "redislock:{user}"])
def test_balance_key_that_matches_foreign_keys_is_refused(balance_key):
    with pytest.raises(redislock.ConfigurationError, match="balance_key"):
        redislock.Client("redis://127.0.0.1:1", recovery=True, balance_key=balance_key)
