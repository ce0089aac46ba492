"""How all commands end after wrong usage, with a server that cannot be used, and after Ctrl-C.

Commands are written as in a shell. Passwords are always s3same, and must never be printed.
"""

import contextlib
import re
import shlex
import signal
import socket
import threading

import pytest
from shared.processes.command_line import FAULT, INTERRUPTED, OK, USAGE, error_message, invoke
from shared.processes.programs import finish, redislock_command, run, start

import redislock
from redislock._tools.servers.redis import TemporaryServer

NOWHERE = "redis://:s3same@127.0.0.1:1"


@pytest.fixture(autouse=True)
def empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def message_of(command, code):
    """Run a command that fails, and return its message. The command may begin with a variable.

    The default server is unreachable, so a command that sends a request ends with FAULT.
    """
    words = shlex.split(command)
    variables = dict([words.pop(0).split("=", 1)]) if words[0].startswith("REDIS") else {}
    message = error_message(invoke(*words, **{"REDIS_CONN": NOWHERE} | variables), code)
    assert "s3same" not in message
    return message


def each_row(table):
    return pytest.mark.parametrize("row", table, ids=lambda row: ascii(row[0][:80])[1:-1])


# --- wrong usage: the command, and what its message must contain

INVALID_AMOUNTS = ["0", "-5", "1.5", "abc", "''", "' 3'", "1_000", "٣", "nan", "1e3", 10**15]
INVALID_URLS = [
    "redis://ann:s3same@localhost:port",
    "redis://:s3same@localhost:6379/zero",
    "redis://:s3same@localhost:99999",
    "redis://:s3same\udcff@localhost:6379",  # the byte FF, which is not valid UTF-8
    "http://localhost",
]
USAGE_ERRORS = [
    ("nonsense", "'nonsense'"),
    ("withdrew", "'withdrew'"),
    ("--nonsense", "--nonsense"),
    # accounts
    *(
        (f"{name} ann {amount}", "'AMOUNT'", f"1 to {10**15 - 1:,}", f"redislock {name} --help")
        for name in ("withdraw", "deposit")
        for amount in INVALID_AMOUNTS
    ),
    *((f"init ann {balance}", "'BALANCE'", f"{2**53 - 1:,}") for balance in (2**53, -(2**53))),
    (f"refund ann order-1 {10**15} --idempotency-key undo", "'AMOUNT'", f"{10**15 - 1:,}"),
    *((f"balance ann --url {url}", "'--url'") for url in [*INVALID_URLS, "''"]),
    *((f"REDIS_CONN={url} balance ann", "REDIS_CONN") for url in INVALID_URLS),
    ("REDISLOCK_MAX_RETRIES=often balance ann", "REDISLOCK_MAX_RETRIES"),
    ("init ann -1.5", "'BALANCE'"),
    ("init ann", "'BALANCE'"),
    ("init '' 1", "user"),
    ("init --if-mising 1", "no such option: --if-mising"),
    ("withdraw ann 1 --strategy magic", "'--strategy'"),
    ("withdraw ann 1 --floor 1", "'--floor'"),
    ("withdraw ann 1 --max-retries -1", "'--max-retries'"),
    ("withdraw ann 1 --lock-wait soon", "'--lock-wait'"),
    ("withdraw ann 1 --lock-wait -1", "'--lock-wait'"),
    ("withdraw ann 1 --lock-lease 0", "'--lock-lease'"),
    ("withdraw ann 1 --nonsense", "no such option: --nonsense"),
    ("deposit --idempotency=k 1", "no such option: --idempotency"),
    ("deposit -x 1", "no such option: -x"),
    ("balance ann --timeout 0", "'--timeout'"),
    ("balance ann --timeout inf", "'--timeout'"),
    ("balance ann --prefix a{b}", "'--prefix'"),
    ("balance ann --nonsense", "--nonsense"),
    ("history ann --limit 0", "'--limit'"),
    # stock
    ("stock set tee -1", "integer from 0"),
    ("stock set tee 1000000000000000", "integer from 0"),
    ("stock set '' 1", "1 to 1,024 bytes"),
    (f"stock add tee 1 {'x' * 1025}", "1 to 1,024 bytes"),
    ("stock level tee --url sqlite:///x.db", "'--url'"),
    ("relay", "'--database'"),
    ("relay --database mysql://x", "postgresql://"),
    ("relay --database sqlite:///x.db --batch 0", "--batch", "integer from 1"),
    # locks
    ("locks --limit 0", "'--limit'"),
    ("locks --watch 0", "'--watch'"),
    ("locks --watch=soon", "'--watch'"),
    ("locks --timeout 0", "'--timeout'"),
    ("locks --url memory://", "'--url'"),
    ("locks --url http://x", "'--url'"),
    ("locks --url postgresql://ann:s3same@x/y", "'--url'"),
    ("locks ''", "'NAME'"),
    ("unlock ''", "'NAME'"),
    ("unlock", "'NAME'"),
    ("unlock a --token ''", "'--token'"),
    ("unlock a --url memory://", "'--url'"),
    # serve
    ("serve --port 65536", "'--port'"),
    ("serve --port http", "'--port'"),
    ("serve --cluster 3 --sentinel 3", "'--sentinel'", "with --cluster"),
    ("serve --replicas 1", "'--replicas'", "--cluster or --sentinel"),
    ("serve --cluster 0", "'--cluster'", "from 1"),
    ("serve --cluster 3 --port 55534", "'--port'", "55533 for 3 servers"),
    ("serve --sentinel 3 --port 65531", "'--port'", "65530 for 6 servers"),
    # compare
    ("REDISLOCK_MAX_RETRIES=often compare", "REDISLOCK_MAX_RETRIES"),
    ("REDISLOCK_PREFIX=a{b compare", "REDISLOCK_PREFIX"),
    ("compare --url nowhere://x", "--url"),
    ("compare --colour", "--colour"),
    ("compare --strategies", "redislock compare --help"),
    *((f"compare {each} x", "no such option") for each in ("--check", "--baseline", "--fail")),
    ("compare --strategies lua,hope", "--strategies", "'hope'", "lua, lock, watch"),
    ("compare --strategies ,", "--strategies", "at least one"),
    ("compare --users 1,0", "--users", "'0'", "1 to 100,000"),
    ("compare --users many", "--users", "many"),
    ("compare --users ,", "--users", "at least one"),
    (f"compare --users {','.join(map(str, range(1, 1003)))}", "1,002 combinations", "too many"),
    ("compare --accounts 1,x", "--accounts", "'x'"),
    ("compare --keys pareto", "--keys", "zipf"),
    (f"compare --amount {10**15}", "--amount", f"{10**15 - 1:,}"),
    *((f"compare {each} 0", each) for each in ("--accounts", "--duration", "--count", "--timeout")),
    *((f"compare {each} 0", each) for each in ("--repeat", "--processes")),
    *((f"compare {each} -1", each) for each in ("--amount", "--balance", "--warmup", "--max-retries")),
    (f"compare --balance {2**53}", "--balance", f"{2**53 - 1:,}"),
    ("compare --amount 2.5", "--amount"),
    (f"compare --jitter {10**15 - 1}", "--jitter"),
    ("compare --duration nan", "--duration"),
    ("compare --seed x", "--seed"),
    ("compare --lock-wait inf", "--lock-wait"),
    *((f"compare --max-contenders {each}", "--max-contenders", "1 to 1,000,000") for each in (0, 10**6 + 1)),
    ("compare --strategies atomic --max-contenders 8", "--max-contenders", "lock or watch"),
    ("compare --url http://localhost", "--url", "redis"),
    ("compare --url redis://:s3same@localhost:99999", "--url", "port"),
    ("compare --rtt 1", "--rtt", "unit", "'1'"),
    ("compare --rtt 0,2min", "--rtt", "'2min'"),
    ("compare --rtt -1ms", "--rtt", "'-1ms'"),
    ("compare --rtt 5s", "--rtt", "less than --timeout"),
    ("compare --rtt 11s --timeout 20", "--rtt", "at most 10 s"),
    ("compare --processes 4 --users 8,3", "--processes", "smallest value is 3"),
    ("compare --processes 4 --count 3", "--processes", "--count"),
    ("compare --processes 2 --url memory://", "--processes", "memory://"),
    *((f"compare --rate {each}", "--rate", "from 0.001", repr(each)) for each in ("0", "fast", "0.0001")),
    ("compare --rate 0.003 --processes 4", "--rate", "at least 0.004"),
    *((f"compare {each} /nowhere/x.png", each, "/nowhere") for each in ("--json", "--html", "--plot")),
    *((f"compare {each} /", each, "folder") for each in ("--json", "--csv")),
    ("compare --plot chart.gif", "--plot", ".png or .svg"),
    ("compare --html -", "--html"),
    ("compare --csv - --json -", "--csv", "only one"),
    ("compare --json /tmp/same --csv /tmp/../tmp/same", "--csv", "--json", "same file"),
    ("compare --html same.svg --plot same.svg", "--plot", "--html", "same file"),
    ("compare --strategies lua --sql-url postgresql://x/y", "in --strategies"),
    ("compare --strategies lua --url postgresql://x/y", "'--url'", "a database needs"),
    ("compare --strategies atomic --sql-url mysql://u:s3same@x/y", "postgresql://user:password@"),
    ("compare --strategies for_update --sql-url sqlite:///x.db", "for_update", "not run on SQLite"),
    ("compare --strategies atomic --processes 2", "--processes", "one process"),
    # explain
    ("explain sql", "lua, lock, watch, for_update"),
    *((f"explain naive --buyers {each}", "--buyers", "2 to 26", repr(each)) for each in ("1", "27")),
    ("explain naive --balance -1", "--balance", "from 0"),
    *((f"explain naive --amount {each}", "--amount", "integer from 1") for each in (0, 2.5)),
    ("explain naive --timeout 0", "--timeout", "greater than 0"),
    ("explain naive --svg /nowhere/race.svg", "/nowhere does not exist"),
    ("explain naive --svg /", "/ is a folder"),
    ("explain naive --svg ''", "an empty name"),
    ("explain naive --svg -", "must be a file"),
    ("explain naive --prefix a{b", "prefix"),
    ("explain naive --url http://x", "scheme must be redis"),
    *((f"explain {each} --lose-reply", "--lose-reply", "strategy lua") for each in ("", "lock", "atomic")),
    ("explain --svg race.svg", "name its strategy"),
    (f"explain for_update --url {NOWHERE}", "for_update", "not run on Redis"),
    ("explain lua --url postgresql://x/y", "lua", "not run on PostgreSQL"),
    ("explain version --url sqlite:///x.db", "SQLite", "no row locks"),
    ("explain atomic --url postgresql://u:s3same@h:port/d", "postgresql://user:password@"),
    # bank
    (f"bank --reset --keep --url {NOWHERE}", "omit --keep"),
    ("bank --reset --strategy atomic", "server with --url"),
    ("bank --strategy sql", "serializable or naive", "'sql'"),
    ("bank --strategy lua --url postgresql://x/y", "lua", "not run on PostgreSQL"),
    ("bank --strategy for_update --url redis://x", "for_update", "not run on Redis"),
    ("bank --strategy for_update --url sqlite:///x", "for_update", "not run on SQLite"),
    ("bank --strategy version --url sqlite:///", "names a file"),
    ("bank --strategy atomic --url mysql://x/y", "the scheme must be"),
    ("bank --plan /nowhere", "/nowhere: No such file"),
    ("bank --plan /", "Is a directory"),
    ("bank --timeout 0", "--timeout", "greater than 0"),
    ("bank --timeout 2592000", "--timeout", "less than 1,000,000"),
    ("bank --url http://x", "the scheme must be"),
    ("bank --url redis+sentinels://h", "redis+cluster"),
    # flash-sale
    ("flash-sale --process A", "'--process'", "--join"),
    ("flash-sale --process A --join memory://", "'--join'", "one process"),
    ("flash-sale --process '' --join redis://x", "'--process'", "1 to 50"),
    ("flash-sale --process A --join redis://x --strategy lock --delivery inside-lock", "'--database'"),
    ("flash-sale --process A --join sqlite:///x", "'--join'", "through Redis"),
    ("flash-sale --stock -1", "'--stock'", "from 0"),
    ("flash-sale --processes 0", "'--processes'", "1 to 64"),
    *((f"flash-sale --orders {each}", "'--orders'", "integer from 1") for each in (0, "x")),
    ("flash-sale --delivery x", "'--delivery'", "'outbox', 'inside-lock'"),
    ("flash-sale --strategy lua --delivery inside-lock", "'--delivery'", "strategy lock"),
    ("flash-sale --strategy lua --url memory://", "'--url'", "one process"),
    ("flash-sale --strategy atomic --per-user-limit 1", "'--per-user-limit'", "strategy lua"),
    ("flash-sale --per-user-limit 0", "'--per-user-limit'", "from 1"),
]


