"""`TemporaryCluster` and `TemporarySentinel`: start, failover, restart of killed servers, and cleanup."""

import contextlib
import os
import socket

import pytest
import redis
from redis.backoff import ConstantBackoff
from redis.retry import Retry
from shared.processes.programs import python, run
from shared.timing.waiting import wait_until

from redislock._tools.servers.cluster import TemporaryCluster
from redislock._tools.servers.redis import PortInUseError, ServerError
from redislock._tools.servers.sentinel import TemporarySentinel

NAMES = [f"name-{number}" for number in range(50)]  # in slots of all masters


def connect_to_cluster(cluster):
    return redis.RedisCluster(host="127.0.0.1", port=cluster.nodes[0].port, decode_responses=True)


def connect_to_sentinels(deployment):
    return redis.Sentinel([("127.0.0.1", each.port) for each in deployment.sentinels], socket_timeout=10)


def find_master(deployment, service="redislock"):
    """Return the port of the master according to the first Sentinel, which answers even during a failover."""
    with redis.Redis(port=deployment.sentinels[0].port) as client:
        return int(client.execute_command("SENTINEL", "GET-MASTER-ADDR-BY-NAME", service)[1])


def is_alive(pid):
    with contextlib.suppress(ProcessLookupError):
        os.kill(pid, 0)
        return True
    return False


# --- cluster ---------------------------------------------------------------------------------


@pytest.mark.ci
def test_cluster_with_replicas():
    with TemporaryCluster(replicas=1) as cluster:
        ports = [each.port for each in cluster.nodes]
        assert cluster.url == "redis+cluster://" + ",".join(f"127.0.0.1:{each}" for each in ports[:3])
        with connect_to_cluster(cluster) as client:
            for name in NAMES:
                assert client.set(name, name)
            assert [client.get(name) for name in NAMES] == NAMES
            assert {each.port for each in client.get_primaries()} == set(ports[:3])
            assert {each.port for each in client.get_replicas()} == set(ports[3:])
            assert {client.get_node_from_key(name).port for name in NAMES} == set(ports[:3])
            assert client.wait(1, 30_000, target_nodes=redis.RedisCluster.PRIMARIES)


@pytest.mark.timing
def test_killed_master_is_replaced_and_joins_again_as_a_replica():
    config = {"cluster-node-timeout": 500}
    with TemporaryCluster(replicas=1, config=config) as cluster:
        with connect_to_cluster(cluster) as client:
            client.set("name", "kept")
            master = next(
                each for each in cluster.nodes if each.port == client.get_node_from_key("name").port
            )
            client.wait(1, 30_000, target_nodes=client.get_node_from_key("name"))
        master.kill()
        assert not cluster.healthy
        replica = cluster.nodes[cluster.nodes.index(master) + 3]
        with redis.Redis(port=replica.port, decode_responses=True) as client:
            wait_until(lambda: client.role()[0] == "master")
            master.start()
            wait_until(lambda: cluster.healthy)
            assert client.get("name") == "kept"
        with redis.Redis(port=master.port) as client:
            assert client.role()[0] == b"slave"


@pytest.mark.ci
def test_cluster_of_one_master_starts_again_on_the_same_port_without_the_data():
    with TemporaryCluster(1) as cluster:
        url = cluster.url
        assert url == f"redis+cluster://127.0.0.1:{cluster.nodes[0].port}"
        with connect_to_cluster(cluster) as client:
            assert client.set("name", "value")
        cluster.stop()
        cluster.start()
        assert cluster.url == url
        with connect_to_cluster(cluster) as client:
            assert client.get("name") is None


@pytest.mark.parametrize("offset", [0, 10_000])
def test_busy_port_of_a_cluster_is_refused(offset):
    cluster = TemporaryCluster(2)
    busy = cluster.nodes[1].port + offset
    with (
        socket.create_server(("127.0.0.1", busy)),
        pytest.raises(PortInUseError, match=f"^port {busy} on"),
    ):
        cluster.start()
    assert not any(each.running for each in cluster.nodes)


