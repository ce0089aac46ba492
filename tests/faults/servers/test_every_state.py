"""Every call in every state of the server: as a first call and as a repetition, with `acks` 0 and 1.

Each case has its own client and its own keys, so all cases of a state run at the same time.
"""

import collections
import concurrent.futures
import contextlib
import inspect
import itertools
import re
import time
from pathlib import Path

import pytest
from shared.clients.every_call import CALLS, LOCKS
from shared.cluster.server_changes import pause, resume
from shared.servers.all_keys import read_all
from shared.servers.busy_server import busy_server, connect_redis
from shared.servers.passwords import EVERYTHING, SECRET
from shared.servers.server_version import require_redis
from shared.timing.waiting import in_background, wait_until

import redislock
from redislock._locks import held
from redislock._tools.servers.redis import HOST, check_port

TIMEOUT = 2  # WAIT takes 1 s if the replica is missing; the rest is for pauses
TIME_LIMIT = 2 * TIMEOUT + 3  # a call can have a second step, such as a release; the rest is for pauses
SHORT_LIVED_MS = 60_000  # such keys may expire during a test, like the stored result of `Quota.acquire`
# An acquisition that is undone leaves its fencing token, and the sign that its process is alive.
# The last key is written before WAIT.
HELPER_KEYS = (":fence", ":alive", ":replicated")
# If one of these calls fails, the client repeats it in the background. The server may have recovered by then.
LOCK_RELEASES = {f"{kind}.release" for kind in (*LOCKS, "HeldLock")}

# --- the list of calls

SEND_NOTHING = {
    "Client": "__enter__ entity from_redis from_url keys lock multi_lock once quota rate_limit rw_lock "
    "semaphore stats stock",
    "HeldLock": "raise_if_lost",
    "Quota": "period_start",
    "RWLock": "read write",
    "Reservation": "__enter__",
    "Result": "raise_for_status",
    "Stock": "limit",
}


def public_calls():
    """Yield the names of all calls. The functions of the module call the default client."""
    for name in set(redislock.__all__) - {"build_info", "default_client"}:
        public = getattr(redislock, name)
        if inspect.isroutine(public):
            yield f"Client.{name}"
        elif inspect.isclass(public):
            yield from (f"{name}.{method}" for method in public_methods(public))


def public_methods(cls):
    for name, method in inspect.getmembers(cls, inspect.isroutine):
        is_public = not name.startswith("_") or name in ("__call__", "__enter__")
        is_ours = str(getattr(method, "__module__", "")).startswith("redislock")
        if is_public and is_ours and callable(method) and name != "as_dict":
            yield name


def test_every_public_call_is_listed():
    local = {f"{cls}.{method}" for cls, methods in SEND_NOTHING.items() for method in methods.split()}
    assert {name.split()[0] for name in CALLS} == set(public_calls()) - local


# --- the states


class Servers:
    """A master and its replica. The clients log in as `app`, so that `raw` keeps its connection."""

    def __init__(self, start_server):
        config = {"repl-diskless-sync-delay": 0, "user": f"app on >{SECRET} {EVERYTHING}"}
        self.master = start_server(port=0, config=config)
        self.replica = start_server(port=0, config={"replicaof": f"{HOST} {self.master.port}"})
        self.url = f"redis://app:{SECRET}@{HOST}:{self.master.port}"
        self.raw = connect_redis(self.master)

    def wait_for_replica(self):
        wait_until(lambda: self.raw.set("written", 1) and self.raw.wait(1, 100))

    def disconnect_clients(self):
        self.raw.client_kill_filter(user="app")

    @contextlib.contextmanager
    def setting(self, name, value):
        before = self.raw.config_get(name)[name]
        self.raw.config_set(name, value)
        yield
        self.raw.config_set(name, before)


