"""The base of the temporary servers. Each runs as a child process with its own temporary folder.

The server is stopped by `stop()`, at the end of the `with` block, when its object is garbage-collected, or
when the interpreter exits.
"""

import contextlib
import dataclasses
import math
import os
import signal
import subprocess
import sys
import threading
import time
import weakref
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import ClassVar, Final, Self

from redislock._base.clock import monotonic
from redislock._base.process_end import at_end_of_child
from redislock._tools.servers.folder import PrivateFolder

# Prefixes of variables that would load a sanitizer into the server, or configure it.
_SANITIZERS: Final = ("LD_PRELOAD", "DYLD_INSERT_LIBRARIES", "ASAN_", "LSAN_", "TSAN_", "UBSAN_")

# This program changes the user, asks the kernel for a signal when its parent ends (PR_SET_PDEATHSIG is 1),
# and then becomes the server. The order matters, because setuid resets PR_SET_PDEATHSIG. `preexec_fn` is not
# used for this, because it can deadlock if there are other threads.
_LAUNCHER: Final = """\
import ctypes, os, sys
parent, death_signal, user, group = map(int, sys.argv[1:5])
if user:
    os.setgroups([])
    os.setgid(group)
    os.setuid(user)
if parent:
    ctypes.CDLL(None).prctl(1, death_signal, 0, 0, 0)
    if os.getppid() != parent:
        sys.exit("the program that started this server has ended")
try:
    os.execv(sys.argv[5], sys.argv[5:])
except OSError as error:
    sys.exit(error.strerror)
"""


class ServerError(RuntimeError):
    """A temporary server could not be started; the message says why."""


_INSTALLER: Final = "tools/install-servers"  # in a clone
_PACKAGES: Final = {"redis": ("redis-server", "redis"), "postgresql": ("postgresql", "postgresql@17")}
"""The packages of each server: in Debian and conda-forge, and in Homebrew."""


class ServerNotFoundError(ServerError):
    """No program of this server is installed; the message says how to install one."""

    def __init__(self, server: str) -> None:
        package, in_homebrew = _PACKAGES[server]
        commands = f"apt-get install {package}, brew install {in_homebrew}, or "
        commands += f"conda install -c conda-forge {package}"
        if os.path.exists(_INSTALLER):  # noqa: PTH110
            commands = f"{_INSTALLER} {server}"
        super().__init__(f"{server} is not installed; install it with: {commands}")


@dataclasses.dataclass
class Resources:
    """The process and the folder of a server. The finalizer must not refer to the server object itself."""

    owner: int
    """Process id of the owner."""
    stop_signals: Sequence[signal.Signals]
    """Sent one after the other until the server has ended."""
    process: subprocess.Popen[bytes] | None = None
    folder: PrivateFolder | None = None
    permissions: contextlib.ExitStack = dataclasses.field(default_factory=contextlib.ExitStack)
    """Lets tests change the server, see `allowed.py`. It ends with the folder."""


def release(resources: Resources, *, keep: bool = False, grace: float = 5.0) -> None:
    """Stop the process, waiting `grace` seconds after each signal; remove its folder unless `keep` is set."""
    if os.getpid() != resources.owner:
        return  # a forked child: the server belongs to its parent
    process, resources.process = resources.process, None
    if process is not None:
        for number in resources.stop_signals:
            process.send_signal(number)
            if _ends_within(process, math.inf if number == signal.SIGKILL else grace):
                break
    if not keep and resources.folder is not None:
        resources.permissions.close()
        folder, resources.folder = resources.folder, None
        folder.remove()


def _ends_within(process: subprocess.Popen[bytes], seconds: float) -> bool:
    """Wait for the end of a process. Under freezegun, the timeout of `Popen.wait` never expires."""
    deadline = monotonic() + seconds
    while process.poll() is None and monotonic() < deadline:
        time.sleep(0.002)
    return process.returncode is not None


def server_environment(*excluded: str) -> dict[str, str]:
    """Return the environment for a server, without variables that begin with one of `excluded`.

    The locale is always C, because the user's locale may not be installed. Redis 7.2 and newer would then
    refuse to start, and so would PostgreSQL on macOS.
    """
    kept = {key: value for key, value in os.environ.items() if not key.startswith((*_SANITIZERS, *excluded))}
    return {**kept, "LC_ALL": "C"}


def launcher(user: int = 0, group: int = 0, *, death_signal: int = 0) -> list[str]:
    """Return a command prefix that changes the user of a program, and ends the program with this process.

    The program ends with this process only on Linux, and only if the main thread starts it: the kernel sends
    the signal when the *thread* that started the program ends.

    Args:
        user: the user id. 0: that of this process.
        group: the group id that belongs to `user`.
        death_signal: the signal that ends the program. 0: it continues after the end of this process.
    """
    possible = sys.platform == "linux" and threading.get_native_id() == os.getpid()
    parent = os.getpid() if death_signal and possible else 0
    has_python = sys.executable and not getattr(sys, "frozen", False)  # PyInstaller: it is the user's program
    if not has_python or not (user or parent):
        return []
    numbers = (parent, death_signal, user, group)
    return [sys.executable, "-I", "-S", "-c", _LAUNCHER, *(f"{number:d}" for number in numbers)]


