"""Finds PostgreSQL, and runs it as a private child process with its data in a temporary folder.

PostgreSQL refuses to run as root. If this process runs as root, the server runs as an existing system user.
"""

import contextlib
import dataclasses
import os
import pwd
import re
import shutil
import signal
import subprocess
import urllib.parse
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import IO, Final

from redislock._tools.servers.process import (
    BaseServer,
    ServerError,
    ServerNotFoundError,
    launcher,
    read_version,
    server_environment,
)

# Folders that contain one folder for each version: of Debian, and of Homebrew on macOS and Linux.
_VERSIONS: Final = (
    "usr/lib/postgresql/*/bin",
    "opt/homebrew/opt/postgresql@*/bin",
    "usr/local/opt/postgresql@*/bin",
    "home/linuxbrew/.linuxbrew/opt/postgresql@*/bin",
)
_SYSTEM_USERS: Final = ("postgres", "nobody")  # used if this process runs as root
# The defaults that libpq does not report, of the parameters that must not be empty.
_LIBPQ_DEFAULTS: Final = {
    "connect_timeout": "0",
    "sslcertmode": "allow",
    "min_protocol_version": "3.0",
    "max_protocol_version": "3.0",
}


@dataclasses.dataclass(frozen=True)
class PostgresProgram:
    """The programs of PostgreSQL on this machine."""

    folder: Path
    """The folder of `postgres` and `initdb`."""

    def path(self, name: str) -> str:
        """Return the path of a program."""
        return str(self.folder / name)

    def describe(self) -> str:
        """Return name, version and path, as in ``PostgreSQL 16.14 (/usr/lib/postgresql/16/bin/postgres)``."""
        found = re.search(r" \d+(\.\d+)*", read_version(self.path("postgres")))
        return f"PostgreSQL{found[0] if found else ''} ({self.path('postgres')})"


def find_postgres() -> PostgresProgram:
    """Return PostgreSQL from PATH, or the newest version of Debian or Homebrew.

    Raises ServerNotFoundError if there is none.
    """
    installed = (folder for pattern in _VERSIONS for folder in Path("/").glob(pattern))
    folders = sorted(installed, key=_version, reverse=True)
    if found := shutil.which("postgres"):
        folders.insert(0, Path(found).resolve().parent)  # it may be a symlink; initdb is in the real folder
    for folder in folders:
        if all(os.access(folder / program, os.X_OK) for program in ("postgres", "initdb")):
            return PostgresProgram(folder)
    raise ServerNotFoundError("postgresql")


def _version(folder: Path) -> float:
    """Return the version in a path like ``/usr/lib/postgresql/16/bin``, or 0 if it contains none."""
    found = re.search(r"\d+(\.\d+)?", folder.parent.name)
    return float(found[0]) if found else 0.0


