"""A lock for modules that are imported at their first use, because their import is slow.

Python locks a module while it imports it. If another thread forked meanwhile, the child would wait for that
module for ever. So a fork waits for this lock.
"""

from __future__ import annotations

import _thread
import os
from typing import Final

import_lock: Final = _thread.RLock()  # gevent replaces the class in `threading`

os.register_at_fork(
    before=import_lock.acquire, after_in_parent=import_lock.release, after_in_child=import_lock.release
)
