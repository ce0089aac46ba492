"""Clients in another process, for tests that need other environment variables, such as LD_PRELOAD."""

import functools
import pickle
import sys
from collections.abc import Iterator

from shared.processes import programs

import redislock


class Application:
    """A process with blocking clients. It makes one call at a time, and ends with the test."""

    def __init__(self, **variables):
        source = "from shared.processes.application import serve; serve()"
        self._program = programs.start_python(source, text=False, stderr=None, **variables)

    def connect(self, url, **options):
        """Make a client in this process."""
        return RemoteClient(self, self.call(None, "connect", url, **options))

    def call(self, client, method, *arguments, **options):
        """Call a method of the client with this number. Return its result, or raise its error."""
        pickle.dump((client, method, arguments, options), self._program.stdin)
        self._program.stdin.flush()
        result = pickle.load(self._program.stdout)
        if isinstance(result, redislock.Error):
            raise result
        return result


class RemoteClient:
    """Has the methods of `redislock.Client`. It returns lists instead of iterators."""

    def __init__(self, application, number):
        self._application = application
        self._number = number

    def __getattr__(self, method):
        return functools.partial(self._application.call, self._number, method)


def serve():
    """Make the calls that arrive on the standard input."""
    clients = []

    def call(client, method, arguments, options):
        if client is None:
            clients.append(redislock.Client(*arguments, **options))
            return len(clients) - 1
        try:
            result = getattr(clients[client], method)(*arguments, **options)
            return list(result) if isinstance(result, Iterator) else result
        except redislock.Error as error:
            return error

    while sys.stdin.buffer.peek():
        pickle.dump(call(*pickle.load(sys.stdin.buffer)), sys.stdout.buffer)
        sys.stdout.buffer.flush()
