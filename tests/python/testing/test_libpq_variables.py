"""libpq's variables must not redirect or disturb the connections to a temporary PostgreSQL."""

import pytest
from shared.processes.command_line import OK, invoke

from redislock._tools.servers.process import ServerError
from redislock.testing._race import postgres as race_module
from redislock.testing._race.postgres import RacePostgres

pytestmark = pytest.mark.gate

psycopg = pytest.importorskip("psycopg")

VARIABLES = {
    "PGHOST": "/nowhere",
    "PGPORT": "1",
    "PGUSER": "ann",
    "PGPASSWORD": "secret",
    "PGDATABASE": "shop",
    "PGOPTIONS": "-c default_transaction_read_only=on",
    "PGSSLMODE": "verify-full",
    "PGSSLCERTMODE": "require",
    "PGCHANNELBINDING": "require",
    "PGREQUIREAUTH": "scram-sha-256",
    "PGREQUIREPEER": "ann",
    "PGTARGETSESSIONATTRS": "standby",
    "PGCONNECT_TIMEOUT": "5",
    "PGMAXPROTOCOLVERSION": "latest",
    "PGCLIENTENCODING": "LATIN1",
    "PGDATESTYLE": "German",
}


def test_url_names_the_port(postgres, monkeypatch):
    monkeypatch.setenv("PGPORT", "1")
    psycopg.connect(postgres.url).close()


@pytest.mark.ci
def test_race_starts_and_reaches_its_own_server(monkeypatch):
    for name, value in VARIABLES.items():
        monkeypatch.setenv(name, value)
    with RacePostgres() as server:
        assert server.port
        monkeypatch.setenv("PGHOSTADDR", "127.0.0.1")
        with server.connect() as db:
            db.execute("CREATE TABLE sales AS SELECT '€', date '2030-01-02'::text")
            assert db.execute("TABLE sales").fetchall() == [("€", "2030-01-02")]


@pytest.mark.ci
def test_command_reaches_its_own_server():
    # With these variables, no other server accepts the connection.
    invoke("explain", "for_update", code=OK, PGHOSTADDR="127.0.0.1", **VARIABLES)


@pytest.mark.parametrize(("name", "value"), [("PGHOSTADDR", "127.0.0.1"), ("PGSERVICE", "shop")])
def test_race_does_not_start_if_callers_would_be_redirected(monkeypatch, tmp_path, name, value):
    (tmp_path / "services").write_text("[shop]\nhostaddr=127.0.0.1\n")
    monkeypatch.setenv("PGSERVICEFILE", str(tmp_path / "services"))
    monkeypatch.setenv(name, value)
    with RacePostgres() as server, pytest.raises(ServerError, match=f"unset .*{name}"):
        _ = server.url


@pytest.mark.ci
def test_race_refuses_a_server_that_it_has_not_started(postgres, monkeypatch):
    monkeypatch.setattr(race_module, "isolated_url", lambda _: postgres.url)
    with RacePostgres() as server, pytest.raises(ServerError, match="has not started"):
        server.connect()