class TemporaryPostgres(BaseServer):
    """A PostgreSQL server that belongs to this process, on a unix socket that only this user can reach.

    `start()` after `kill()` or `stop(keep=True)` starts it again with the same data. The constructor and
    `start()` raise ServerError. Threads must not start or stop it at the same time.

    Args:
        durable: wait for the disk at each commit, as PostgreSQL does by default.
        config: additional settings.
        program: default: `find_postgres()`.
        deadline: maximum duration of the start in seconds.
        outlives: only `stop()` stops it, not the end of the `with` block or of this process.
    """

    _kind = "PostgreSQL"
    _stop_signals = (signal.SIGINT, signal.SIGQUIT, signal.SIGKILL)  # fast shutdown, immediate shutdown, kill
    _crash_signal = signal.SIGQUIT
    # macOS allows 104 bytes for the socket's path: the path of the folder and "/data/.s.PGSQL.5432".
    _max_path = 80

    def __init__(
        self,
        *,
        durable: bool = False,
        config: Mapping[str, str | int] | None = None,
        program: PostgresProgram | None = None,
        deadline: float = 30.0,
        outlives: bool = False,
    ) -> None:
        self.program = program if program is not None else find_postgres()
        self.name = self.program.describe()
        self.durable = durable
        self._config = {"port": 5432, **(config or {})}  # the port is part of the socket's name
        super().__init__(deadline=deadline, outlives=outlives)

    @property
    def url(self) -> str:
        """The URL, ``postgresql://postgres@/postgres?host=/tmp/...&port=5432``. No password is needed.

        Do not set ``PGHOSTADDR``: your clients would connect to that address instead.
        """
        host = urllib.parse.quote(str(self.data), safe="/")
        return f"postgresql://postgres@/postgres?host={host}&port={self._config['port']}"

    @property
    def data(self) -> Path:
        """The folder of data, socket and configuration."""
        return self._folder / "data"

    def _start_process(self) -> None:
        if self._resources.folder is None:
            self._create_data()
        self._launch()

    def _create_data(self) -> None:
        user, group = _system_user()
        folder = self._make_folder(for_other_user=bool(user))
        self.data.mkdir(mode=0o700)
        if user:
            folder.chmod(0o711)  # others can pass through it, but not read it
            os.chown(self.data, user, group)
            self._check_readable()
        settings = ["-D", str(self.data), "-U", "postgres", "--auth-local=trust", "--auth-host=reject"]
        settings += ["--encoding=UTF8", "--no-locale", "--no-sync"]
        with self._log.open("ab") as log:
            exit_code = self._run("initdb", *settings, output=log)
        if exit_code != 0:
            raise self._start_error(0, "initdb")

    def _run(self, program: str, *arguments: str, output: int | IO[bytes] = subprocess.DEVNULL) -> int:
        """Run a program of PostgreSQL to its end, as the user that runs the server. Return its exit code."""
        return subprocess.run(  # noqa: S603 - found by find_postgres()
            [*launcher(*_system_user()), self.program.path(program), *arguments],
            stdin=subprocess.DEVNULL,
            stdout=output,
            stderr=subprocess.STDOUT,
            env=_environment(),
            cwd=self._folder,
            timeout=self._start_timeout,
            check=False,
        ).returncode

    def _check_readable(self) -> None:
        program = self.program.path("postgres")
        if self._run("postgres", "--version") != 0:
            user = pwd.getpwuid(_system_user()[0]).pw_name
            raise ServerError(
                f"PostgreSQL refuses to run as root, and the user {user} cannot read {program}; install "
                "PostgreSQL for all users, or do not run this as root"
            )

    def _launch(self) -> None:
        program = self.program.path("postgres")
        death_signal = 0 if self._outlives else signal.SIGQUIT  # PostgreSQL then stops immediately
        prefix = launcher(*_system_user(), death_signal=death_signal)
        command = [*prefix, program, "-D", str(self.data)]
        for name, value in self._settings():
            command += ["-c", f"{name}={value}"]
        log_offset = self._spawn(command, _environment())
        self._await_ready(lambda _: self._is_ready(), program, log_offset, pause=0.005, max_pause=0.05)

    def _is_ready(self) -> bool:
        """Read the server's state as pg_ctl does. A connection would depend on libpq's variables."""
        with contextlib.suppress(FileNotFoundError, ValueError):  # the file is not complete yet
            pid, *_, state = (self.data / "postmaster.pid").read_bytes().split()
            return int(pid) == self.pid and state == b"ready"
        return False

    def _settings(self) -> Iterator[tuple[str, str | int]]:
        yield "unix_socket_directories", str(self.data)
        yield "listen_addresses", ""
        yield "max_connections", 200
        yield "logging_collector", "off"
        if not self.durable:
            yield "fsync", "off"
            yield "synchronous_commit", "off"
            yield "full_page_writes", "off"
        yield from self._config.items()

    def _start_error(self, log_offset: int, program: str = "postgres") -> ServerError:
        last = [line.strip() for line in self._read_log(log_offset).split("\n") if line.strip()][-3:]
        return ServerError(f"{self.program.path(program)} failed: {' / '.join(last) or 'its log is empty'}")


def libpq_overrides() -> dict[str, str]:
    """Return the default of each parameter that libpq's variables or its service file have changed."""
    from psycopg import pq

    return {
        (name := parameter.keyword.decode()): _LIBPQ_DEFAULTS.get(name, (parameter.compiled or b"").decode())
        for parameter in pq.Conninfo.get_defaults()
        if (parameter.val or None) != (parameter.compiled or None)
    }


def isolated_url(server: TemporaryPostgres) -> str:
    """Return a URL that overrides libpq's variables, such as PGHOSTADDR. Only libpq understands it."""
    # The URL has the first four. `service` must not be empty, but its parameters are overridden.
    kept = ("user", "dbname", "host", "port", "service")
    overrides = (f"{name}={value}" for name, value in libpq_overrides().items() if name not in kept)
    return "&".join([server.url, *overrides])


def _environment() -> dict[str, str]:
    """Return the environment for PostgreSQL's programs, without variables like PGPORT."""
    return server_environment("PG")


def _system_user() -> tuple[int, int]:
    """Return the user id and group id for PostgreSQL; zeros mean those of this process."""
    if os.geteuid() != 0:
        return 0, 0
    for name in _SYSTEM_USERS:
        with contextlib.suppress(KeyError):
            found = pwd.getpwnam(name)
            return found.pw_uid, found.pw_gid
    raise ServerError("PostgreSQL refuses to run as root, and there is no user called postgres or nobody")