def test_clusters_that_are_not_running_get_different_ports(monkeypatch):
    """Otherwise, a parallel test could take the port of a server that is starting, or was killed."""
    monkeypatch.setattr("redislock._tools.servers.group._FREE_PORTS", range(10_000, 10_200))
    clusters = [TemporaryCluster(3) for _ in range(20)]
    assert len({node.port for cluster in clusters for node in cluster.nodes}) == 60


@pytest.mark.timing
def test_cluster_that_does_not_become_ready_says_why():
    cluster = TemporaryCluster(1, deadline=0.1)
    with pytest.raises(ServerError, match=r"cluster was not ready within 0\.1 s: .* cluster_state:fail"):
        cluster.start()


def test_impossible_clusters_are_refused():
    with pytest.raises(ValueError, match="at least 1 master"):
        TemporaryCluster(0)
    with pytest.raises(ValueError, match="port must be at most 55533 for 3 servers"):
        TemporaryCluster(3, port=55_534)


@pytest.mark.ci
def test_cluster_ends_with_its_process():
    program = """
        import os
        from redislock._tools.servers.cluster import TemporaryCluster
        cluster = TemporaryCluster(2).start()
        print(*(each.pid for each in cluster.nodes))
        os.kill(os.getpid(), 9)
    """
    pids = [int(each) for each in run(python(program), -9).stdout.split()]
    assert len(pids) == 2
    wait_until(lambda: not any(map(is_alive, pids)))


# --- Sentinels -------------------------------------------------------------------------------


@pytest.mark.usefixtures("close_redis_py")
def test_sentinels_know_the_master_and_its_replicas():
    with TemporarySentinel() as deployment:
        hosts = ",".join(f"127.0.0.1:{each.port}" for each in deployment.sentinels)
        assert deployment.url == f"redis+sentinel://{hosts}/redislock"
        client = connect_to_sentinels(deployment)
        assert client.discover_master("redislock") == ("127.0.0.1", deployment.master.port)
        replicas = [("127.0.0.1", each.port) for each in deployment.replicas]
        assert sorted(client.discover_slaves("redislock")) == replicas
        assert client.master_for("redislock").set("name", "value")


def test_sentinels_are_connected_to_each_other_after_the_start():
    """A client discovers only those that are. Without replicas, nothing else delays the start."""
    with TemporarySentinel(replicas=0, down_after=60) as deployment:
        for sentinel in deployment.sentinels:
            with redis.Redis(port=sentinel.port, protocol=2) as client:
                others = client.sentinel_sentinels("redislock")
            assert [other["flags"] for other in others] == ["sentinel", "sentinel"]


@pytest.mark.timing
@pytest.mark.usefixtures("close_redis_py")
def test_killed_master_is_replaced_by_the_sentinels():
    with TemporarySentinel(replicas=1, down_after=0.3, service="shop") as deployment:
        until_replaced = Retry(ConstantBackoff(0.1), 300)
        master = connect_to_sentinels(deployment).master_for("shop", retry=until_replaced)
        master.set("name", "kept")
        master.wait(1, 30_000)
        deployment.master.kill()
        assert master.get("name") == b"kept"
        # redis-py may have asked another Sentinel, which knew of the failover earlier.
        wait_until(lambda: find_master(deployment, "shop") == deployment.replicas[0].port)


@pytest.mark.timing
def test_restarted_sentinel_remembers_the_new_master():
    with TemporarySentinel(1, replicas=1, down_after=0.3) as deployment:
        deployment.master.kill()
        wait_until(lambda: find_master(deployment) == deployment.replicas[0].port)
        deployment.sentinels[0].kill()
        deployment.sentinels[0].start()
        assert find_master(deployment) == deployment.replicas[0].port
