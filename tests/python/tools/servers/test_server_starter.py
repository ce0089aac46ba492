"""`TemporaryServer`, which a program starts for itself: start and cleanup."""

import contextlib
import os
import re
import signal
import socket
import stat
import sys
import threading
import time
import urllib.parse
from pathlib import Path
from textwrap import dedent

import psutil
import pytest
from shared.processes.programs import python, run
from shared.timing.waiting import wait_until

from redislock._tools.servers import process
from redislock._tools.servers import redis as redis_server
from redislock._tools.servers.redis import PortInUseError, ServerError, TemporaryServer

pytestmark = pytest.mark.usefixtures("server")  # skips the tests without an installed server


def send_command(server, *arguments):
    """Send a command without a client library, and return the beginning of the reply."""
    if server.port is None:
        connection = socket.socket(socket.AF_UNIX)
        connection.connect(urllib.parse.unquote(server.url.removeprefix("unix://")))
    else:
        connection = socket.create_connection(("127.0.0.1", server.port))
    with connection:
        connection.sendall(
            "".join(
                [f"*{len(arguments)}\r\n", *(f"${len(argument)}\r\n{argument}\r\n" for argument in arguments)]
            ).encode()
        )
        return connection.recv(4096).decode()


def is_alive(pid):
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    with contextlib.suppress(OSError):  # there is no /proc on macOS; on Linux, zombies count as dead
        return ") Z " not in Path(f"/proc/{pid}/stat").read_text(encoding="ascii")
    return True


def run_with_server(source, code=0, **options):
    """Run a program that has started a temporary server `s`, and return the words of its output."""
    start = "import os\nfrom redislock._tools.servers.redis import TemporaryServer\n"
    start += "s = TemporaryServer().start()\n"
    return run(python(start + dedent(source)), code, **options).stdout.split()


def is_cleaned_up(pid, url):
    folder = Path(url.removeprefix("unix://")).parent
    return not is_alive(pid) and not folder.exists()


# --- start -----------------------------------------------------------------------------------


def test_unix_socket_is_accessible_only_to_its_user():
    with TemporaryServer() as server:
        assert server.url.startswith("unix:///")
        assert server.port is None
        assert send_command(server, "PING") == "+PONG\r\n"
        folder = Path(server.url.removeprefix("unix://")).parent
        assert stat.S_IMODE(folder.stat().st_mode) == 0o700
        assert "eady to accept connections" in server.log


def test_name_and_pid():
    with TemporaryServer() as server:
        assert re.fullmatch(r"(redis|valkey)-server \d+\.\d+\.\d+\S* \(.+\)", server.name)
        reply = send_command(server, "INFO", "server")
        assert server.name.split()[1] in reply or "valkey" in reply
        assert f"process_id:{server.pid}\r\n" in reply


def test_free_port_on_loopback():
    with TemporaryServer(port=0) as first, TemporaryServer(port=0) as second:
        assert first.port != second.port
        assert first.url == f"redis://127.0.0.1:{first.port}"
        assert (
            send_command(first, "SET", "who", "one")
            == send_command(second, "SET", "who", "other")
            == "+OK\r\n"
        )
        assert send_command(first, "GET", "who") == "$3\r\none\r\n"


@pytest.mark.skipif(sys.platform != "linux", reason="other kernels have not been tried")
def test_free_port_is_not_chosen_again_before_its_server_starts():
    ports = [redis_server.check_port(0) for _ in range(300)]  # without a reservation, some would be equal
    assert len(set(ports)) == len(ports)


def test_busy_port_is_refused():
    with TemporaryServer(port=0) as first:
        second = TemporaryServer(port=first.port)
        with pytest.raises(PortInUseError, match=rf"^port {first.port} on 127\.0\.0\.1 is in use"):
            second.start()
        assert send_command(first, "PING") == "+PONG\r\n"


def test_nothing_is_persisted_by_default():
    with TemporaryServer() as server:
        assert "appendonly\r\n$2\r\nno" in send_command(server, "CONFIG", "GET", "appendonly")
        assert "save\r\n$0\r\n\r\n" in send_command(server, "CONFIG", "GET", "save")