def read_version(program: str) -> str:
    """Return the output of ``program --version``, or an empty string if the program cannot be run."""
    with contextlib.suppress(OSError, subprocess.SubprocessError):
        return subprocess.run(  # noqa: S603 - the program that is about to be run anyway
            [program, "--version"],
            env=server_environment(),
            capture_output=True,
            timeout=5,
            check=False,
            text=True,
        ).stdout
    return ""


_servers: weakref.WeakSet[BaseServer] = weakref.WeakSet()  # those that end with their process


def _stop_servers() -> None:
    for server in list(_servers):
        server._finalizer()  # noqa: SLF001  # the same module


at_end_of_child(_stop_servers)


class BaseServer:
    """The base of `TemporaryServer` and `TemporaryPostgres`."""

    _kind: ClassVar[str]
    """The name of the server in error messages."""
    _stop_signals: ClassVar[Sequence[signal.Signals]]
    _crash_signal: ClassVar[signal.Signals]
    _max_path: ClassVar[int]
    """Maximum length of the folder's path in bytes."""

    def __init__(self, *, deadline: float, outlives: bool) -> None:
        self._start_timeout = deadline
        self._outlives = outlives
        self._resources = Resources(os.getpid(), self._stop_signals)
        if not outlives:
            self._finalizer = weakref.finalize(self, release, self._resources)
            _servers.add(self)

    @property
    def pid(self) -> int:
        """The process id of the server."""
        if self._resources.process is None:
            raise ServerError(f"the private {self._kind} is not running")
        return self._resources.process.pid

    @property
    def running(self) -> bool:
        """Whether the server's process is alive."""
        process = self._resources.process
        return process is not None and process.poll() is None

    @property
    def log(self) -> str:
        """The server's log so far; empty once its folder is removed."""
        with contextlib.suppress(OSError, ServerError):
            return self._log.read_text(encoding="utf-8", errors="replace")
        return ""

    def start(self) -> Self:
        """Start the server, and wait until it is ready. Do nothing if it is already running.

        If a restart fails, the folder with the data remains, so that you can try again.
        """
        if self.running:
            return self
        is_restart = self._resources.folder is not None
        try:
            self._start_process()
        except BaseException:
            self.stop(keep=is_restart)
            raise
        return self

    def stop(self, *, keep: bool = False) -> None:
        """Stop the server, by force if necessary, and remove its folder unless `keep` is set."""
        release(self._resources, keep=keep)

    def kill(self) -> None:
        """Kill the server, as in a crash. Its folder remains for the next `start()`."""
        if self.running:
            os.kill(self.pid, self._crash_signal)
        release(self._resources, keep=True)

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(self, *_: object) -> None:
        if not self._outlives:
            self.stop()

    @property
    def _folder(self) -> Path:
        if self._resources.folder is None:
            raise ServerError(f"the private {self._kind} was not started")
        return self._resources.folder.path

    @property
    def _log(self) -> Path:
        return self._folder / "log"

    def _make_folder(self, *, for_other_user: bool = False) -> Path:
        """Return the folder of the previous start, or a new one."""
        if self._resources.folder is None:
            self._resources.folder = PrivateFolder(max_path=self._max_path, for_other_user=for_other_user)
        return self._resources.folder.path

    def _start_process(self) -> None:
        raise NotImplementedError

    def _start_error(self, log_offset: int) -> ServerError:
        raise NotImplementedError

    def _read_log(self, offset: int) -> str:
        return self._log.read_bytes()[offset:].decode(errors="replace")

    def _spawn(self, command: Sequence[str], environment: Mapping[str, str]) -> int:
        """Start the process, and return the offset in the log at which its output begins."""
        assert self._resources.folder is not None  # noqa: S101 - for the type checker
        with self._log.open("ab") as log:
            offset = log.tell()
            self._resources.process = subprocess.Popen(  # noqa: S603 - the program that was found
                command,
                # The server inherits the lock on its folder. Otherwise another process would remove the
                # folder.
                pass_fds=[self._resources.folder.lock] if self._outlives else [],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
                env=environment,
                cwd=self._folder,
                # Ctrl-C in the terminal must not stop the server while this process still needs it.
                start_new_session=True,
            )
        return offset

    def _await_ready(
        self,
        is_ready: Callable[[float], bool],
        program: str,
        log_offset: int,
        *,
        pause: float,
        max_pause: float,
    ) -> None:
        """Call `is_ready` with the remaining seconds until it returns True. The pauses in between grow."""
        deadline = monotonic() + self._start_timeout
        while not is_ready(deadline - monotonic()):
            if not self.running:
                raise self._start_error(log_offset)
            if monotonic() > deadline:
                raise ServerError(f"{program} did not answer within {self._start_timeout:g} s")
            time.sleep(pause)
            pause = min(2 * pause, max_pause)