@each_row(USAGE_ERRORS)
def test_wrong_usage_is_reported_before_anything_starts(row):
    command, *expected = row
    message = message_of(command, USAGE)
    assert [each for each in expected if each not in message] == [], message


# --- servers that cannot be used

each_command = pytest.mark.parametrize(
    "command",
    [
        *("health", "init ann 1", "balance ann", "deposit ann 1", "withdraw ann 1 --strategy lock"),
        *("history ann", "outcome ann k-1", "refund ann k-1 --idempotency-key undo", "stock level tee"),
        *("locks", "locks --json", "locks --watch 1", "unlock a --force"),
        *("compare", "explain lua", "bank", "flash-sale"),
    ],
)


@pytest.fixture(scope="module")
def port_with_password():
    with TemporaryServer(port=0, config={"requirepass": "other"}) as server:
        yield server.port


@pytest.fixture(scope="module")
def http_port():
    """The port of a server that answers each request as an HTTP server would."""

    def reply():
        with contextlib.suppress(OSError):  # raised when the listener is shut down
            while True:
                connection, _ = listener.accept()
                with connection, contextlib.suppress(OSError):
                    connection.recv(10_000)
                    connection.sendall(b"HTTP/1.1 400 Bad Request\r\n\r\n")

    with socket.create_server(("127.0.0.1", 0)) as listener:
        threading.Thread(target=reply, daemon=True).start()
        yield listener.getsockname()[1]
        with contextlib.suppress(OSError):  # macOS refuses this
            listener.shutdown(socket.SHUT_RDWR)


