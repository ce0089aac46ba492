"""TLS in a cluster whose nodes announce IP addresses, while their certificates have only the URL's name."""

import pytest
from shared.cluster.pods import Pods, wait_until_healthy
from shared.network.certificates import make_authorities, make_certificate, needs_tls, tls_settings
from shared.servers.server_version import require_redis
from shared.timing.clocks import needs_shims
from shared.timing.waiting import wait_until

import redislock
from redislock._tools.servers.redis import ServerError

pytestmark = [pytest.mark.ci, *needs_tls, *needs_shims]

NAME = "nodes.test"
ON_FIRST, ON_SECOND = "b", "a"  # accounts


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    folder = tmp_path_factory.mktemp("certificates")
    make_authorities(folder)
    make_certificate(folder, "good", f"DNS:{NAME}")
    make_certificate(folder, "other", "DNS:other.test")
    make_certificate(folder, "expired", f"DNS:{NAME}", days=0)
    make_certificate(folder, "foreign", f"DNS:{NAME}", signer="unknown")
    make_certificate(folder, "first", "DNS:127.0.0.2,IP:127.0.0.2")
    return folder


def start_cluster(pods, certificates):
    config = {**tls_settings(certificates, "good"), "tls-cluster": "yes", "port": 0, "tls-port": pods.port}
    try:
        return pods.start_cluster(masters=2, config=config)
    except ServerError as error:
        pytest.skip(f"the server has no TLS: {error}")


def connect(application, certificates, *addresses):
    url = f"rediss+cluster://{','.join(addresses)}"
    return application.connect(url, ssl_ca_certs=certificates / "ca.crt", timeout=30)


def test_master_restarts_with_a_new_address(pods, certificates, host_names, application):
    first, second = start_cluster(pods, certificates)
    host_names.set(NAME, first.host, second.host)
    client = connect(application, certificates, f"{NAME}:{pods.port}")
    for each in (ON_FIRST, ON_SECOND):
        client.init(each, 2)
    second.kill()
    second.move_to(pods.new_host())
    wait_until_healthy([first, second.start()])
    assert client.withdraw(ON_SECOND, 1).balance == 1
    assert client.withdraw_watch(ON_SECOND, 1).balance == 0


@pytest.fixture(scope="module")
def running(certificates):
    require_redis(7, reason="host names of nodes, and several settings in one CONFIG SET")
    with Pods() as pods:
        yield start_cluster(pods, certificates)


def install(node, certificates, name):
    """Let new connections use another certificate. Those between the nodes stay open."""
    files = f"tls-cert-file {certificates / name}.crt tls-key-file {certificates / name}.key"
    assert node.run(f"CONFIG SET {files}") == "OK"


@pytest.fixture
def nodes(running, certificates, host_names):
    """Two masters with good certificates. The URL's name leads only to the first one."""
    for each in running:
        install(each, certificates, "good")
        assert each.run("CONFIG SET cluster-preferred-endpoint-type ip") == "OK"
    host_names.set(NAME, running[0].host)
    return running


def check_second_is_refused(client, reason):
    def message():
        with pytest.raises((redislock.TimeoutError, redislock.ConnectionError)) as caught:
            client.balance(ON_SECOND, timeout=0.3)
        return str(caught.value)

    wait_until(lambda: reason in message())  # on a busy machine, the first handshake may take longer


def test_name_of_the_url_is_accepted(nodes, certificates, application):
    first, _ = nodes
    client = connect(application, certificates, f"unknown.test:{first.port}", f"{NAME}:{first.port}")
    assert client.balance(ON_SECOND) is None


@pytest.mark.parametrize(
    ("certificate", "reason"), [("foreign", "issuer"), ("expired", "expired"), ("other", "mismatch")]
)
def test_invalid_certificate_is_refused(certificate, reason, nodes, certificates, application):
    first, second = nodes
    install(second, certificates, certificate)
    check_second_is_refused(connect(application, certificates, f"{NAME}:{first.port}"), reason)


def test_node_that_the_url_names_needs_its_address(nodes, certificates, application):
    first, second = nodes
    client = connect(application, certificates, f"{NAME}:{first.port}", second.address)
    check_second_is_refused(client, "mismatch")


def test_node_with_a_host_name_needs_this_name(nodes, certificates, host_names, application):
    first, second = nodes
    host_names.set("second.test", second.host)
    first.announce(NAME)
    second.announce("second.test")
    wait_until(lambda: "second.test" in first.run("CLUSTER NODES"))
    check_second_is_refused(connect(application, certificates, f"{NAME}:{first.port}"), "mismatch")


def test_address_of_the_url_is_no_host_name(nodes, certificates, application):
    for each in nodes:
        install(each, certificates, "first")
    check_second_is_refused(connect(application, certificates, nodes[0].address), "mismatch")
