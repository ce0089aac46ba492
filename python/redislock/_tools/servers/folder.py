"""A temporary folder that only the current user can enter.

If the process that created the folder is killed before it removes the folder, the next process that creates
such a folder removes it. The owner holds a file lock, which the kernel releases when the process ends.
Process ids would not be reliable: they are reused, and containers may share /tmp.
"""

import contextlib
import fcntl
import os
import shutil
import stat
import tempfile
from pathlib import Path
from typing import Final

_PREFIX: Final = "redislock-"
_LOCK: Final = "owner"
_FALLBACK: Final = "/tmp"  # noqa: S108 - only for mkdtemp, if the user's temporary folder is unsuitable


class PrivateFolder:
    """A new folder with mode 0700. If possible, its path has at most `max_path` bytes.

    With `for_other_user`, all users can enter its parent folders.
    """

    def __init__(self, *, max_path: int, for_other_user: bool = False) -> None:
        for parent in {tempfile.gettempdir(), _FALLBACK}:
            _remove_abandoned(Path(parent))
        self.path = Path(tempfile.mkdtemp(prefix=_PREFIX, dir=_public_parent() if for_other_user else None))
        if len(os.fsencode(self.path)) > max_path:
            self.path.rmdir()
            self.path = Path(tempfile.mkdtemp(prefix=_PREFIX, dir=_FALLBACK))
        fresh = self.path / "fresh"
        self.lock = os.open(fresh, os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o600)
        """The file descriptor of the lock, which is held until all processes that inherited it end."""
        fcntl.flock(self.lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        fresh.rename(self.path / _LOCK)  # visible to others only once it is locked

    def remove(self) -> None:
        """Remove the folder and its contents."""
        shutil.rmtree(self.path, ignore_errors=True)
        os.close(self.lock)


def _public_parent() -> Path:
    """Return the user's temporary folder if all users can enter it, and /tmp otherwise."""
    parent = Path(tempfile.gettempdir()).resolve()  # a symbolic link can lead into a private folder
    is_public = all(folder.stat().st_mode & stat.S_IXOTH for folder in (parent, *parent.parents))
    return parent if is_public else Path(_FALLBACK)


def _remove_abandoned(parent: Path) -> None:
    """Remove the folders of this user whose owners have ended."""
    with contextlib.suppress(OSError):
        for folder in parent.glob(f"{_PREFIX}*"):
            with contextlib.suppress(OSError):
                _remove_if_abandoned(folder)


def _remove_if_abandoned(folder: Path) -> None:
    status = folder.lstat()
    if not stat.S_ISDIR(status.st_mode) or status.st_uid != os.geteuid():
        return
    lock = os.open(folder / _LOCK, os.O_RDWR | os.O_NOFOLLOW)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        shutil.rmtree(folder, ignore_errors=True)
    finally:
        os.close(lock)