@contextlib.contextmanager
def became_a_replica(servers):
    servers.raw.replicaof(HOST, check_port(0))  # nobody listens there, so the data stays
    yield "READONLY"
    servers.raw.replicaof("NO", "ONE")


@contextlib.contextmanager
def master_down(servers):
    with servers.setting("replica-serve-stale-data", "no"), became_a_replica(servers):
        yield "MASTERDOWN"


@contextlib.contextmanager
def full_memory(servers):
    with servers.setting("maxmemory", 1):
        yield "OOM"


@contextlib.contextmanager
def failed_snapshot(servers):
    snapshot = Path(servers.master._folder, "dump.rdb")
    snapshot.unlink(missing_ok=True)
    snapshot.mkdir()
    with servers.setting("save", "3600 1"):
        servers.raw.bgsave()
        wait_until(lambda: servers.raw.info("persistence")["rdb_last_bgsave_status"] == "err")
        yield "MISCONF"


@contextlib.contextmanager
def too_few_replicas(servers):
    with servers.setting("min-replicas-to-write", 2):
        yield "NOREPLICAS"


@contextlib.contextmanager
def replica_missing(servers):
    pause(servers.replica)
    yield "0 of 1 replicas"
    resume(servers.replica)


@contextlib.contextmanager
def writes_paused(servers):
    servers.raw.client_pause(600_000, all=False)
    yield "timed out"
    servers.raw.client_unpause()


@contextlib.contextmanager
def busy_script(servers):
    with servers.setting("lua-time-limit", 1), busy_server(servers.master, servers.raw):
        yield "BUSY"


@contextlib.contextmanager
def changed_password(servers):
    servers.raw.execute_command("ACL SETUSER", "app", "resetpass", ">another")
    servers.disconnect_clients()
    # A `LockError` waits only 0.2 s for the name of the holder. On a busy machine, WRONGPASS can arrive after
    # this time, and fail the client's next call ("Known limits" in guarantees.md). So let it wait longer.
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(held, "_EXPLAIN_TIMEOUT", TIMEOUT)
        yield "WRONGPASS"
    servers.raw.execute_command("ACL SETUSER", "app", f">{SECRET}")


@contextlib.contextmanager
def too_many_clients(servers):
    with servers.setting("maxclients", 1):
        servers.disconnect_clients()
        yield "max number of clients"


# Each yields a text that some errors must contain. This shows that the server was in this state.
STATES = [
    became_a_replica,
    master_down,
    full_memory,
    failed_snapshot,
    too_few_replicas,
    replica_missing,
    writes_paused,
    busy_script,
    changed_password,
    too_many_clients,
]


# --- the cases


class Case:
    """One call, prepared on a healthy server."""

    def __init__(self, client, name, call, acks, is_repetition):
        self.client, self.name, self.call = client, name, call
        self.title = f"{call}, acks={acks}, {'repetition' if is_repetition else 'first call'}"
        self.thread = concurrent.futures.ThreadPoolExecutor(1)  # `lock.release()` needs the same caller
        self.subject = self.thread.submit(CALLS[call].prepare, client, name).result()
        self.results = []  # kept, because a lock that nothing can release is logged
        if is_repetition:
            self.results.append(self.thread.submit(CALLS[call].run, client, self.subject).result())
        self.error = None
        self.seconds = None

    def run(self):
        begin = time.monotonic()
        try:
            self.results.append(CALLS[self.call].run(self.client, self.subject))
        except Exception as error:  # noqa: BLE001 - the test checks the class
            self.error = error
        self.seconds = time.monotonic() - begin

    def run_with_other_keys(self):
        if self.call != "Client.close":
            prepare, run = CALLS[self.call]
            self.results.append(run(self.client, prepare(self.client, self.name.replace("case", "later"))))

    def must_change_nothing(self):
        if self.error is None or self.error.outcome_unknown:
            return False
        is_release = self.call.endswith(("release", "unlock"))
        return not (is_release and isinstance(self.error, redislock.TimeoutError))  # it may complete later

    def __repr__(self):
        return f"{self.title}: {self.error!r}"


