"""Clients of a cluster and of Sentinels: URLs, options, and `from_redis`."""

import asyncio

import pytest
import redis
import redis.asyncio
from shared.servers.server_version import require_redis

import redislock
import redislock.asyncio
from redislock._tools.servers.cluster import TemporaryCluster

UNREACHABLE = "node.invalid"


@pytest.fixture(scope="module")
def hidden_cluster():
    """A cluster whose nodes name each other by a host name that does not exist, as behind NAT."""
    require_redis(7, reason="host names in a cluster")
    config = {"cluster-announce-hostname": UNREACHABLE, "cluster-preferred-endpoint-type": "hostname"}
    with TemporaryCluster(config=config) as running:
        yield running


def address_map(cluster):
    return {f"{UNREACHABLE}:{each.port}": f"127.0.0.1:{each.port}" for each in cluster.nodes}


def check(client, user):
    """Use an account on each node of the cluster."""
    with client:
        for number in range(10):
            assert client.init(f"{user}-{number}", 5)
            assert client.withdraw_watch(f"{user}-{number}", 1).balance == 4


async def check_async(client, user):
    async with client:
        for number in range(10):
            assert await client.init(f"{user}-{number}", 5)


# ---- Options


def test_sentinels_and_master_have_their_own_credentials(sentinel, user):
    for server, name in [(sentinel.master, "app"), *((each, "admin") for each in sentinel.sentinels)]:
        with redis.Redis(port=server.port) as admin:
            admin.execute_command("ACL", "SETUSER", name, "on", f">{name} secret", "~*", "&*", "+@all")
    options = {"username": "app", "password": "app secret", "sentinel_username": "admin"}
    check(redislock.Client(sentinel.url, sentinel_password="admin secret", **options), user)
    with redislock.Client(sentinel.url, sentinel_password="wrong secret", **options) as client:
        with pytest.raises(redislock.AuthenticationError) as caught:
            client.balance(user)
        assert "secret" not in str(caught.value)


def test_address_map(hidden_cluster, user):
    check(redislock.Client(hidden_cluster.url, address_map=address_map(hidden_cluster)), user)


@pytest.mark.parametrize(
    ("url", "options", "error", "expected"),
    [
        ("redis+sentinel://h/s", {"sentinel_password": 5}, TypeError, "sentinel_password .* str"),
        ("redis://h", {"sentinel_password": "hunter2"}, ValueError, "sentinel_password .* URL"),
        ("redis+sentinel://h/s", {"sentinel_ssl_ca_certs": "/ca"}, ValueError, "use rediss"),
        ("redis+cluster://h", {"address_map": "a:1=b:2"}, TypeError, "address_map .* Mapping"),
        ("redis+cluster://h", {"address_map": {"10.0.0.1": "h:1"}}, ValueError, "address_map .* pairs"),
        ("redis+cluster://h", {"db": 1}, ValueError, "db must be 0"),
        ("redis+cluster://h", {"address_remap": print}, TypeError, "it is called address_map"),
        ("redis+sentinel://:hunter2@h", {}, ValueError, "name of the service"),
        ("redis+sentinel://h/s?sentinel_password=hunter2%", {}, ValueError, "write '%' as %25"),
        ("redis://:hunter2@h1,h2", {}, ValueError, "several hosts"),
        ("redis+cluster://:hunter2@a,,b", {}, ValueError, "host name .* comma"),
    ],
)
def test_invalid_options(url, options, error, expected):
    with pytest.raises(error, match=expected) as caught:
        redislock.Client(url, **options)
    assert "hunter2" not in str(caught.value)


@pytest.mark.parametrize(
    ("url", "options"),
    [
        ("redis+sentinel://h/s", {"sentinel_ssl_cert_reqs": "none", "sentinel_ssl": True}),
        ("redis+cluster://h?cluster=yes", {}),
    ],
)
def test_valid_options(url, options):
    redislock.Client(url, **options)


@pytest.mark.parametrize(
    ("url", "shown"),
    [
        ("redis+cluster://bob:hunter2@a,b:7001", "redis+cluster://bob:***@a:6379,b:7001"),
        ("rediss+sentinel://:hunter2@a,b:1/s/2", "rediss+sentinel://:***@a:26379,b:1/s/2"),
        ("redis+sentinel://a/s?sentinel_password=hunter2", "redis+sentinel://a:26379/s/0"),
    ],
)
def test_url_and_repr_hide_passwords(url, shown):
    client = redislock.Client(url)
    assert client.url == shown
    assert repr(client) == f"<redislock.Client {shown}>"
    assert "hunter2" not in str(vars(client))


