"""Fork as C code does, for example uWSGI: without Python's hooks.

Use this only in a program of its own. A child hangs if another thread was waiting for the GIL at the fork.
"""

import ctypes
import os
import signal
import sys
import traceback


def fork_in_c():
    """Return the child's id in the parent, and 0 in the child."""
    interval = sys.getswitchinterval()
    sys.setswitchinterval(1000)  # the child would wait until a thread that has asked for the GIL takes it
    child = ctypes.PyDLL(None).fork()  # keeps the GIL
    sys.setswitchinterval(interval)
    if child == 0:
        signal.alarm(60)
        if "gevent" in sys.modules:
            sys.modules["gevent"].reinit()
        if "asyncio" in sys.modules:
            leave_event_loop(sys.modules["asyncio"])
    return child


def leave_event_loop(asyncio):
    """Forget the parent's event loop and task, as Python's hooks do, so that the child can run its own."""
    if (loop := asyncio._get_running_loop()) and (task := asyncio.current_task()):
        asyncio._leave_task(loop, task)
    asyncio._set_running_loop(None)


def run_after_fork(function, fork=fork_in_c):
    """Call a function in a child. Fail if it raises or hangs."""
    child = fork()
    if child == 0:
        try:
            signal.alarm(60)
            function()
            os._exit(0)
        finally:
            traceback.print_exc()
            os._exit(1)
    assert os.waitpid(child, 0)[1] == 0