@pytest.fixture
def silent():
    """A socket that accepts connections and never replies, and its URL."""
    with socket.create_server(("127.0.0.1", 0)) as listener:
        yield listener, f"redis://127.0.0.1:{listener.getsockname()[1]}"


@each_command
def test_unreachable_server_is_named_with_advice(command):
    message = message_of(f"{command} --url {NOWHERE}", FAULT)
    for part in ("cannot connect to 127.0.0.1:1", "--url", "redislock serve"):
        assert part in message
    reads_environment = command not in ("compare", "explain lua", "bank", "flash-sale")
    assert ("REDISLOCK_URL" in message) == reads_environment


@each_command
def test_wrong_or_missing_password_is_reported(command, port_with_password):
    for login in (":s3same@", ""):
        assert "password" in message_of(
            f"{command} --url redis://{login}127.0.0.1:{port_with_password}", FAULT
        )


@each_command
def test_server_that_is_not_redis_is_reported(command, http_port):
    message = message_of(f"{command} --url redis://127.0.0.1:{http_port}", FAULT)
    assert "Redis protocol" in message
    assert "--url" in message


NO_DATABASE = "postgresql://ann:s3same@127.0.0.1:1/shop"


@each_row(
    [
        (f"compare --strategies atomic --url {NO_DATABASE}", "127.0.0.1:1/shop"),
        (f"flash-sale --strategy atomic --url {NO_DATABASE}", "127.0.0.1:1/shop"),
    ]
)
def test_unreachable_database_is_named(row):
    assert row[1] in message_of(row[0], FAULT)


