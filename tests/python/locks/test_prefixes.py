"""The option `prefix` separates locks, entities, rate limits and `once`, as it does accounts."""

import contextlib
import re
from pathlib import Path

import pytest
import redis
from shared.examples.acl_rules import documented_rule
from shared.locks.lock_types import EXCLUSIVE_LOCKS, with_exclusive_locks
from shared.timing.waiting import in_background, wait_until

import redislock
from redislock._tools.probe import Probe
from redislock._tools.servers.cluster import TemporaryCluster
from redislock._tools.servers.redis import send_command

ROOT = Path(__file__).parents[3]
ODD_NAMES = ["x", "{x}", "[x]", "{x}:balance", "{x}:lock", "changes", "a%7Bb", "a{b", "a]b", "{t}]", "a b\n"]


@pytest.fixture
def open_client(server):
    with contextlib.ExitStack() as stack:
        yield lambda prefix, url=server.url, **options: stack.enter_context(
            redislock.Client(url, prefix=prefix, timeout=30, **options)
        )


@pytest.fixture
def shop(open_client, user):
    return open_client(f"{user}-a")


@pytest.fixture
def other_shop(open_client, user):
    return open_client(f"{user}-b")


def hand_over(client, lock, name):
    """Let a second caller wait for the lock until the first one releases it."""

    def use():
        with lock:
            pass

    with lock:
        waiting = in_background(use)
        wait_until(lambda: waiting.done() or client.locks(name)[0].waiting)
    waiting.result(10)


def test_once_entities_and_rate_limits_are_separate(make_client, user):
    for number, prefix in enumerate([f"{user}-a", f"{user}-b", "redislock"]):
        client = make_client(prefix=prefix)
        entity, limit = client.make("entity", user), client.make("rate_limit", user, 1, 3600)
        assert entity.get().value is None
        entity.put(number)
        assert [bool(limit.acquire()) for _ in range(2)] == [True, False]
        limit.reset()
        assert limit.acquire()
        assert entity.get().value == number
        assert client.make("once", user, ttl=60).peek() is None


def test_second_shop_charges_its_own_order(shop, other_shop):
    assert shop.once("charge:1001", ttl=60).run(lambda: "a") == ("a", True)
    assert other_shop.once("charge:1001", ttl=60).run(lambda: "b") == ("b", True)
    assert other_shop.once("charge:1001", ttl=60).forget()
    assert shop.once("charge:1001", ttl=60).run(lambda: "c") == ("a", False)


@with_exclusive_locks
def test_locks_exclude_only_callers_with_the_same_prefix(make_lock, open_client, shop, other_shop, name):
    with make_lock(shop, name), make_lock(other_shop, name, wait=0), make_lock(open_client(""), name, wait=0):
        for prefix in (shop.prefix, other_shop.prefix, "redislock"):
            assert make_lock(open_client(prefix), name).acquire(wait=0) is None


@pytest.mark.parametrize("prefix", ["", "redislock"])
def test_name_is_the_key_without_a_prefix(open_client, raw, name, prefix):
    client = open_client(prefix)
    client.entity(f"{name}-entity").put(1)
    with client.lock(name) as held:
        assert raw.get(name) == held.token.decode()
    assert raw.type(f"{name}-entity") == "hash"


def test_no_name_reaches_another_name_or_an_account(open_client, user):
    client = open_client(user, change_stream=True)
    nested = [open_client(f"{user}:redislock"), open_client(f"{user}:x")]
    for each in (client, *nested):
        each.init("x", 7)
    with contextlib.ExitStack() as stack:
        for each in (client, *nested):
            for name in ODD_NAMES:
                stack.enter_context(each.lock(name, wait=0))
            assert {lock.key.decode() for lock in each.locks()} == set(ODD_NAMES)
        assert [each.withdraw_lock("x", 1).balance for each in (client, *nested)] == [6, 6, 6]