def test_config_reaches_the_server():
    config = {
        "maxmemory": 50_000_000,
        "save": "",
        "user": ["ann on nopass ~* +@all", "bob on nopass ~* +@all"],
    }
    with TemporaryServer(config=config) as server:
        assert "$8\r\n50000000\r\n" in send_command(server, "CONFIG", "GET", "maxmemory")
        reply = send_command(server, "ACL", "USERS")
        assert "ann" in reply
        assert "bob" in reply


def test_server_with_a_password_starts_and_hides_it_from_the_process_list():
    with TemporaryServer(config={"requirepass": "s3same"}) as server:
        assert send_command(server, "PING").startswith("-NOAUTH")
        assert "s3same" not in " ".join(psutil.Process(server.pid).cmdline())


def test_restart_after_a_crash_keeps_address_and_data():
    config = {"appendonly": "yes", "appendfsync": "always"}
    with TemporaryServer(port=0, config=config) as server:
        address, pid = server.url, server.pid
        send_command(server, "SET", "kept", "yes")
        server.kill()
        assert not server.running
        assert not is_alive(pid)
        server.start()
        assert (server.url, server.running) == (address, True)
        assert server.pid != pid
        assert send_command(server, "GET", "kept") == "$3\r\nyes\r\n"


def test_data_survives_a_restart_that_fails():
    config = {"appendonly": "yes", "appendfsync": "always"}
    with TemporaryServer(port=0, config=config) as server:
        send_command(server, "SET", "kept", "yes")
        server.kill()
        with socket.create_server(("127.0.0.1", server.port)), pytest.raises(PortInUseError):
            server.start()
        server.start()
        assert send_command(server, "GET", "kept") == "$3\r\nyes\r\n"
        pid, url = server.pid, f"unix://{server.socket}"
    assert is_cleaned_up(pid, url)


def test_second_start_changes_nothing():
    with TemporaryServer() as server:
        pid = server.pid
        assert server.start() is server
        assert server.pid == pid


def test_server_survives_the_thread_that_started_it():
    server = TemporaryServer()
    thread = threading.Thread(target=server.start)
    thread.start()
    thread.join()
    try:
        time.sleep(0.05)  # the parent death signal is sent when the thread ends
        assert send_command(server, "PING") == "+PONG\r\n"
    finally:
        server.stop()


@pytest.mark.skipif(sys.platform != "linux", reason="needs /proc")
def test_sanitizer_variables_are_not_inherited(monkeypatch):
    monkeypatch.setenv("ASAN_OPTIONS", "detect_leaks=1")
    monkeypatch.setenv("TSAN_OPTIONS", "exitcode=66")
    monkeypatch.setenv("LD_PRELOAD", "")
    with TemporaryServer() as server:
        names = Path(f"/proc/{server.pid}/environ").read_text(encoding="utf-8", errors="replace")
        assert not re.search(r"(?m)(^|\0)(LD_PRELOAD|ASAN_OPTIONS|TSAN_OPTIONS)=", names)


def test_temporary_folder_too_long_for_a_socket_path(tmp_path, monkeypatch):
    deep_folder = tmp_path / ("deep" * 30)
    deep_folder.mkdir()
    monkeypatch.setattr("tempfile.tempdir", str(deep_folder))
    with TemporaryServer() as server:
        assert send_command(server, "PING") == "+PONG\r\n"


def test_temporary_folder_with_special_characters(tmp_path, monkeypatch):
    quoted_folder = Path("/tmp") / f'a "b" %41 {os.getpid()}'
    quoted_folder.mkdir()
    monkeypatch.setattr("tempfile.tempdir", str(quoted_folder))
    try:
        with TemporaryServer() as server:
            assert send_command(server, "PING") == "+PONG\r\n"
            assert re.fullmatch(r"[!-~]+", server.url)
    finally:
        quoted_folder.rmdir()  # fails if it is not empty


# --- cleanup ---------------------------------------------------------------------------------


def test_cleanup_after_the_block():
    with TemporaryServer() as server:
        pid, url = server.pid, server.url
    assert is_cleaned_up(pid, url)
    assert server.log == ""
    with pytest.raises(ServerError, match="not running"):
        _ = server.pid
    server.stop()  # a second call has no effect


def test_cleanup_after_an_exception():
    server_data = []

    def fail():
        with TemporaryServer() as server:
            server_data.extend([server.pid, server.url])
            raise ZeroDivisionError

    with pytest.raises(ZeroDivisionError):
        fail()
    assert is_cleaned_up(*server_data)


