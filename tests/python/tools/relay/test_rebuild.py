"""`redislock rebuild` restores the totals from the table of changes, and keeps accounts that are right."""

import json
import re
import time
import tracemalloc
from datetime import UTC, datetime

import pytest
import redis
from shared.examples import changes_guide as guide
from shared.examples.acl_rules import documented_rule
from shared.processes.command_line import FAULT, OK, REFUSED, USAGE, error_message, invoke
from shared.relay.random_calls import RandomCalls, after
from shared.relay.rebuilds import listed, now, plan, run, set_ids_ahead, skipping, state, write
from shared.relay.relay_steps import (
    STREAM,
    before_next,
    changes,
    execute,
    finish,
    make_backup,
    on_both_databases,
    restore,
)
from shared.timing.waiting import wait_until

import redislock
from redislock._tools.relay.entries import parse_entry
from redislock._tools.relay.rebuild import Rebuild
from redislock._tools.relay.schema import to_rows
from redislock._tools.servers.cluster import TemporaryCluster
from redislock._tools.servers.redis import TemporaryServer


def entry(at, user, action, amount, balance, request=""):
    fields = {"strategy": action, "at": at, "id": request, "user": user, "amount": amount, "balance": balance}
    return parse_entry(f"{at}-0", [str(word) for field in fields.items() for word in field])


def add_user(name, url, servers, *rights):
    """Create a user of the production page, and return its URL."""
    for server in servers:
        with redis.Redis(port=server.port) as raw:
            raw.execute_command("ACL", "SETUSER", name, *documented_rule(name, "production.md"), *rights)
    return url.replace("://", f"://{name}:{name}-password@")


# ---- The totals


@on_both_databases
@pytest.mark.parametrize("has_backup", [False, True])
def test_balances_are_rebuilt(bank, relay, raw, database, rebuild, has_backup):
    calls = RandomCalls(bank)
    others = ["deleted", "expired", "expiring", "reserving"]
    for name in others:
        bank.init(name, 50)
    calls.make(200)
    before_loss = now()
    backup = make_backup(raw) if has_backup else {}  # with uncopied entries
    calls.make(200)
    bank.delete("deleted")
    bank.expire("expired", after(-1))
    bank.expire("expiring", after(3600))
    bank.reserve("reserving", 20, "job", hold=600)
    bank.withdraw("reserving", 1)
    expected = state(bank, calls.budgets + others)
    finish(relay)

    restore(raw, backup)
    for _ in range(2):  # it can be repeated
        finish(relay)
        assert "by_hand" not in rebuild(before_loss).values()
        assert state(bank, expected) == expected
    assert bank.balance("reserving") == 49
    guide.check_table(database, bank, expected)


def test_repeated_confirmation_with_another_price_is_listed(bank, relay, raw, database, ann_has_100):
    before_loss, backup = now(), make_backup(raw)
    for price in (12, 13):
        restore(raw, backup)
        assert bank.reserve("ann", 20, "job").confirm(price)
        finish(relay)
    assert len(listed("check", bank.url, database, before_loss)) == 1


def test_name_with_a_zero_byte_gives_no_money_to_another_name(bank, relay, rebuild):
    bank.init("a\0b", 70)
    finish(relay)
    assert rebuild(now()) == {"a\\0b": "by_hand"}
    assert bank.balance("a\\0b") is None


