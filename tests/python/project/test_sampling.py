"""A mistake in the choice of points would leave some of them out of every run, and no sweep would fail."""

import pytest
from shared.network.proxy import Proxy
from shared.suite import sampling
from shared.suite.sampling import sample
from shared.timing.interruptions import interrupt_each_call

import redislock


@pytest.fixture(autouse=True)
def short_run(monkeypatch):
    monkeypatch.setattr("shared.suite.sampling.LONG", False)
    monkeypatch.setattr("shared.network.proxy.LONG", False)


def test_every_third_point_is_chosen_with_the_first_and_the_last():
    assert sample("abcdefghi", offset=0) == list("adgi")
    assert sample("abcdefghi", offset=7) == list("abehi")
    assert sample("abcdefghi", offset=0, keep={"e"}) == list("adegi")


@pytest.mark.parametrize("length", [0, 1, 2, 50])
def test_three_offsets_in_a_row_cover_all_points(length):
    chosen = {point for offset in (41, 42, 43) for point in sample(range(length), offset=offset)}
    assert chosen == set(range(length))


def test_long_run_has_all_points(monkeypatch):
    monkeypatch.setattr(sampling, "LONG", True)
    assert sample(range(50)) == list(range(50))


def test_cuts_around_the_end_of_each_command_are_kept(server, tmp_path):
    command = b"*2\r\n$4\r\nECHO\r\n$179\r\n" + b"x" * 179 + b"\r\n"
    end = len(command)
    with Proxy(str(server.socket), str(tmp_path / "s")) as proxy:
        proxy.last_requests = 2 * command
        positions = proxy.cut_positions("request", 2 * end, sampled=True)
        assert set(positions) < set(proxy.cut_positions("request", 2 * end))
    assert {*range(end - 2, end + 3), 2 * end - 2, 2 * end - 1} <= set(positions)


def test_interruptions_are_a_sample_of_all_calls(user):
    with redislock.Client("memory://") as client:

        def use(_):
            for _ in range(5):
                client.balance(user)

        use("first")  # imports modules
        chosen = [(number, name) for number, name in interrupt_each_call(use, sampled=True) if name]
        assert chosen == sample(interrupt_each_call(use))