def test_unresponsive_server_is_killed():
    with TemporaryServer() as server:
        pid, url = server.pid, server.url
        os.kill(pid, signal.SIGSTOP)
        process.release(server._resources, grace=0.2)
    assert is_cleaned_up(pid, url)


def test_cleanup_by_garbage_collection():
    server = TemporaryServer().start()
    pid, url = server.pid, server.url
    del server
    assert is_cleaned_up(pid, url)


@pytest.mark.parametrize("end", ["", "raise SystemExit(3)", "1 / 0", "raise KeyboardInterrupt"])
def test_cleanup_at_interpreter_exit(end):
    pid, url = run_with_server(f"print(s.pid, s.url)\n{end}", code=None)
    assert is_cleaned_up(int(pid), url)


@pytest.mark.skipif(sys.platform != "linux", reason="needs prctl's parent death signal")
@pytest.mark.parametrize("too_long", [False, True])
def test_cleanup_after_the_owner_was_killed(tmp_path, monkeypatch, too_long):
    variables = {}
    if too_long:  # for the path of a socket, so /tmp is used
        variables["TMPDIR"] = tmp_path / ("deep" * 30)
        variables["TMPDIR"].mkdir()
        monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    pid, url = run_with_server("print(s.pid, s.url); os.kill(os.getpid(), 9)", -9, **variables)
    wait_until(lambda: not is_alive(int(pid)))
    with TemporaryServer():
        wait_until(lambda: is_cleaned_up(int(pid), url))  # the server of another test may be deleting it


def test_cleanup_keeps_folders_of_running_servers_and_of_others(tmp_path, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    other_folder = tmp_path / "redislock-of-somebody"
    other_folder.mkdir()
    elsewhere = tmp_path / "elsewhere"
    elsewhere.mkdir()
    (elsewhere / "owner").touch()
    (tmp_path / "redislock-link").symlink_to(elsewhere)
    with TemporaryServer() as first, TemporaryServer() as second:
        assert send_command(first, "PING") == send_command(second, "PING") == "+PONG\r\n"
    assert other_folder.exists()
    assert (elsewhere / "owner").exists()


def test_forked_child_does_not_stop_its_parents_server():
    program = """
        import sys, redislock
        if not (child := os.fork()):
            s.stop()
            sys.exit()
        os.waitpid(child, 0)
        print(redislock.Client(s.url).health().reachable)
    """
    assert run_with_server(program) == ["True"]


def test_ctrl_c_in_the_terminal_does_not_reach_the_server():
    """A program that catches KeyboardInterrupt can still use it."""
    program = """
        import signal, time
        try:
            os.killpg(0, signal.SIGINT)
            time.sleep(60)
        except KeyboardInterrupt:
            time.sleep(0.3)
            print(s.running)
    """
    assert run_with_server(program, start_new_session=True) == ["True"]


# --- failed starts ---------------------------------------------------------------------------


def test_error_contains_the_servers_message():
    server = TemporaryServer(config={"nonsense": "1"})
    with pytest.raises(ServerError, match=r"did not start: .*'nonsense 1'") as caught:
        server.start()
    assert "\n" not in str(caught.value)
    assert server.log == ""


def test_setting_with_a_line_break_is_refused():
    with pytest.raises(ValueError, match=r"'maxmemory'.*line breaks"):
        TemporaryServer(config={"maxmemory": "1\nrequirepass x"}).start()


def test_program_that_never_answers(tmp_path):
    silent_program = tmp_path / "redis-server"
    silent_program.write_text("#!/bin/sh\nexec sleep 600\n")
    silent_program.chmod(0o755)
    program = redis_server.ServerProgram(str(silent_program))
    with pytest.raises(ServerError, match=r"did not answer within 0\.3 s"):
        TemporaryServer(program=program, deadline=0.3).start()


def test_program_does_not_exist(tmp_path):
    program = redis_server.ServerProgram(str(tmp_path / "redis-server"))
    server = TemporaryServer(program=program)
    with pytest.raises(ServerError, match="not executable"):
        server.start()
    assert server.name == f"redis-server ({tmp_path}/redis-server)"