# Each step is a call with the account ann, or an event. "|" is the time that the person names.
@on_both_databases
@pytest.mark.parametrize(
    ("steps", "total", "checks"),
    [
        ("init 500; |; loss; create 0; deposit 20", 520, 0),
        ("init 500; |; loss; create 100; withdraw 30; loss; create 100", 470, 0),
        ("init 500; |; delete; create 0; deposit 20", 20, 0),
        ("init 500; |; expire; create 0; deposit 20", 20, 0),
        ("init 500; expire; |; loss; create 0; deposit 20", 20, 0),
        ("|; loss; create 5; deposit 20", 25, 0),
        ("init 500; |; loss; init 70", 70, 0),
        ("init 100; backup; deposit 500; |; loss; deposit 20", 620, 0),
        ("init 100; backup; |; withdraw 80; loss; withdraw 80", -60, 0),
        ("init 100; backup; |; delete; loss", None, 0),
        ("create 0; deposit 500 a; |; loss; create 0; deposit 500 a; deposit 20", 1020, 1),
        ("create 0; |; deposit 500 a; loss; create 0; deposit 500 a; deposit 20", 1020, 1),
        ("create 0; deposit 500; |; loss; create 0; deposit 500", 1000, 0),
        ("create 0; deposit 500 a; |; loss; create 0; deposit 500 b", 1000, 0),
        ("init 100; withdraw 30 a; |; refund a; loss", 100, 1),
    ],
)
def test_rebuild_adds_the_amounts_after_the_named_time(
    history, bank, database, rebuild, audit, steps, total, checks
):
    before_loss = history(steps)
    assert len(listed("check", bank.url, database, before_loss)) == checks
    [account] = plan(bank.url, database, before_loss)["accounts"]
    assert account["planned"]["total"] == total
    assert "by_hand" not in rebuild(before_loss).values()
    assert bank.balance("ann") == total
    assert audit() == []


@on_both_databases
def test_hole_before_the_named_time_counts_and_remains_in_the_audit(history, bank, rebuild, audit):
    rebuild(history("init 100; hole 7; deposit 20; |; loss; create 0"))
    assert bank.balance("ann") == 127
    assert audit() == [("hole", "ann", 127, 120)]


@on_both_databases
def test_loss_before_the_named_time_remains_in_the_audit(history, bank, database, rebuild, audit):
    too_late = history("init 500; loss; create 0; |; deposit 20")
    assert listed("check", bank.url, database, too_late) == []
    assert rebuild(too_late) == {}
    assert bank.balance("ann") == 20
    assert audit() == [("opened_again", "ann", 0, 500)]


@on_both_databases
def test_rebuild_skips_only_the_repetitions_that_a_person_confirms(history, bank, relay, database, rebuild):
    bank.create("bob")
    before_loss = history("create 0; deposit 500 a; |")
    for steps in ("loss; create 0; deposit 500 a", "deposit 20"):
        bank.create("bob")
        assert bank.transfer("ann", "bob", 100, idempotency_key="gift")
        history(f"|; {steps}")
    entries = listed("check", bank.url, database, before_loss)
    assert len(entries) == 3  # the deposit, and both sides of the transfer
    rebuild(before_loss, *skipping(entries))
    assert (bank.balance("ann"), bank.balance("bob")) == (420, 100)


@pytest.mark.ci
def test_key_that_was_used_again_after_its_expiry_is_listed_but_counts(
    history, own_server, bank, database, rebuild
):
    before_loss = history("create 0; |")
    with redislock.Client(own_server.url, change_stream=True, idempotency_ttl=1) as client:
        client.deposit("ann", 500, idempotency_key="monthly")
        wait_until(lambda: not client.deposit("ann", 500, idempotency_key="monthly").replayed)
    history("|; loss")
    rebuild(before_loss)
    assert len(listed("check", bank.url, database, before_loss)) == 1
    assert bank.balance("ann") == 1000


@pytest.mark.parametrize(
    "call", [lambda bank: bank.deposit("ann", 200), lambda bank: bank.expire("ann", None)]
)
def test_rebuild_lists_changes_of_an_account_that_should_have_ended(
    history, bank, relay, database, rebuild, call
):
    before_loss = history("init 500; backup; expire; |; loss")
    assert call(bank)
    finish(relay)
    rebuild(before_loss)
    assert len(listed("ignored", bank.url, database, before_loss)) == 1
    assert bank.balance("ann") is None


def test_rebuild_with_a_prefix_and_own_keys(own_server, make_relay, running, raw, database):
    keys = {"prefix": "eu", "balance_key": "credits:{user}", "stock_key": "units:{sku}"}
    with redislock.Client(own_server.url, change_stream=True, **keys) as client:
        client.init("ann", 100)
        client.stock("ann").set(3)
    relay = make_relay(prefix="eu")
    finish(relay)
    raw.flushall()
    assert "--prefix" in error_message(run(own_server.url, database, now(), code=FAULT), FAULT)
    with running(relay):
        write(own_server.url, database, now(), *(f"--{name.replace('_', '-')}={keys[name]}" for name in keys))
    assert raw.mget("credits:ann", "units:ann") == ["100", "3"]


