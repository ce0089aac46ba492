"""A lock for short steps that check what several threads share, and then change it.

It blocks the whole thread, so never wait or call the user's code while you hold it. It is reentrant, because
finalizers and signal handlers can run at any time. A fork waits for it, so that it is free in the child.
"""

from __future__ import annotations

import _thread
import os
from typing import Final

state_lock: Final = _thread.RLock()  # gevent replaces the class in `threading`

os.register_at_fork(
    before=state_lock.acquire, after_in_parent=state_lock.release, after_in_child=state_lock.release
)
