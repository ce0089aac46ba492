"""The steps of docs/how-to/existing-balances.md."""

import itertools
import re
import shlex
from concurrent.futures import ThreadPoolExecutor

import pytest
import redis
from shared.examples import changes_guide as guide
from shared.examples import procedures
from shared.examples.acl_rules import documented_rule
from shared.examples.procedures import blocks
from shared.processes.command_line import OK, REFUSED, invoke
from shared.relay.rebuilds import now
from shared.relay.relay_steps import execute, on_postgres

import redislock

ADD_OLD_USER, EXPORT_URL, ADD_STREAM, RECORD, AUDIT = blocks(guide.MOVING, "sh")
OLD_USER, ACL_PATTERNS, ACL_FOR_DEPLOYMENT, OUTPUT = blocks(guide.MOVING, "text")
[GRANT] = blocks(guide.MOVING, "sql")
PARAMETERS = shlex.split(EXPORT_URL)[1].partition("?")[2].replace("acks=1", "acks=0")  # no replica here


@pytest.fixture
def client(own_server):
    with redislock.Client(f"{own_server.url}?{PARAMETERS}", timeout=30) as client:
        yield client


def test_recommended_user_corrects_and_records(own_server, raw, client):
    rule = documented_rule("shop", "production.md")
    raw.execute_command("ACL", "SETUSER", "shop", *rule, *ACL_PATTERNS.split())
    url = f"{own_server.url.replace('://', '://shop:shop-password@')}?{PARAMETERS}"
    raw.mset({"balance:17": "100.0", "balance:42": 100, "stock:tee": 3, "stock:cap": 0})
    client.reserve("42", 5, "job", hold=600)
    assert list(guide.function("find_bad_values")(client)) == ["17"]
    record = shlex.split(RECORD)[1:]
    assert invoke(*record, REDISLOCK_URL=url, code=REFUSED).stdout == OUTPUT.replace("20,000", "2")

    client.cancel("42", "job")
    invoke("init", "17", "100", "--force", REDISLOCK_URL=url, code=OK)
    assert invoke(*record, REDISLOCK_URL=url, code=OK).stdout == "recorded: 4, problems: 0\n"


def test_new_code_waits_for_the_old_lock(raw, client):
    raw.set("balance:42", 100)
    with ThreadPoolExecutor() as threads, raw.lock("lock:42", timeout=60):
        balance = int(raw.get("balance:42"))
        calls = [
            threads.submit(guide.function("charge"), client, "42", 30, 1),
            threads.submit(guide.function("on_paid"), client, raw, "42", "payment-1", 500),
        ]
        with pytest.raises(TimeoutError):
            calls[0].result(timeout=0.2)
        raw.set("balance:42", balance - 1)
    assert calls[0].result()
    assert client.balance("42") == 100 - 1 - 30 + 500


def test_each_payment_is_credited_once_by_old_or_new_code(raw, client):
    def old_on_paid(payment_id):
        if raw.set(f"paid:{payment_id}", 1, nx=True):
            raw.incrby("balance:42", 500)

    def new_on_paid(payment_id):
        guide.function("on_paid")(client, raw, "42", payment_id, 500)

    raw.set("balance:42", "0.0")
    with pytest.raises(redislock.CorruptBalanceError):
        new_on_paid("failed at first")
    raw.set("balance:42", 0)
    old_on_paid("old")
    for payment_id in ("old", "new", "failed at first"):
        for on_paid in (new_on_paid, old_on_paid, new_on_paid):
            on_paid(payment_id)
    assert client.balance("42") == 3 * 500


def test_first_purchase_is_credited_without_a_key(raw, client):
    for _ in range(2):
        guide.function("on_paid")(client, raw, "42", "payment-1", 500)
    assert raw.get("balance:42") == "500"


def test_old_code_with_the_lock_erases_no_withdrawal(raw, client, monkeypatch):
    raw.set("balance:42", 100)
    read, charges = raw.get, []

    def read_and_let_new_code_try(key):
        value = read(key)
        charges.append(threads.submit(guide.function("charge"), client, "42", 30, 1))
        with pytest.raises(TimeoutError):
            charges[0].result(timeout=0.2)
        return value

    monkeypatch.setattr(raw, "get", read_and_let_new_code_try)
    with ThreadPoolExecutor() as threads:
        assert guide.function("old_change")(raw, "42", -1)
    assert charges[0].result()
    assert client.balance("42") == 100 - 1 - 30


def test_old_code_refuses_only_withdrawals(raw):
    raw.set("balance:42", -100)
    assert [guide.function("old_change")(raw, "42", cents) for cents in (30, -1)] == [True, False]
    assert raw.get("balance:42") == "-70"


# ---- Another unit

CENTS = {"whole": 2500, "decimal": 1999, "inexact": 30, "debt": -50, "expires": 700}


def store_euros(raw):
    raw.flushall()
    raw.incrbyfloat("balance:whole", 25.0)
    raw.mset({"balance:decimal": 19.99, "balance:inexact": 0.1 + 0.2, "balance:debt": -0.5, "stock:tee": 3})
    raw.set("balance:expires", 7, ex=3600)


