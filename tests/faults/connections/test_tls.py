"""TLS: wrong certificates are refused before anything is sent, and failures affect no other socket."""

import asyncio
import ctypes
import os
import shutil
import socket
import ssl
import time

import pytest
import redis
from shared.clients.balance_changes import CHANGES, SHORT_TIMEOUT, change, check_all_raise
from shared.clients.stalled_server import confirm_during_stall, wait_until_all_are_confirmed
from shared.cluster.server_changes import resume
from shared.network.certificates import (
    make_authorities,
    make_certificate,
    make_key,
    needs_tls,
    openssl,
    sign,
    tls_settings,
)
from shared.network.proxy import Proxy
from shared.network.sigpipe import check_sigpipe
from shared.suite.sampling import sample
from shared.timing.waiting import at_most, wait_until

import redislock
import redislock.asyncio
from redislock import ConfigurationError, OutcomeUnknownError, _core
from redislock._tools.servers.cluster import TemporaryCluster
from redislock._tools.servers.redis import ServerError, TemporaryServer, check_port, send_command

pytestmark = [pytest.mark.gate, *needs_tls]

SECRET = "correct-horse-battery"


@pytest.fixture(scope="module")
def certificates(tmp_path_factory):
    """A folder with a certificate authority, and valid and invalid certificates."""
    folder = tmp_path_factory.mktemp("certificates")
    make_authorities(folder)
    make_certificate(folder, "good", "DNS:localhost,IP:127.0.0.1")
    make_certificate(folder, "named", "DNS:localhost")
    make_certificate(folder, "other", "DNS:example.org,IP:192.0.2.1")
    make_certificate(folder, "wild", "DNS:*")
    make_certificate(folder, "expired", "DNS:localhost,IP:127.0.0.1", days=0)  # OpenSSL 3.5 refuses -1
    make_certificate(folder, "foreign", "DNS:localhost,IP:127.0.0.1", signer="unknown")
    make_certificate(folder, "client", "DNS:client")
    sign(folder, "good", "good-of-unknown.crt", "unknown")
    return folder


@pytest.fixture(scope="module")
def serve(certificates):
    """Start TLS servers by the name of their certificate, and return the port."""
    running = {}

    def start(name, **config):
        key = (name, *config.items())
        if key not in running:
            port = check_port(0)
            settings = tls_settings(certificates, name)
            server = TemporaryServer(config={"tls-port": port, "requirepass": SECRET, **settings, **config})
            try:
                server.start()
            except ServerError as error:
                pytest.skip(f"{server.program.path} has no TLS: {error}")
            running[key] = server, port
        return running[key][1]

    yield start
    for server, _ in running.values():
        server.kill()  # quicker
        server.stop()


def start_own_server(start_server, certificates, *, auth_clients="no"):
    """Return a TLS server that only this test uses, and its URL."""
    port = check_port(0)
    config = {**tls_settings(certificates, "good"), "tls-port": port, "tls-auth-clients": auth_clients}
    try:
        return start_server(config=config), f"rediss://127.0.0.1:{port}"
    except ServerError as error:
        pytest.skip(f"the server has no TLS: {error}")


def connect_tls(connect, port, certificates, *, host="127.0.0.1", **options):
    return connect(
        f"rediss://:{SECRET}@{host}:{port}",
        **{"ssl_ca_certs": certificates / "ca.crt", "timeout": 5, **options},
    )


def check_refused(client, *reasons):
    for operation in CHANGES:
        with pytest.raises(redislock.ConnectionError) as caught, at_most(4):
            change(client, operation, "alice", "order")
        message = str(caught.value)
        assert any(reason in message for reason in reasons), message
        assert message.startswith("cannot connect to ")
        assert SECRET not in message
    health = client.health()
    assert not health
    assert SECRET not in health.error


@pytest.mark.parametrize("host", ["127.0.0.1", "localhost"])
def test_valid_certificate_is_accepted(host, serve, connect, certificates, user):
    client = connect_tls(connect, serve("good"), certificates, host=host)
    client.init(user, 100)
    assert [change(client, operation, user).status for operation in CHANGES] == ["ok"] * 4
    assert client.balance(user) == 98


