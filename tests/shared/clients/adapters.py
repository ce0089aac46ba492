"""Blocking adapters for the clients of all APIs: one test serves threads, asyncio, uvloop and gevent.

An adapter creates a client and calls its methods, one at a time or concurrently.
"""

import asyncio
import importlib.util
import queue
import threading
from itertools import chain

import pytest

import redislock
import redislock.asyncio


def call(method, *args, **kwargs):
    """Describe a call to be made later; `method` is a callable or the name of a client method."""
    return method, args, kwargs


class ClientAdapter:
    """Base class: client methods can be called on the adapter and block until they return."""

    client = None

    def __getattr__(self, name):
        if name.startswith("_") or self.client is None:
            raise AttributeError(name)
        return lambda *args, **kwargs: self.run(call(name, *args, **kwargs))

    def find_method(self, method):
        return method if callable(method) else getattr(self.client, method)

    def make(self, factory, *args, **kwargs):
        """Call a factory method of the client, such as "stock", and adapt the object that it returns."""
        return ObjectAdapter(self, getattr(self.client, factory)(*args, **kwargs))

    def withdraw_by(self, strategy, *args, **kwargs):
        """Call the method of a strategy, such as `withdraw_lua`."""
        return self.run(call(f"withdraw_{strategy}", *args, **kwargs))


class ObjectAdapter:
    """Blocking adapter for an object that a client created, such as a stock or an entity."""

    def __init__(self, client_adapter, wrapped):
        self.client_adapter = client_adapter
        self.wrapped = wrapped

    def __getattr__(self, name):
        attribute = getattr(self.wrapped, name)
        if not callable(attribute):
            return attribute
        return lambda *args, **kwargs: self.client_adapter.run(call(attribute, *args, **kwargs))


class ThreadAdapter(ClientAdapter):
    """`redislock.Client` in threads."""

    client_type = redislock.Client

    def __init__(self, url, **options):
        self.client = self.client_type(url, **options)

    def run(self, planned_call):
        method, args, kwargs = planned_call
        return self.find_method(method)(*args, **kwargs)

    def run_concurrently(self, sequences):
        """Run each sequence of calls in its own thread, and return all results and exceptions."""
        results = [[] for _ in sequences]
        start = threading.Barrier(len(sequences))

        def work(index):
            start.wait()
            for planned_call in sequences[index]:
                try:
                    results[index].append(self.run(planned_call))
                except Exception as error:  # noqa: BLE001
                    results[index].append(error)

        threads = [threading.Thread(target=work, args=[i]) for i in range(len(sequences))]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        return list(chain.from_iterable(results))

    def close(self):
        self.client.close()


class AsyncioAdapter(ClientAdapter):
    """`redislock.asyncio.Client` in its own event loop."""

    client_type = redislock.asyncio.Client
    new_loop = staticmethod(asyncio.new_event_loop)

    def __init__(self, url, **options):
        self.client = self.client_type(url, **options)
        self.loop = self.new_loop()

    async def _run(self, planned_call):
        method, args, kwargs = planned_call
        return await self.find_method(method)(*args, **kwargs)

    async def _run_sequence(self, sequence):
        results = []
        for planned_call in sequence:
            try:
                results.append(await self._run(planned_call))
            except Exception as error:  # noqa: BLE001
                results.append(error)
        return results

    async def _run_concurrently(self, sequences):
        return list(chain.from_iterable(await asyncio.gather(*map(self._run_sequence, sequences))))

    def run(self, planned_call):
        return self.loop.run_until_complete(self._run(planned_call))

    def run_concurrently(self, sequences):
        return self.loop.run_until_complete(self._run_concurrently(sequences))

    def close(self):
        self.loop.run_until_complete(self.client.aclose())
        self.loop.close()


class UvloopAdapter(AsyncioAdapter):
    """`redislock.asyncio.Client` in uvloop."""

    @staticmethod
    def new_loop():
        import uvloop

        return uvloop.new_event_loop()


class GeventAdapter(ClientAdapter):
    """`redislock.Client` in greenlets. Their hub has its own thread, so nothing is monkey-patched."""

    client_type = redislock.Client

    def __init__(self, url, **options):
        pytest.importorskip("gevent")
        self.client = self.client_type(url, **options)
        self.jobs = queue.SimpleQueue()
        self.results = queue.SimpleQueue()
        self.thread = threading.Thread(target=self._run_hub)
        self.thread.start()

    def _run_hub(self):
        import gevent

        gevent.get_hub()
        while (job := self.jobs.get()) is not None:
            self.results.put(job())
        self.client.close()
        gevent.get_hub().destroy(destroy_loop=True)

    def run_in_hub(self, job):
        """Call `job` in the hub's thread and return its result."""
        self.jobs.put(job)
        return self.results.get()

    def _run_sequence(self, sequence):
        results = []
        for method, args, kwargs in sequence:
            try:
                results.append(self.find_method(method)(*args, **kwargs))
            except Exception as error:  # noqa: BLE001
                results.append(error)
        return results

    def run(self, planned_call):
        [result] = self.run_in_hub(lambda: self._run_sequence([planned_call]))
        if isinstance(result, Exception):
            raise result
        return result

    def run_concurrently(self, sequences):
        import gevent

        def spawn():
            greenlets = [gevent.spawn(self._run_sequence, each) for each in sequences]
            gevent.joinall(greenlets)
            return list(chain.from_iterable(each.get() for each in greenlets))

        return self.run_in_hub(spawn)

    def close(self):
        self.jobs.put(None)
        self.thread.join()


ADAPTERS = {
    "threads": ThreadAdapter,
    "asyncio": AsyncioAdapter,
    "uvloop": UvloopAdapter,
    "gevent": GeventAdapter,
}


def combine_apis_with(*backends, marks_for_threads=()):
    """Return a pytest parameter for each API with each backend."""
    parameters = []
    for api in ADAPTERS:
        missing = api in ("uvloop", "gevent") and importlib.util.find_spec(api) is None
        marks = [pytest.mark.skipif(missing, reason=f"{api} is not installed")]
        if api == "threads":
            marks += marks_for_threads
        parameters += [pytest.param((api, each), id=f"{api}-{each}", marks=marks) for each in backends]
    return parameters


APIS_AND_BACKENDS = combine_apis_with("server", "memory", marks_for_threads=[pytest.mark.threads])

# For tests that inspect the server with another client.
on_server = pytest.mark.parametrize(
    "api_and_backend",
    combine_apis_with("server", marks_for_threads=[pytest.mark.threads]),
    indirect=True,
)