def test_results_errors_and_listings_show_the_name(shop, other_shop, open_client, caplog):
    with shop.multi_lock(["b", "a"]) as held, other_shop.lock("c"):
        assert held.fences.keys() == {"a", "b"}
        assert [each.name for each in shop.locks()] == ["a", "b"]
        assert not any(shop.prefix in each.name for each in open_client("redislock").locks())
        with pytest.raises(redislock.LockError, match="'a' is held by") as busy, shop.lock("a", wait=0):
            pass
        with pytest.raises(redislock.WrongTypeError, match="'a'") as wrong_kind:
            shop.semaphore("a", 2).acquire()
        with pytest.raises(redislock.WrongTypeError, match="'a'") as no_entity:
            shop.entity("a").get()
        assert open_client(shop.prefix, lock_wait_warning=0.01).try_lock("a", wait=2) is None
    assert "the lock 'a', held by" in caplog.text
    for text in (busy.value, wrong_kind.value, no_entity.value, caplog.text):
        assert shop.prefix not in str(text)


def test_deadlock_is_found_and_shows_the_names(shop):
    def nest(first, second):
        with shop.lock(first), shop.lock(second):
            pass

    with shop.lock("a"):
        other = in_background(lambda: nest("b", "a"))
        wait_until(lambda: shop.locks("a")[0].waiting)
        with pytest.raises(redislock.DeadlockError) as caught:
            shop.lock("b").acquire()
    other.result(30)
    assert [lock for _, lock, _ in caught.value.parties] == ["b", "a"]


def test_unlock_follows_the_prefix(shop, other_shop):
    lock = shop.lock("a").acquire()
    with contextlib.suppress(redislock.LockLostError), shop.once("b", ttl=60):
        assert other_shop.unlock("a") == other_shop.unlock("b") == []
        assert [each.owner.token for each in shop.unlock("a")] == [lock.token]
        assert len(shop.unlock("b")) == 1
        assert shop.locks() == []


def test_prefix_with_spaces_and_patterns(open_client, user, raw):
    client = open_client(f"{user} [a*]\t")
    with raw.pubsub(ignore_subscribe_messages=True) as messages, client.lock("listed"):
        messages.psubscribe(f"{user}*")
        hand_over(client, client.lock("x"), "x")
        assert wait_until(lambda: messages.get_message(timeout=0.1))["data"].endswith(" handed")
        assert [each.name for each in client.locks()] == ["listed"]


def test_change_and_withdraw_lock_still_share_the_lock_of_the_account(shop, raw):
    def rule(_):
        assert raw.exists(f"{shop.prefix}:{{ann}}:lock")
        assert shop.withdraw_lock("ann", 1, wait=0).status == "lock_busy"
        return -1

    shop.init("ann", 10)
    assert shop.change("ann", rule, strategy="lock").balance == 9


def test_closing_the_client_releases_locks_with_the_prefix(shop, open_client, name):
    lock, observer = shop.lock(name), open_client(shop.prefix)
    assert lock.acquire()
    assert observer.locks()
    shop.close()
    wait_until(lambda: not observer.locks(), 10)


# ---- ACLs


def use_everything(client):
    """Make calls of all kinds. The names with a hash tag must be in one slot of a cluster."""
    for make_lock in (EXCLUSIVE_LOCKS[each] for each in ("lock", "semaphore", "write")):
        for name in ODD_NAMES:
            with make_lock(client, name):
                pass
        hand_over(client, make_lock(client, "x"), "x")
    hand_over(client, client.multi_lock(["{t}:a", "b:{t}", "t"]), "t")
    for name in ODD_NAMES:
        assert client.once(name, ttl=60).run(lambda: 1).ran
        assert client.rate_limit(name, 1, per=1).acquire()
        assert client.entity(f"entity {name}").put(1)
    client.init("ann", 100)
    client.stock("tee").set(1)
    assert client.quota("calls", 1).acquire()
    for strategy in ("lua", "lock", "watch"):
        assert client.withdraw("ann", 1, strategy=strategy, idempotency_key=strategy)

    def rule(_):
        waiting.append(in_background(lambda: client.change("ann", lambda _: -1, strategy="lock", wait=30)))
        wait_until(lambda: client._run(without_prefix.list([lock]))[0]["waiting"])
        return -1

    without_prefix = redislock._core.Locks(client._options)
    waiting, lock = [], client.keys("ann")["lock"]
    assert client.change("ann", rule, strategy="lock")
    assert waiting[0].result(30)
    assert client.locks() == []