@pytest.mark.parametrize(
    ("name", "host", "reason"),
    [
        *((name, host, "mismatch") for name in ("other", "wild") for host in ("127.0.0.1", "localhost")),
        ("named", "127.0.0.1", "mismatch"),  # a host name does not match an address
        ("expired", "127.0.0.1", "expired"),
    ],
)
def test_invalid_certificate_is_refused(name, host, reason, serve, connect, certificates):
    check_refused(connect_tls(connect, serve(name), certificates, host=host), reason)


def test_unknown_authority_is_refused(serve, connect, certificates):
    check_refused(
        connect_tls(connect, serve("foreign"), certificates), "issuer", "self-signed", "unable to get"
    )
    # The system's certificate store does not know our authority either.
    check_refused(connect(f"rediss://:{SECRET}@127.0.0.1:{serve('good')}"), "issuer", "self-signed", "unable")


def test_sentinels_have_their_own_authority(serve, connect, certificates, user):
    master = serve("good")
    monitor = (f"monitor shop 127.0.0.1 {master} 1", f"auth-pass shop {SECRET}")
    port = serve("foreign", sentinel=monitor, **{"tls-replication": "yes"})
    url, options = f"rediss+sentinel://:{SECRET}@127.0.0.1:{port}/shop", {"sentinel_password": SECRET}
    with connect(
        url,
        ssl_ca_certs=certificates / "ca.crt",
        sentinel_ssl_ca_certs=certificates / "unknown.crt",
        **options,
    ) as client:
        assert client.balance(user) is None
    with pytest.raises(redislock.ConnectionError, match="certificate"):
        connect(url, ssl_ca_certs=certificates / "ca.crt", **options).balance(user)


def test_master_behind_sentinels_needs_its_own_name(serve, connect, certificates):
    """Only the nodes of a cluster may have a certificate for a host name of the URL."""
    monitor = (f"monitor shop 127.0.0.1 {serve('named')} 1", f"auth-pass shop {SECRET}")
    port = serve("good", sentinel=monitor, **{"tls-replication": "yes"})
    url = f"rediss+sentinel://:{SECRET}@localhost:{port}/shop"
    client = connect(url, ssl_ca_certs=certificates / "ca.crt", sentinel_password=SECRET, timeout=1)
    with pytest.raises(redislock.TimeoutError):
        client.balance("alice")
    wait_until(lambda: "mismatch" in client.health().error)


def test_checks_can_be_disabled_individually(serve, connect, certificates, user):
    client = connect_tls(connect, serve("other"), certificates, ssl_check_hostname=False)
    assert client.balance(user) is None
    client = connect(f"rediss://:{SECRET}@127.0.0.1:{serve('expired')}", ssl_cert_reqs="none")
    assert client.balance(user) is None
    check_refused(
        connect_tls(connect, serve("foreign"), certificates, ssl_check_hostname=False), "issuer", "unable"
    )


def test_server_without_tls_is_refused(server, serve, connect, certificates, tolerance):
    # The server reads the TLS handshake as the beginning of a command, and may wait for the rest.
    clients = {
        each: connect_tls(connect, server.port, certificates, timeout=SHORT_TIMEOUT) for each in CHANGES
    }
    errors = (redislock.ConnectionError, TimeoutError)
    with at_most(SHORT_TIMEOUT + tolerance):
        check_all_raise(lambda each: change(clients[each], each, "alice", "order"), CHANGES, errors, "TLS")
    # Conversely, a plain connection to a TLS server fails with a hint.
    plain = connect(f"redis://:{SECRET}@127.0.0.1:{serve('good')}")
    with pytest.raises(redislock.Error, match=r"^cannot connect to .*wants TLS") as caught:
        plain.balance("alice")
    assert f"127.0.0.1:{serve('good')}" in str(caught.value)
    assert SECRET not in str(caught.value)


def test_client_certificate_is_sent(serve, connect, certificates, user):
    port = serve("good", **{"tls-auth-clients": "yes"})
    identity = {"ssl_certfile": certificates / "client.crt", "ssl_keyfile": certificates / "client.key"}
    assert connect_tls(connect, port, certificates, **identity).balance(user) is None
    with pytest.raises(redislock.ConnectionError), at_most(6):
        connect_tls(connect, port, certificates).balance(user)