def prepare_cases(servers, connect):
    cases = []
    for call, acks, is_repetition in itertools.product(CALLS, (0, 1), (False, True)):
        client = connect(servers.url, acks=acks, timeout=TIMEOUT)
        cases.append(Case(client, f"case-{len(cases)}-", call, acks, is_repetition))
    return cases


def read_data(raw):
    """Return the keys of each case, with their values and times to live."""
    data = collections.defaultdict(dict)
    for key, value, ttl in read_all(raw):
        if (name := re.search(r"case-\d+-", key)) and not key.endswith(HELPER_KEYS):
            data[name[0]][key] = value, ttl
    return data


def is_unchanged(before, after):
    if before is None:
        return False
    if after is None:
        return 0 <= before[1] < SHORT_LIVED_MS
    (old_value, old_ttl), (value, ttl) = before, after
    return value == old_value and ttl <= old_ttl and (ttl < 0) == (old_ttl < 0)


def find_changes(cases, before, raw):
    """Return a line for each key of these cases that has changed. A lock's release may delete its keys."""
    after = read_data(raw)
    return [
        f"{case}; {key} was {before[case.name].get(key)}, and is {after[case.name].get(key)}"
        for case in cases
        for key in before[case.name] | after[case.name]
        if key in after[case.name] or case.call not in LOCK_RELEASES
        if not is_unchanged(before[case.name].get(key), after[case.name].get(key))
    ]


@pytest.fixture
def servers(start_server):
    started = Servers(start_server)
    with started.raw:
        started.wait_for_replica()
        yield started


@pytest.mark.ci
@pytest.mark.parametrize("state", STATES)
def test_every_call(state, servers, connect):
    cases = prepare_cases(servers, connect)
    before = read_data(servers.raw)

    with state(servers) as cause:
        for running in [case.thread.submit(case.run) for case in cases]:
            running.result(60)
    for case in cases:
        case.thread.shutdown()
    failed = [case for case in cases if case.error is not None]
    assert [case for case in failed if not isinstance(case.error, redislock.Error)] == []
    assert [case for case in cases if case.seconds > TIME_LIMIT] == []
    assert any(cause in str(case.error) for case in failed)

    servers.wait_for_replica()
    with concurrent.futures.ThreadPoolExecutor(32) as pool:  # each client may pause before it connects again
        list(pool.map(Case.run_with_other_keys, cases))

    refused = [case for case in cases if case.must_change_nothing()]
    with contextlib.suppress(AssertionError):  # locks are given back in the background
        wait_until(lambda: not find_changes(refused, before, servers.raw), 5)
    assert find_changes(refused, before, servers.raw) == []


# --- the state changes during a call


@pytest.mark.parametrize("call", ["HeldLock.extend", "Once.forget", "RateLimit.acquire", "RateLimit.reset"])
def test_refused_repetition_of_a_change_has_an_unknown_outcome(
    call, own_server, own_raw, make_proxy, connect
):
    if call in {"HeldLock.extend", "RateLimit.acquire"}:
        require_redis(7, reason="min-replicas-to-write for scripts")
    proxy = make_proxy(own_server)
    client = connect(proxy.url, timeout=20)
    prepare, run = CALLS[call]
    run(client, prepare(client, "other"))  # loads the script
    subject = prepare(client, "name")
    accepted = proxy.accepted
    proxy.hold_new_connections()
    proxy.cut("reply", 0)
    running = in_background(lambda: run(client, subject))
    wait_until(lambda: proxy.accepted > accepted)
    own_raw.config_set("min-replicas-to-write", 1)
    proxy.release()
    with pytest.raises(redislock.OutcomeUnknownError, match="NOREPLICAS"):
        running.result(30)
    own_raw.config_set("min-replicas-to-write", 0)