def test_rebuild_ignores_the_expiry_of_a_second_create(history, bank, relay, rebuild):
    before_loss = history("init 500; |; loss")
    bank.create("ann", expires_at=after(3600))
    finish(relay)
    rebuild(before_loss)
    assert state(bank, ["ann"]) == {"ann": (500, None)}


def test_rebuild_does_not_guess_a_total_from_before_the_stream(history, bank, without_stream, rebuild):
    without_stream.init("ann", 100)
    before_loss = history("|; deposit 20; loss; create 0; deposit 5")
    assert rebuild(before_loss) == {"ann": "by_hand"}
    assert bank.balance("ann") == 5


def test_rebuild_distrusts_all_rows_after_the_clock_has_stepped_back(bank, raw, relay, rebuild):
    for at, action, amount, balance in [
        (10, "init", 500, 500),
        (50, "lua", -1, 499),
        (20, "deposit", 20, 120),
    ]:
        raw.xadd(STREAM, {"strategy": action, "at": at, "user": "ann", "amount": amount, "balance": balance})
    finish(relay)
    rebuild(datetime.fromtimestamp(0.03, UTC))
    assert bank.balance("ann") == 519


@on_both_databases
@pytest.mark.parametrize("is_kept", [False, True])
def test_rows_after_a_rebuild_sort_after_those_of_a_clock_that_was_ahead(
    history, bank, raw, database, rebuild, audit, is_kept
):
    before_loss = history("init 1000; |")
    backup = make_backup(raw)
    set_ids_ahead(raw, STREAM)
    history("withdraw 60; |")
    if is_kept:
        raw.delete(STREAM)
    else:
        restore(raw, backup)
    assert rebuild(before_loss) == ({} if is_kept else {"ann": "init"})
    assert raw.xlen(STREAM) == 0
    second_loss = history("deposit 230; |")
    assert audit() == []
    raw.flushall()
    rebuild(second_loss)
    assert bank.balance("ann") == 1170
    assert changes(database, "balance") == [(1000,), *[(940,)] * (2 - is_kept), (1170,), (1170,)]


@pytest.mark.ci
def test_each_part_continues_after_the_rows_of_its_own_accounts(cluster, make_relay, running, database, user):
    relay = make_relay(cluster.url, prefix=user)
    with (
        redislock.Client(cluster.url, prefix=user, change_stream=True, timeout=30) as bank,
        redis.RedisCluster("127.0.0.1", cluster.nodes[0].port) as raw,
    ):
        parts = {name: relay.stream.part_of(bank.keys(name)["balance"]) for name in ("ann", "bob", "eve")}
        for hours, (name, part) in enumerate(parts.items()):
            set_ids_ahead(raw, part, hours)
            bank.init(name, 100)
        finish(relay)
        for part in parts.values():
            raw.delete(part)
        with running(relay):
            assert write(cluster.url, database, now(), "--prefix", user) == {}
        for name in parts:
            bank.deposit(name, 1)
        finish(relay)
        raw.disconnect_connection_pools()
    assert changes(database, "account, balance") == [(name, total) for name in parts for total in (100, 101)]


def test_write_ends_if_the_stream_refuses_the_entry(history, bank, raw, database):
    before_loss = history("init 500; |; loss")
    raw.execute_command("ACL", "SETUSER", "default", "-xadd")
    result = run(bank.url, database, before_loss, "--write", code=FAULT)
    assert "no account was written" in error_message(result, FAULT)