class Crashing(redis.Redis):
    """Loses the reply to its command with this number."""

    remaining = None

    def execute_command(self, *arguments, **options):
        reply = super().execute_command(*arguments, **options)
        self.remaining -= 1
        if self.remaining == 0:
            raise redis.ConnectionError
        return reply


@pytest.mark.parametrize("decodes", [False, True])
def test_conversion_can_be_repeated_after_a_crash_at_each_command(own_server, raw, client, decodes):
    convert = guide.function("convert_to_cents")
    with Crashing(unix_socket_path=str(own_server.socket), decode_responses=decodes) as r:
        for number in itertools.count(1):
            store_euros(raw)
            r.remaining = number
            try:
                convert(r)
                break
            except redis.ConnectionError:
                convert(r)
            assert {user: client.balance(user) for user in client.accounts()} == CENTS
    assert number > 2 * len(CENTS)
    client.withdraw("whole", 1)
    client.create("new", 5)
    convert(raw)
    assert {user: client.balance(user) for user in client.accounts()} == CENTS | {"whole": 2499, "new": 5}
    assert (raw.get("stock:tee"), raw.ttl("balance:expires") > 0) == ("3", True)


@pytest.mark.parametrize("value", ["0.005", "", "ten", "nan", "inf"])
def test_conversion_changes_nothing_if_a_value_is_no_number_of_cents(raw, value):
    store_euros(raw)
    raw.set("balance:bad", value)
    before = {key: raw.get(key) for key in raw.scan_iter()}
    with pytest.raises(ValueError, match="balance:bad"):
        guide.function("convert_to_cents")(raw)
    assert {key: raw.get(key) for key in raw.scan_iter()} == before


# ---- All steps in their order


def set_up_servers_beside_old_code(operator, stack, monkeypatch):
    """Perform steps 1 and 2 for a server without passwords, on which account 42 has 25 euros.

    Return the client of the old code.
    """
    master, password, operator.password = operator.master, operator.password, None
    operator.run("redis-server --bind 127.0.0.1 --port 6379 --dir /var/lib/redis", master)
    operator.run("redis-cli INCRBYFLOAT balance:42 25.0", master)
    operator.run("redis-cli MSET stock:tee 3 stock:cap 0", master)
    operator.run(ADD_OLD_USER, master)
    [url] = re.findall(r"`(redis://old:.*?)`", guide.MOVING)
    old = stack.enter_context(redis.Redis.from_url(operator.localize(url, master)))
    assert old.get("balance:42") == b"25"

    operator.perform("Switch the AOF on")
    operator.run("redis-cli SHUTDOWN", master)
    old.connection_pool.disconnect()
    settings = re.sub(r"(?m)^user (shop|audit) .*", rf"\g<0> {ACL_PATTERNS.strip()}", procedures.REDIS_CONF)
    settings = re.sub(r"(?m)^user shop .*", rf"\g<0> {ACL_FOR_DEPLOYMENT.strip()}", settings)
    monkeypatch.setattr(procedures, "REDIS_CONF", settings + OLD_USER)
    operator.password = password
    operator.set_up_servers()
    return old


@on_postgres
def test_all_steps_in_their_order(tmp_path, stack, monkeypatch, database, make_relay, running, user):
    operator = procedures.Operator(tmp_path)
    old = set_up_servers_beside_old_code(operator, stack, monkeypatch)
    url = operator.url(EXPORT_URL) + "&timeout=30&acks_timeout=20"
    assert invoke("balance", "42", REDISLOCK_URL=url, code=OK).stdout == "25\n"
    assert "~balance" not in invoke("health", "--features", REDISLOCK_URL=url).output

    guide.function("convert_to_cents")(old)
    client = stack.enter_context(redislock.Client(url))
    assert list(guide.function("find_bad_values")(client)) == []
    assert guide.function("old_change")(old, "42", -100)
    assert guide.function("charge")(client, "42", 400, 1).balance == 2000
    r = stack.enter_context(redis.Redis.from_url(url.partition("?")[0]))
    guide.function("on_paid")(client, r, "43", "payment-1", 500)

    relay = make_relay(operator.url(guide.EXPORT_RELAY_URL.splitlines()[0]))
    relay.database.check()
    url = operator.url(ADD_STREAM).replace("$REDISLOCK_URL", url)
    with running(relay), redislock.Client(url) as client:
        assert client.withdraw("42", 1)
        invoke(*shlex.split(RECORD)[1:], REDISLOCK_URL=url, code=OK)
        recorded_at = now()
        assert client.withdraw("43", 1)

        role = user.replace("-", "_")  # all databases of the server share their roles
        execute(database, *re.sub(r"(ROLE|TO) audit", rf"\1 {role}", GRANT).split(";"))
        export, command = AUDIT.splitlines()
        own = ("--database", database.replace("postgres@", f"{role}@"), "--since", recorded_at)
        result = invoke(*shlex.split(command)[1:], *own, REDISLOCK_URL=operator.url(export), code=OK)
    assert "4 compared, 0 not compared" in result.stdout