@pytest.mark.parametrize(
    "options",
    [
        {"ssl_ca_certs": "/nowhere/ca.crt"},
        {"ssl_certfile": "/nowhere/client.crt"},
        {"ssl_keyfile": "/nowhere/client.key"},
        {"ssl_ca_certs": __file__},
    ],
)
def test_error_names_the_option_of_an_unusable_file(options, connect):
    (option,) = options
    with pytest.raises(ConfigurationError, match=option):
        connect("rediss://127.0.0.1:1", **options).balance("alice")


@pytest.mark.parametrize("option", ["ssl_keyfile", "ssl_certfile"])
def test_encrypted_key_is_refused(option, connect, certificates, tmp_path, capfd):
    encrypted = tmp_path / "encrypted.pem"
    openssl(certificates, f"pkey -in client.key -aes256 -passout pass:{SECRET} -out {encrypted}")
    encrypted.write_bytes((certificates / "client.crt").read_bytes() + encrypted.read_bytes())
    options = {"ssl_certfile": certificates / "client.crt", option: encrypted}
    with pytest.raises(ConfigurationError, match=f"{option} .* is encrypted.*openssl pkey"):
        connect("rediss://127.0.0.1:1", **options).balance("alice")
    assert "pass phrase" not in capfd.readouterr().err


def test_key_of_another_type_is_refused(connect, certificates, tmp_path):
    openssl(tmp_path, "genpkey -algorithm ed25519 -out other.key")
    options = {"ssl_certfile": certificates / "client.crt", "ssl_keyfile": tmp_path / "other.key"}
    with pytest.raises(ConfigurationError, match="ssl_keyfile"):
        connect("rediss://127.0.0.1:1", **options).balance("alice")


def test_wrong_password_is_reported_over_tls(serve, connect, certificates):
    client = connect(
        f"rediss://:not-{SECRET}@127.0.0.1:{serve('good')}", ssl_ca_certs=certificates / "ca.crt"
    )
    with pytest.raises(redislock.AuthenticationError) as caught:
        client.balance("alice")
    assert SECRET not in str(caught.value)


@pytest.mark.ci
@pytest.mark.parametrize("ending", ["timeout", "cancellation"])
async def test_confirmations_survive_a_stall_over_tls(ending, start_server, certificates, caplog):
    server, url = start_own_server(start_server, certificates)
    async with redislock.asyncio.Client(url, ssl_ca_certs=certificates / "ca.crt", timeout=30) as client:
        await confirm_during_stall(client, server, ending, caplog)
        resume(server)
        await wait_until_all_are_confirmed(client, server)


# --- files that are replaced while a client runs


class Rotation:
    """A server that requires certificates, and the files of its clients. Both begin with authority `ca`."""

    def __init__(self, start_server, certificates, folder):
        self.certificates = certificates
        self.files = {option: folder / option for option in ("ssl_ca_certs", "ssl_certfile", "ssl_keyfile")}
        self.install(ssl_ca_certs="ca.crt", ssl_certfile="client.crt", ssl_keyfile="client.key")
        self.server, self.url = start_own_server(start_server, certificates, auth_clients="yes")

    def install(self, **sources):
        for option, source in sources.items():
            shutil.copyfile(self.certificates / source, self.files[option])

    def disconnect(self):
        assert send_command(self.server.socket, "CLIENT KILL TYPE normal") > 0

    def configure(self, setting, source):
        assert send_command(self.server.socket, f"CONFIG SET {setting} {self.certificates / source}") == "OK"

    def replace_client_certificate(self):
        self.install(ssl_certfile="foreign.crt", ssl_keyfile="foreign.key")
        self.configure("tls-ca-cert-file", "unknown.crt")

    def replace_authority(self):
        self.install(ssl_ca_certs="unknown.crt")
        self.configure("tls-cert-file", "good-of-unknown.crt")


@pytest.fixture
def rotation(start_server, certificates, tmp_path):
    return Rotation(start_server, certificates, tmp_path)


def check_renewal(rotation, held):
    """Check that the background thread still reaches the server."""
    leases_left = []

    def has_grown():
        leases_left.append(send_command(rotation.server.socket, f"PTTL {held.name}"))
        return leases_left[-1] > min(leases_left)

    wait_until(has_grown, 5)
    held.release()


