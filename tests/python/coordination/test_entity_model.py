"""Entities compared with a model in Python, on sequences of calls that hypothesis generates."""

import itertools

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import Bundle, RuleBasedStateMachine, multiple, rule, run_state_machine_as_test
from shared.suite.matrix import LONG

import redislock

SETTINGS = settings(max_examples=150 if LONG else 30, stateful_step_count=50)

names = st.sampled_from(["a", "b"])
values = st.binary(max_size=40) | st.sampled_from([b"", b"\r\n", b"=", b"*"])


class EntityMachine(RuleBasedStateMachine):
    """Makes the same calls on a client and on the model: the latest value and etag of each name."""

    etags = Bundle("etags")  # old and new ones, of both names

    def __init__(self, client, prefix):
        super().__init__()
        self.client = client
        self.prefix = prefix
        self.latest = {}
        self.used_etags = set()

    def entity(self, name):
        return self.client.entity(f"{self.prefix}:{name}", codec="bytes")

    def get_latest(self, name):
        return self.latest.get(name, (None, None))

    def write(self, name, value, expect_success, function):
        """Call a function that writes a value; return its etag for the bundle."""
        if not expect_success:
            with pytest.raises(redislock.ConcurrencyError) as caught:
                function()
            assert (caught.value.value, caught.value.etag) == self.get_latest(name)
            return multiple()
        etag = function()
        assert etag not in self.used_etags
        self.used_etags.add(etag)
        self.latest[name] = value, etag
        return etag

    @rule(target=etags, name=names, value=values)
    def put(self, name, value):
        return self.write(name, value, True, lambda: self.entity(name).put(value))

    @rule(target=etags, name=names, value=values)
    def create(self, name, value):
        return self.write(name, value, name not in self.latest, lambda: self.entity(name).create(value))

    @rule(target=etags, name=names, value=values, etag=etags)
    def put_if(self, name, value, etag):
        matches = self.get_latest(name)[1] == etag
        return self.write(name, value, matches, lambda: self.entity(name).put(value, if_match=etag))

    @rule(target=etags, name=names, value=values)
    def put_if_latest(self, name, value):
        etag = self.entity(name).get().etag
        return self.write(name, value, True, lambda: self.entity(name).put(value, if_match=etag))

    @rule(target=etags, name=names)
    def update(self, name):
        def extend(value):
            return (value or b"") + b"x"

        value = extend(self.get_latest(name)[0])
        return self.write(name, value, True, lambda: self.entity(name).update(extend).etag)

    @rule(name=names)
    def delete(self, name):
        assert self.entity(name).delete() is (name in self.latest)
        self.latest.pop(name, None)

    @rule(name=names, etag=st.none() | etags)
    def delete_if(self, name, etag):
        value, latest = self.get_latest(name)
        if etag == latest:
            assert self.entity(name).delete(if_match=etag) is (etag is not None)
            self.latest.pop(name, None)
        else:
            with pytest.raises(redislock.ConcurrencyError) as caught:
                self.entity(name).delete(if_match=etag)
            assert (caught.value.value, caught.value.etag) == (value, latest)

    @rule(name=names)
    def get(self, name):
        assert self.entity(name).get() == self.get_latest(name)


@pytest.mark.parametrize("backend", ["server", pytest.param("memory", marks=pytest.mark.ci)])
def test_entities_behave_like_the_model(request, backend, user):
    url = request.getfixturevalue("server").url if backend == "server" else "memory://"
    numbers = itertools.count()
    with redislock.Client(url) as client:
        run_state_machine_as_test(lambda: EntityMachine(client, f"{user}-{next(numbers)}"), settings=SETTINGS)