@pytest.mark.parametrize(
    ("steps", "sizes"),
    [
        ("init 1000; |; hole 400; withdraw 100", [400]),
        ("init 100; hole 7; deposit 1; |; hole 5; deposit 1; hole 2; deposit 1", [5, 2]),
        ("init 100; backup; |; deposit 30; loss; deposit 1", [-30]),
        ("init 100; |; deposit 1; init 7; loss; create 0", []),
    ],
)
def test_plan_lists_each_hole_after_the_named_time(history, bank, database, rebuild, steps, sizes):
    before_loss = history(steps)
    printed = run(bank.url, database, before_loss).stdout
    assert re.findall(r"(?m)^hole: \S+ account ann: .*?([+-]\d+)", printed) == [f"{size:+}" for size in sizes]
    rebuild(before_loss)  # a repetition would undo the same changes
    assert [hole["size"] for hole in plan(bank.url, database, before_loss)["holes"]] == sizes


def test_skip_leaves_out_one_of_several_entries_with_the_same_id(bank, relay, database, rebuild):
    steps = [(10, "init", 0, 0), (20, "deposit", 5, 5, "a"), (40, "deposit", 5, 10, "a")]
    relay.database.insert(
        to_rows(STREAM, [entry(at, user, *rest) for at, *rest in steps for user in ("ann", "bob")])
    )
    before_loss = datetime.fromtimestamp(0.03, UTC)
    entries = {row["account"]: row["entry"] for row in plan(bank.url, database, before_loss)["rows"]}
    entry_id = entries["ann"].partition(":")[0]
    for unknown in (entry_id, f"{entry_id}:{'0' * 12}", ""):
        result = run(bank.url, database, before_loss, "--write", "--skip", unknown, code=USAGE)
        assert "--skip" in error_message(result)
    assert list(bank.accounts()) == []
    rebuild(before_loss, "--skip", entries["ann"])
    assert (bank.balance("ann"), bank.balance("bob")) == (5, 10)


def test_masters_with_different_clocks(bank, relay, database, rebuild):
    """Bob's master is 30 s ahead. The named time is that of the slowest clock, as the audit prints it."""
    steps = [(1000, "create", 50, 50), (2000, "lua", -1, 49), (4000, "create", 0, 0), (5000, "deposit", 5, 5)]
    for user, ahead in (("ann", 0), ("bob", 30_000)):
        relay.database.insert(to_rows(STREAM, [entry(at + ahead, user, *rest) for at, *rest in steps]))
    rebuild(datetime.fromtimestamp(3, UTC))
    assert (bank.balance("ann"), bank.balance("bob")) == (54, 54)


def test_request_that_is_repeated_after_the_rebuild_is_listed(history, bank, database, rebuild):
    before_loss = history("create 0; deposit 500 a; |; loss")
    rebuild(before_loss)
    history("|; deposit 500 a")
    assert len(listed("check", bank.url, database, before_loss)) == 1


def test_plan_shows_both_totals_and_writes_nothing(history, bank, raw, database):
    before_loss = history("init 500; |; loss; create 77")
    bank.create("uncopied")
    data = make_backup(raw)
    printed = run(bank.url, database, before_loss).stdout
    assert re.search(r"ann.*500.*77", printed)
    assert re.search(r"--write.*application.*relay", printed)
    assert plan(bank.url, database, before_loss)["uncopied"] == 1
    assert make_backup(raw) == data


def test_balances_are_recorded_again_after_the_table_has_lost_rows(
    history, bank, raw, database, rebuild, audit, cli
):
    history("|; init 100; deposit 20")
    execute(database, "DELETE FROM redislock_account_changes WHERE action = 'deposit'")
    cli("record")
    recorded_at = now()
    assert audit("--since", recorded_at) == []
    assert rebuild(recorded_at) == {}
    raw.flushall()
    rebuild(recorded_at)
    assert bank.balance("ann") == 120


# ---- Which accounts are written