@pytest.mark.ci
def test_lock_is_renewed_after_the_certificate_has_expired(rotation, connect):
    client = connect(rotation.url, **rotation.files)
    assert client.balance("alice") is None  # connects
    sign(rotation.certificates, "good", "good-expired.crt", "ca", days=0)
    rotation.configure("tls-cert-file", "good-expired.crt")
    time.sleep(1)  # the certificate is valid until the end of this second
    with pytest.raises(redislock.ConnectionError, match="expired"):
        connect(rotation.url, **rotation.files).balance("alice")
    check_renewal(rotation, client.try_lock("report", lease=3, auto_renew=True))


@pytest.mark.ci
@pytest.mark.parametrize("replace", [Rotation.replace_client_certificate, Rotation.replace_authority])
def test_new_connections_use_replaced_files(replace, rotation, connect):
    client = connect(rotation.url, **rotation.files)
    check_renewal(rotation, client.try_lock("before", lease=3, auto_renew=True))
    replace(rotation)
    rotation.disconnect()
    newer = connect(rotation.url, **rotation.files)  # shares the connections for renewals
    check_renewal(rotation, newer.try_lock("after", lease=3, auto_renew=True))
    assert client.balance("alice") is None


@pytest.mark.parametrize("source", ["ssl_ca_path", "SSL_CERT_FILE"])
def test_new_connections_use_other_replaced_authorities(source, rotation, connect, tmp_path, monkeypatch):
    options = dict(rotation.files)
    authority = options.pop("ssl_ca_certs")
    if source == "ssl_ca_path":
        options[source] = tmp_path / "authorities"
        options[source].mkdir()
        shutil.copyfile(authority, options[source] / "ca.crt")
        openssl(tmp_path, "rehash authorities")
    else:
        monkeypatch.setenv(source, str(authority))
    client = connect(rotation.url, **options)
    assert client.balance("alice") is None
    # The new authority has the name of the old one, so OpenSSL would not look for it in the folder.
    make_key(tmp_path, "ca", "-x509 -days 30 -out ca.crt")
    shutil.copyfile(tmp_path / "ca.crt", options[source] / "ca.crt" if source in options else authority)
    sign(tmp_path, rotation.certificates / "good", "good.crt", "ca")
    rotation.configure("tls-cert-file", tmp_path / "good.crt")
    rotation.disconnect()
    assert client.balance("alice") is None


DAMAGES = {
    "new certificate, old key": lambda rotation: rotation.install(ssl_certfile="foreign.crt"),
    "missing key": lambda rotation: rotation.files["ssl_keyfile"].unlink(),
    "empty authority": lambda rotation: rotation.files["ssl_ca_certs"].write_bytes(b""),
    "half a certificate": lambda rotation: os.truncate(rotation.files["ssl_certfile"], 200),
}


@pytest.mark.parametrize("damage", DAMAGES)
def test_old_files_stay_in_use_until_the_new_ones_are_complete(damage, rotation, connect):
    client = connect(rotation.url, **rotation.files)
    assert client.balance("alice") is None
    DAMAGES[damage](rotation)
    rotation.disconnect()
    assert client.balance("alice") is None
    client.try_lock("lock", auto_renew=True).release()  # the background thread begins to use TLS only now
    rotation.replace_authority()
    rotation.replace_client_certificate()
    rotation.disconnect()
    assert client.balance("alice") is None


# --- faults of plain connections, repeated with TLS


@pytest.fixture
def tls_proxy(serve):
    with Proxy(serve("good")) as proxy:
        yield proxy


def port_of(proxy):
    return int(proxy.url.rsplit(":", 1)[1])