@pytest.mark.ci
@each_row(
    [
        ("sqlite:///x.db", "connect"),
        (NO_DATABASE, "127.0.0.1:1/shop is not available"),
        ("sqlite:////nowhere/x.db", "nowhere/x.db is not available"),
    ]
)
def test_relay_gives_up_without_a_server(row):
    database, expected = row
    result = invoke("relay", "--database", database, "--once", "--timeout", "1", "--url", NOWHERE, code=FAULT)
    assert re.fullmatch(f"redislock: .*{expected}.*\n", result.stderr)
    assert "s3same" not in result.output


def test_server_that_never_replies_ends_the_command_at_the_timeout(silent):
    assert "0.1 s" in message_of(f"withdraw ann 1 --url {silent[1]} --timeout 0.1", FAULT)


def test_program_prints_an_error_as_one_line():
    result = run(redislock_command("balance", "ann", "--url", NOWHERE), FAULT)
    assert result.stdout == ""
    assert re.fullmatch(r"redislock: cannot connect to 127\.0\.0\.1:1.*\n", result.stderr)


# --- Ctrl-C. The files of compare, explain and serve test what these commands clean up.

LONG_PLAN = """
[[user]]
name = "1"
start = 0
deposits = [{ count = 600000, amount = 1 }]
"""