@pytest.mark.ci
@on_both_databases
def test_loss_of_one_master(stack, make_relay, running, database):
    cluster = stack.enter_context(TemporaryCluster(config={"cluster-node-timeout": 60_000}))
    shop_url, relay_url, audit_url = (
        add_user(name, cluster.url, cluster.nodes, "+cluster|slots", "+cluster|nodes", "+asking", "+role")
        for name in ("shop", "relay", "audit")
    )
    shop = stack.enter_context(redislock.Client(shop_url, change_stream=True, timeout=30))
    master = stack.enter_context(redis.Redis(port=cluster.nodes[0].port, decode_responses=True))
    stack.enter_context(running(make_relay(relay_url)))

    def audit(code):
        return json.loads(
            invoke("audit", "--database", database, "--url", audit_url, "--json", code=code).stdout
        )

    budgets = {f"user-{n}": f"user-{n}" for n in range(40)}
    budgets |= {f"seat-{n}": shop.stock(f"seat-{n}") for n in range(20)}
    for budget in budgets.values():
        shop.init(budget, 100)
        assert shop.reserve(budget, 30, "job", hold=600)
    before_loss = audit(OK)["began_at"]
    for budget in budgets.values():
        assert shop.withdraw(budget, 1, idempotency_key="payment")
    audit(OK)  # waits for the relay
    histories = {name: shop.history(budget) for name, budget in budgets.items()}
    keys = set(master.scan_iter())
    lost = {name for name, budget in budgets.items() if shop.keys(budget)["balance"] in keys}
    assert 0 < len(lost) < len(budgets)

    master.flushall()
    assert {difference["account"] for difference in audit(REFUSED)["differences"]} == lost
    old_url = shop_url.replace("+cluster", "").partition(",")[0]
    assert "redis+cluster://" in error_message(run(old_url, database, before_loss, "--write", code=USAGE))
    assert write(shop_url, database, before_loss) == dict.fromkeys(lost, "init")
    assert write(shop_url, database, before_loss) == {}
    audit(OK)
    milliseconds = round(datetime.fromisoformat(before_loss).timestamp() * 1000)
    assert changes(database, "memo").count((f"redislock:rebuild:{milliseconds}",)) == len(lost)
    for name, budget in budgets.items():
        found = shop.reservations(budget)
        assert (found.balance, found.reserved) == ((99, 0) if name in lost else (69, 30))
        assert name in lost or shop.history(budget) == histories[name]


@pytest.mark.ci
def test_expiry_times_within_a_second_are_equal(stack, make_relay, running, database):
    server = stack.enter_context(TemporaryServer(port=0))
    url = add_user("shop", server.url, [server])
    shop = stack.enter_context(redislock.Client(url, change_stream=True, timeout=30))
    raw = stack.enter_context(redis.Redis(port=server.port))
    end = after(3600)
    for number in range(1000):
        shop.init(f"user-{number}", 5, expires_at=end)
    stack.enter_context(running(make_relay(server.url)))
    for name, shift in (("user-0", 100), ("user-1", 2000), ("user-2", -2000)):
        raw.pexpireat(shop.keys(name)["balance"], int(end.timestamp() * 1000) + shift)
    raw.persist(shop.keys("user-3")["balance"])
    assert write(url, database, now()).keys() == {"user-1", "user-2", "user-3"}


def test_account_with_many_reservations_is_compared(history, bank, rebuild):
    before_loss = history("init 5000; |")
    for number in range(1100):
        assert bank.reserve("ann", 1, f"job-{number}", hold=600)
    assert rebuild(before_loss) == {}
    assert bank.reservations("ann").reserved == 1100
    history("|; hole 1")
    assert rebuild(before_loss) == {"ann": "init"}
    assert bank.balance("ann") == 5000


def test_skipped_deposit_does_not_return_in_a_later_rebuild(history, bank, database, rebuild):
    """Redis has the right total, and the reservation hides the hole. Only the table's total is wrong."""
    before_loss = history("init 100; reserve 1; backup; |; deposit 500 a; loss; deposit 500 a")
    skip = skipping(listed("check", bank.url, database, before_loss))
    assert rebuild(before_loss, *skip) == {"ann": "init"}
    assert rebuild(history("|")) == {}
    assert bank.balance("ann") == 600


@pytest.mark.parametrize(
    ("steps", "actions"),
    [
        ("init 100; |; loss; create 100", {"ann": "init"}),
        ("init 100; backup; |; deposit 5; loss; withdraw 5; hole 5; deposit 1", {"ann": "init"}),
        ("init 100; loss; create 100; |; deposit 1", {}),
        ("init 100; hole 7; deposit 1; |; deposit 1", {}),
        ("init 100; backup; |; delete; loss; deposit 1; flush", {"ann": "delete"}),
        ("init 100; |; delete", {}),
    ],
)
def test_right_account_is_written_only_after_a_late_gap(history, bank, rebuild, audit, steps, actions):
    before_loss = history(steps)
    balance = bank.balance("ann")
    assert rebuild(before_loss) == actions
    assert bank.balance("ann") == balance
    assert audit("--since", before_loss) == []
    assert rebuild(before_loss) == {}