@pytest.mark.ci
@pytest.mark.parametrize("direction", ["request", "reply"])
@pytest.mark.parametrize("operation", CHANGES)
def test_outcomes_after_cuts_are_correct(operation, direction, tls_proxy, serve, connect, certificates, user):
    proxied = connect_tls(connect, port_of(tls_proxy), certificates)
    direct = connect_tls(connect, serve("good"), certificates)
    direct.init(user, 10**6)
    for position in sample([*range(0, 60, 4), *range(60, 600, 45)]):
        proxied.balance("nobody")
        before = direct.balance(user)
        tls_proxy.cut(direction, position, "rst" if position % 2 else "fin")
        try:
            ok = change(proxied, operation, user).status == "ok"
        except OutcomeUnknownError:
            ok = None
        except redislock.Error:
            ok = False
        tls_proxy.cancel_cut()
        moved = abs(direct.balance(user) - before)
        assert moved == int(ok) if ok is not None else moved in (0, 1)
        assert change(proxied, operation, user, f"{position}").status == "ok"
        assert change(proxied, operation, user, f"{position}").replayed
    lock = direct.keys(user)["lock"]
    with redis.Redis(
        port=serve("good"), password=SECRET, ssl=True, ssl_ca_certs=str(certificates / "ca.crt")
    ) as raw:
        wait_until(lambda: not raw.exists(lock))


@pytest.mark.timing
def test_silent_or_slow_server_times_out_over_tls(tls_proxy, connect, certificates):
    port = port_of(tls_proxy)
    client = connect_tls(connect, port, certificates, timeout=0.3)
    client.balance("nobody")
    for start_fault in (tls_proxy.drop, lambda: tls_proxy.dribble(0.02)):
        start_fault()
        for each in (client, connect_tls(connect, port, certificates, timeout=0.3)):
            begin = time.monotonic()
            with pytest.raises((TimeoutError, OutcomeUnknownError)):
                each.withdraw_lua("nobody", 1)
            assert 0.29 < time.monotonic() - begin < 0.4
        tls_proxy.release()
        tls_proxy.cut_all()


@pytest.mark.ci
def test_default_sigpipe_action_does_not_end_the_process_over_tls(tls_proxy, certificates):
    url = tls_proxy.url.replace("redis://", f"rediss://:{SECRET}@")
    check_sigpipe(tls_proxy, url, f"ssl_ca_certs={certificates / 'ca.crt'}")


@pytest.mark.ci
def test_cluster(certificates):
    """The nodes name each other by IP address, but the certificate contains only a host name."""
    cluster = TemporaryCluster(2, config={**tls_settings(certificates, "named"), "tls-cluster": "yes"})
    for each in cluster.nodes:
        each._config.update({"port": 0, "tls-port": each.port})
    try:
        cluster.start()
    except ServerError as error:
        pytest.skip(f"{cluster.program.path} has no TLS: {error}")
    url = f"rediss+cluster://localhost:{cluster.nodes[0].port}"
    with cluster, redislock.Client(url, ssl_ca_certs=str(certificates / "ca.crt")) as client:
        for name in ("a", "b"):  # on different nodes
            client.init(name, 2)
            assert client.withdraw_lua(name, 1).balance == 1
            assert client.withdraw_watch(name, 1).balance == 0


# --- the cause that an error names


@pytest.mark.parametrize(("name", "verification"), [("good", "required"), ("foreign", "none")])
@pytest.mark.parametrize("mode", ["fin", "rst"])
def test_error_names_the_end_of_a_connection(mode, name, verification, serve, connect, certificates):
    with Proxy(serve(name)) as proxy:
        client = connect_tls(connect, port_of(proxy), certificates, ssl_cert_reqs=verification)
        client.withdraw_lua("nobody", 1)
        proxy.cut("reply", 0, mode)
        with pytest.raises(OutcomeUnknownError) as caught:
            client.withdraw_lua("nobody", 1)
    message = str(caught.value)
    causes = {"fin": ("unexpected eof", "Server closed the connection"), "rst": ("Connection reset by peer",)}
    assert any(cause in message for cause in causes[mode]), message
    assert "speak TLS" not in message
    assert "certificate" not in message


@pytest.mark.parametrize("protocol", ["TLSv1.2", "TLSv1.3"])
@pytest.mark.parametrize("verification", ["required", "none"])
def test_missing_client_certificate_is_not_blamed_on_the_server(
    protocol, verification, serve, connect, certificates
):
    port = serve("good", **{"tls-auth-clients": "yes", "tls-protocols": protocol})
    authority = certificates / ("ca.crt" if verification == "required" else "unknown.crt")
    client = connect_tls(connect, port, certificates, ssl_cert_reqs=verification, ssl_ca_certs=authority)
    with pytest.raises(redislock.ConnectionError) as caught:
        client.balance("alice")
    # With TLS 1.3, the cause is an alert or a reset, by chance.
    assert "speak TLS" not in str(caught.value)
    assert "certificate was refused" not in str(caught.value)