@pytest.mark.skipif(not redislock.build_info()["tls"], reason="this build of redislock lacks TLS")
def test_reason_why_no_server_is_found(cluster):
    url = cluster.url.replace("redis", "rediss")
    with (
        redislock.Client(url, timeout=1) as client,
        pytest.raises(redislock.TimeoutError, match="does it speak TLS"),
    ):
        client.balance("any")


# ---- from_redis


def test_from_redis_with_a_cluster(cluster, user):
    with redis.RedisCluster(port=cluster.nodes[1].port, host="127.0.0.1") as redis_py_client:
        check(redislock.Client.from_redis(redis_py_client), user)
        with redislock.Client.from_redis(redis_py_client) as client, client.lock(user) as held:
            assert redis_py_client.get(user) == held.token


async def test_from_redis_with_an_asyncio_cluster(cluster, user):
    async with redis.asyncio.RedisCluster.from_url(f"redis://127.0.0.1:{cluster.nodes[0].port}") as given:
        await check_async(redislock.asyncio.Client.from_redis(given), user)
        async with redislock.asyncio.Client.from_redis(given) as client, client.lock(user):
            assert await given.exists(user)


def test_from_redis_with_address_remap(hidden_cluster, user):
    port = hidden_cluster.nodes[0].port
    options = {"host": "127.0.0.1", "port": port, "address_remap": lambda address: ("127.0.0.1", address[1])}
    with redis.RedisCluster(**options) as redis_py_client:
        check(redislock.Client.from_redis(redis_py_client), user)
    asyncio_client = redis.asyncio.RedisCluster(**options)
    with pytest.raises(redislock.ConfigurationError, match=r"address_remap .*; pass address_map="):
        redislock.asyncio.Client.from_redis(asyncio_client)
    client = redislock.asyncio.Client.from_redis(asyncio_client, address_map=address_map(hidden_cluster))
    asyncio.run(check_async(client, user))


@pytest.mark.parametrize("package", [redis, redis.asyncio])
def test_from_redis_with_sentinels(sentinel, user, package):
    manager = package.Sentinel([("127.0.0.1", each.port) for each in sentinel.sentinels])
    given = manager.master_for("redislock", db=2)
    client = redislock.Client.from_redis(given)
    assert client.url == f"{sentinel.url}/2"
    check(client, user)


def test_from_redis_copies_credentials_and_tls_options():
    tls = {"ssl": True, "ssl_cert_reqs": "none", "ssl_check_hostname": False}
    cluster = redis.asyncio.RedisCluster(host="db.example", port=7000, password="hunter2", **tls)
    assert redislock.Client.from_redis(cluster).url == "rediss+cluster://:***@db.example:7000"
    sentinel_options = {**tls, "username": "watcher", "password": "hunter2", "ssl_ca_certs": "/ca"}
    manager = redis.Sentinel([("::1", 26379), ("h", 1)], sentinel_kwargs=sentinel_options, **tls)
    client = redislock.Client.from_redis(manager.master_for("my/master", username="bob", password="hunter2"))
    assert client.url == "rediss+sentinel://bob:***@[::1]:26379,h:1/my/master/0"


def unsupported_clients():
    sentinels, tls = [("h", 1)], {"ssl": True}
    yield "slave_for", redis.Sentinel(sentinels).slave_for("s")
    yield "min_other_sentinels", redis.Sentinel(sentinels, min_other_sentinels=1).master_for("s")
    yield "force_master_ip", redis.Sentinel(sentinels, force_master_ip="::1").master_for("s")
    yield "same value of ssl", redis.Sentinel(sentinels, **tls).master_for("s")
    ciphers = {**tls, "ssl_ciphers": "AES256-GCM-SHA384"}
    yield "ssl_ciphers", redis.Sentinel(sentinels, sentinel_kwargs=ciphers, **tls).master_for("s")
    yield "ssl_ciphers", redis.asyncio.RedisCluster(host="h", port=1, **ciphers)
    yield "Sentinel.master_for, not Sentinel", redis.Sentinel(sentinels)


@pytest.mark.parametrize(("setting", "redis_py_client"), list(unsupported_clients()))
def test_from_redis_names_unsupported_settings(setting, redis_py_client):
    with pytest.raises((redislock.ConfigurationError, TypeError), match=setting):
        redislock.Client.from_redis(redis_py_client)