@pytest.mark.parametrize("command", ["SET", "LPUSH"])
def test_unreadable_balance_is_replaced(history, bank, raw, rebuild, command):
    before_loss = history("init 100; |; loss")
    raw.execute_command(command, bank.keys("ann")["balance"], "text")
    rebuild(before_loss)
    assert bank.balance("ann") == 100


def test_account_that_has_expired_only_by_the_servers_clock_is_deleted(history, bank, rebuild, monkeypatch):
    before_loss = history("init 100; backup; |; expire; loss")
    monkeypatch.setattr("time.time_ns", lambda: 0)
    assert rebuild(before_loss) == {"ann": "init"}
    assert bank.balance("ann") is None


# ---- Refusals and interruptions


def test_write_needs_an_empty_stream(history, bank, database):
    before_loss = history("init 500; |; loss")
    bank.create("bob")
    result = run(bank.url, database, before_loss, "--write", "--wait", 0.1, code=FAULT)
    assert "relay" in error_message(result, FAULT)
    assert bank.balance("ann") is None


@pytest.mark.parametrize("is_copied", [False, True])
def test_write_is_refused_after_a_new_change(history, bank, relay, database, monkeypatch, is_copied):
    def pay():
        assert bank.deposit("ann", 20)
        if is_copied:
            finish(relay)

    before_loss = history("init 500; |; loss; create 0")
    before_next(monkeypatch, Rebuild, "write", pay)
    result = run(bank.url, database, before_loss, "--write", code=FAULT)
    assert "stop the application" in error_message(result, FAULT)
    assert bank.balance("ann") == 20


@pytest.mark.ci
@pytest.mark.parametrize("is_copied", [False, True])
def test_interrupted_rebuild_can_be_repeated(
    history, bank, relay, running, stack, database, monkeypatch, is_copied
):
    """The server has no replica, so the `acks` of the URL end the first run after one write."""
    bank.init("bob", 50)
    before_loss = history("create 0; deposit 500 a; |; loss; create 0; deposit 500 a; deposit 20")
    skip = skipping(listed("check", bank.url, database, before_loss))
    result = run(f"{bank.url}?acks=1&change_stream=no", database, before_loss, "--write", *skip, code=FAULT)
    assert "repeat the command with --before" in error_message(result, FAULT)
    assert bank.balance("bob") is None
    if is_copied:
        finish(relay)
    before_next(monkeypatch, time, "sleep", lambda: stack.enter_context(running(relay)))  # at its first wait
    assert write(bank.url, database, before_loss, *skip) == {"bob": "init"}
    assert (bank.balance("ann"), bank.balance("bob")) == (520, 50)


@pytest.mark.parametrize("arguments", [[], ["--before", "yesterday"], ["--before", "2999-01-01"]])
def test_invalid_time(database, arguments):
    result = invoke("rebuild", "--url", "redis://127.0.0.1:1", "--database", database, *arguments)
    assert "--before" in error_message(result)


# ---- Memory


@pytest.mark.ci
@on_both_databases
def test_memory_does_not_grow_with_the_rows_before_the_time(bank, relay, database, monkeypatch):
    def peak_with(count):
        """Each row has its own request, and shows a hole."""
        relay.database.insert(
            to_rows(STREAM, [entry(at, "ann", "deposit", 1, 0, f"id-{at}") for at in range(count)])
        )
        tracemalloc.start()
        try:
            plan(bank.url, database, now())
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    monkeypatch.setattr("redislock._tools.relay.database._ROWS_IN_PART", 500)
    peak_with(1)  # imports the modules
    small, large = peak_with(2000), peak_with(32_000)
    assert (large - small) / 30_000 < 16  # bytes for each row; its request alone would need more than 50