def test_server_that_sends_no_certificate_may_not_speak_tls(tls_proxy, connect, certificates):
    tls_proxy.cut("request", 0, "rst")
    with pytest.raises(redislock.ConnectionError, match=r"does not speak TLS.*Connection reset by peer"):
        connect_tls(connect, port_of(tls_proxy), certificates).balance("alice")


# --- OpenSSL's error queue, which all connections of a thread share


def refuse_certificate(serve, connect, certificates):
    with pytest.raises(redislock.ConnectionError, match="certificate was refused"):
        connect_tls(connect, serve("foreign"), certificates).balance("alice")


def lose_unverified_server(serve, connect, certificates):
    with Proxy(serve("foreign")) as proxy:
        client = connect_tls(connect, port_of(proxy), certificates, ssl_cert_reqs="none")
        client.balance("alice")
    with pytest.raises(redislock.TimeoutError):
        client.balance("alice", timeout=SHORT_TIMEOUT)


def load_wrong_key(serve, connect, certificates):
    identity = {"ssl_certfile": certificates / "client.crt", "ssl_keyfile": certificates / "good.key"}
    with pytest.raises(ConfigurationError):
        connect_tls(connect, serve("good"), certificates, **identity).balance("alice")


def load_encrypted_key(serve, connect, certificates):
    openssl(certificates, f"pkey -in client.key -aes256 -passout pass:{SECRET} -out encrypted.key")
    identity = {"ssl_certfile": certificates / "client.crt", "ssl_keyfile": certificates / "encrypted.key"}
    with pytest.raises(ConfigurationError):
        connect_tls(connect, serve("good"), certificates, **identity).balance("alice")


def openssl_of_redislock():
    """Return the functions of redislock's OpenSSL, even if Python uses another copy."""
    library = ctypes.CDLL(_core.__file__)  # also finds the functions of the libraries that it links
    if not hasattr(library, "BIO_new_file"):
        pytest.skip("OpenSSL is linked statically, so no other library can use its error queue")
    return library


def fail_in_another_library(*_):
    library = openssl_of_redislock()
    assert not library.BIO_new_file(b"/nowhere/file", b"r")
    assert library.ERR_peek_error()


@pytest.mark.parametrize(
    "fail", [refuse_certificate, lose_unverified_server, load_wrong_key, load_encrypted_key]
)
def test_failure_does_not_break_a_socket_of_the_application(fail, serve, connect, certificates):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.load_verify_locations(certificates / "ca.crt")
    with context.wrap_socket(socket.socket(), server_hostname="localhost") as unrelated:
        unrelated.connect(("127.0.0.1", serve("good")))
        unrelated.sendall(f"AUTH {SECRET}\r\n".encode())
        assert unrelated.recv(100) == b"+OK\r\n"
        fail(serve, connect, certificates)
        unrelated.settimeout(0.01)
        with pytest.raises(TimeoutError):  # a successful read would not look at the queue
            unrelated.recv(100)
    assert not openssl_of_redislock().ERR_peek_error()


@pytest.mark.parametrize("fail", [refuse_certificate, fail_in_another_library])
def test_earlier_failure_does_not_close_an_idle_connection(fail, tls_proxy, serve, connect, certificates):
    client = connect_tls(connect, port_of(tls_proxy), certificates)
    client.balance("nobody")
    time.sleep(0.05)  # after a pause, the client reads before it sends
    fail(serve, connect, certificates)
    assert client.balance("nobody") is None
    assert tls_proxy.accepted == 1


async def test_failure_between_two_parts_of_a_reply_is_ignored(tls_proxy, certificates, user):
    async with connect_tls(redislock.asyncio.Client, port_of(tls_proxy), certificates) as client:
        await client.init(user, 100)
        await client.withdraw_lua(user, 1)
        tls_proxy.dribble(0.001)
        withdrawal = asyncio.ensure_future(client.withdraw_lua(user, 1))
        while not withdrawal.done():
            fail_in_another_library()
            await asyncio.sleep(0)
        assert withdrawal.result().balance == 98
        assert tls_proxy.accepted == 1
