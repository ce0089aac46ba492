"""Wait for conditions, run calls in the background, and limit the duration of a block."""

import concurrent.futures
import contextlib
import threading
import time
from collections.abc import Callable, Iterator


def wait_until[T](condition: Callable[[], T], seconds: float = 30.0) -> T:
    """Return the first true result of `condition`; fail after `seconds`."""
    deadline = time.monotonic() + seconds
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition did not become true"
        time.sleep(0.002)
    return result


def in_background[T](call: Callable[[], T]) -> concurrent.futures.Future[T]:
    """Run a call in a new thread and return a future."""
    future: concurrent.futures.Future[T] = concurrent.futures.Future()

    def run() -> None:
        try:
            future.set_result(call())
        except BaseException as error:  # noqa: BLE001 - raised by the future's result()
            future.set_exception(error)

    threading.Thread(target=run, daemon=True).start()
    return future


@contextlib.contextmanager
def at_most(seconds: float) -> Iterator[None]:
    """Fail if the block takes longer."""
    begin = time.monotonic()
    yield
    took = time.monotonic() - begin
    assert took <= seconds, f"took {took:.3f} s instead of at most {seconds} s"