def test_ctrl_c_ends_a_command_that_waits_for_a_reply(silent):
    listener, url = silent
    program = start(redislock_command("balance", "ann", "--url", url, "--timeout", "600"))
    with listener.accept()[0] as connection:
        connection.recv(1)
        program.send_signal(signal.SIGINT)
        assert finish(program, INTERRUPTED).stderr == ""


@pytest.mark.ci
@pytest.mark.parametrize(
    ("command", "ready", "code", "rest"),  # patterns: the line before Ctrl-C, and all output after it
    [
        ("locks nothing --watch 0.05", "nobody", INTERRUPTED, ".*"),
        ("locks nothing --watch 0.05 --json", "nothing", INTERRUPTED, ".*"),
        ("relay --database sqlite:///x.db", "^1 moved", OK, "total: 1 moved\n"),
        ("flash-sale --process A --join URL", "for 2 more", INTERRUPTED, ""),
        (
            "bank --strategy lock --plan plan.toml --url URL",
            r"^[\d,]+ of 600,000 operations, [\d,]+ per second$",
            INTERRUPTED,
            r".*FAIL: ended early after [\d,]+ of 600,000 operations.*",
        ),
        (
            "flash-sale --strategy lua --orders 5000000 --stock 5000000 --processes 2 --url URL",
            r"^[1-9].* per second",
            INTERRUPTED,
            r".*\ntotal +[1-9][\d,]* +0\s.*FAIL: ended early after .*",
        ),
    ],
)
def test_ctrl_c_ends_a_running_command(server, user, tmp_path, command, ready, code, rest):
    (tmp_path / "plan.toml").write_text(LONG_PLAN, encoding="utf-8")
    with redislock.Client(server.url, prefix=user, change_stream=True) as client:
        client.init("for-the-relay", 1)
    arguments = command.replace("URL", server.url).split()
    program = start(redislock_command(*arguments), REDISLOCK_URL=server.url, REDISLOCK_PREFIX=user)
    assert any(re.search(ready, line) for line in program.stdout)
    program.send_signal(signal.SIGINT)
    result = finish(program, code)
    assert re.fullmatch(rest, result.stdout, re.DOTALL), result.stdout
    assert not result.stderr


@pytest.mark.parametrize("command", ["balance ann", "health", "locks", "relay --database sqlite:///x.db"])
def test_redis_url_alone_is_a_usage_error(command):
    message = error_message(invoke(*command.split(), REDIS_URL=NOWHERE), USAGE)
    assert "REDISLOCK_URL" in message
    assert "s3same" not in message
