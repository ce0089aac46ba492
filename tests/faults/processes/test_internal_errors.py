"""A C++ exception in the event loop, as from a bug. A preloaded library plants it in a system call."""

import shutil
import sys

import pytest
from shared.processes import programs

pytestmark = [
    pytest.mark.gate,
    pytest.mark.ci,
    pytest.mark.skipif(sys.platform != "linux", reason="LD_PRELOAD needs Linux"),
    pytest.mark.skipif(not shutil.which("c++"), reason="no C++ compiler to build the library that throws"),
]

# The core calls `connect` from a timer, `send` in a flush, and `recv` in a callback.
SOURCE = """
#include <dlfcn.h>
#include <sys/socket.h>
#include <atomic>
#include <cstring>
#include <stdexcept>
#include <string>

static std::atomic<const char*> planted = nullptr;

extern "C" void plant(const char* function) { planted = strdup(function); }
extern "C" int is_planted() { return planted != nullptr; }

template <class Function>
static Function* real(const char* name) {
    const char* found = planted;
    if (found && std::string(found) == name && planted.exchange(nullptr)) throw std::logic_error("planted");
    return reinterpret_cast<Function*>(dlsym(RTLD_NEXT, name));
}

extern "C" int connect(int fd, const sockaddr* address, socklen_t size) {
    return real<decltype(connect)>("connect")(fd, address, size);
}
extern "C" ssize_t send(int fd, const void* bytes, size_t size, int flags) {
    return real<decltype(send)>("send")(fd, bytes, size, flags);
}
extern "C" ssize_t recv(int fd, void* bytes, size_t size, int flags) {
    return real<decltype(recv)>("recv")(fd, bytes, size, flags);
}
"""

SETUP = """
import ctypes, sys
import pytest
import redislock
from shared.clients.adapters import ADAPTERS
from shared.timing.waiting import in_background, wait_until

shim = ctypes.CDLL(None)
url, name = sys.argv[1:3]
"""

CALLS = """
client = ADAPTERS[sys.argv[3]](url)
shim.plant(b"connect")
with pytest.raises(redislock.ConnectionError, match="planted.*nothing was applied"):
    client.init(name, 100)
assert client.balance(name) is None
for function in (b"send", b"recv"):
    client.init(name, 100)
    client.withdraw(name, 1)
    shim.plant(function)
    with pytest.raises(redislock.Error, match="planted") as raised:
        client.withdraw(name, 10)
    # After an idle time, the client reads before it sends.
    possible = {99, 89} if isinstance(raised.value, redislock.OutcomeUnknownError) else {99}
    assert client.balance(name) in possible
    assert client.withdraw(name, 1, strategy="watch")
client.close()
"""

# The client sends the first of many requests while their tasks still start.
MANY_CALLS = """
import asyncio, redislock.asyncio

async def main():
    async with redislock.asyncio.Client(url) as client:
        await client.init(name, 100)
        shim.plant(b"send")
        results = await asyncio.gather(*(client.withdraw(name, 1) for _ in range(50)), return_exceptions=True)
        assert all(isinstance(result, redislock.Error) and "planted" in str(result) for result in results)
        assert await client.withdraw(name, 1)

asyncio.run(main())
"""

BACKGROUND = """
with redislock.Client(url) as client:
    held = [client.lock(f"{name}:{number}", lease=3).acquire() for number in range(2)]
    for function in (b"connect", b"send", b"recv"):
        shim.plant(function)
        wait_until(lambda: not shim.is_planted())  # only the renewals use a connection
        wait_until(lambda: all(lock.remaining > 2.5 for lock in held), 10)
    assert not any(lock.lost for lock in held)
    waiting = in_background(lambda: client.lock(f"{name}:0").acquire().release())
    wait_until(lambda: client.locks(f"{name}:0")[0].waiting)
    for lock in held:
        lock.release()
    waiting.result(30)
"""


@pytest.fixture(scope="module")
def shim(tmp_path_factory):
    folder = tmp_path_factory.mktemp("throwing")
    (folder / "throwing.cpp").write_text(SOURCE, encoding="ascii")
    programs.run_tool("c++", "-shared", "-fPIC", "-o", "throwing.so", "throwing.cpp", "-ldl", cwd=folder)
    return folder / "throwing.so"


@pytest.mark.parametrize("api", ["threads", "asyncio"])
def test_call_fails_and_later_ones_work(server, name, shim, api):
    programs.run_python(SETUP + CALLS, server.url, name, api, LD_PRELOAD=shim)


def test_all_concurrent_calls_fail_and_later_ones_work(server, name, shim):
    programs.run_python(SETUP + MANY_CALLS, server.url, name, LD_PRELOAD=shim)


def test_background_thread_keeps_renewing_locks(server, name, shim):
    programs.run_python(SETUP + BACKGROUND, server.url, name, LD_PRELOAD=shim)