@pytest.mark.parametrize("topology", ["server", pytest.param("cluster", marks=pytest.mark.ci)])
def test_acl_for_the_prefix_allows_every_key_and_channel(topology, start_server, open_client):
    with TemporaryCluster() if topology == "cluster" else start_server(port=0) as deployment:
        nodes = getattr(deployment, "nodes", [deployment])
        for node in nodes:
            send_command(node.socket, "ACL SETUSER shop on >secret resetchannels ~shop-a:* &shop-a:* +@all")
        client = open_client("shop-a", deployment.url, username="shop", password="secret")
        use_everything(client)
        assert set(Probe(client, client.health()).try_features().values()) == {None}
        client.close()
        assert [send_command(node.socket, "ACL LOG") for node in nodes] == [[]] * len(nodes)


def check_that_deadlock_is_found(client, one, other):
    def nest():
        with client.lock(other), client.lock(one):
            pass

    with client.lock(one):
        waiting = in_background(nest)
        wait_until(lambda: waiting.done() or client.locks(one)[0].waiting)
        with pytest.raises(redislock.DeadlockError):
            client.lock(other).acquire(wait=5)
    waiting.result(30)


@pytest.mark.ci
def test_rules_for_locks_allow_deadlock_detection_on_a_cluster(open_client):
    with TemporaryCluster() as cluster:

        def connect_as(user, rule):
            words = " ".join([*rule, "resetpass >secret +cluster|slots +cluster|nodes +asking +role"])
            for node in cluster.nodes:
                send_command(node.socket, f"ACL SETUSER {user} {words}")
            return open_client("redislock", cluster.url, username=user, password="secret")

        with pytest.raises(redislock.PermissionDeniedError) as caught:
            connect_as("refused", ["on ~job:* +@all"]).lock("job:a").acquire()
        [of_message] = re.findall("add this rule to the ACL: (.*)", str(caught.value))
        rules = {
            "stock": documented_rule("worker"),
            "order": documented_rule("shop", "production.md"),
            "job": ["on +@all", of_message],
        }
        for start, rule in rules.items():
            with connect_as(start, rule) as client:
                check_that_deadlock_is_found(client, f"{start}:{{eu}}:a", f"{start}:{{eu}}:b")


@pytest.mark.parametrize("call", ["acquire", "locked"])
def test_error_shows_the_rule_that_the_guide_has(own_server, own_raw, call):
    own_raw.execute_command("ACL SETUSER shop on >secret resetchannels ~shop-a:* +@all")
    with (
        redis.Redis.from_url(own_server.url, username="shop", password="secret") as connection,
        redislock.Client.from_redis(connection) as client,
    ):
        with connection.lock("shop-a:x"):
            pass
        lock = client.lock("shop-a:x")
        with pytest.raises(redislock.PermissionDeniedError) as caught:
            getattr(lock, call)()
        [rule] = re.findall("add this rule to the ACL: (.*)", str(caught.value))
        assert rule in (ROOT / "docs/how-to/locks.md").read_text(encoding="utf-8")
        own_raw.execute_command(f"ACL SETUSER shop {rule}")
        own_raw.acl_log_reset()
        with redislock.Client(own_server.url) as observer:
            hand_over(observer, lock, "shop-a:x")
        assert own_raw.acl_log() == []


@pytest.mark.parametrize(
    ("start", "templates"),
    [
        ("~balance:", {"balance_key": "balance:{user}", "stock_key": "stock:{sku}"}),
        ("~{shop}:", {"balance_key": "{shop}:user:{user}", "stock_key": "{shop}:stock:{sku}"}),
    ],
    ids=["own hash tags", "common hash tag"],
)
def test_documented_rule_allows_the_keys_of_templates(own_server, own_raw, open_client, start, templates):
    page = (ROOT / "docs/reference/guarantees-servers.md").read_text(encoding="utf-8")
    [rule] = re.findall(f"`({re.escape(start)}[^`]*)`", page)
    own_raw.execute_command(f"ACL SETUSER shop on >secret resetchannels ~shop-a:* &shop-a:* +@all {rule}")
    use_everything(open_client("shop-a", own_server.url, username="shop", password="secret", **templates))
    assert own_raw.acl_log() == []
