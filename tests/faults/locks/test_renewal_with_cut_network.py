"""The network is cut while a client holds a lock, so a renewal is stuck in the client's own connection."""

import pytest

pytestmark = pytest.mark.gate


@pytest.fixture
def network(own_server, make_proxy):
    return make_proxy(own_server)


@pytest.fixture
def url(network):
    return network.url


@pytest.mark.ci
@pytest.mark.all_apis
async def test_payment_does_not_queue_behind_a_renewal_that_has_timed_out(rt, network, name):
    await rt.result(rt.client.create("ann", 10))
    async with rt.holding(rt.client.lock(name, lease=9)) as held:
        network.refuse()
        network.drop(new_connections=False)  # after a long cut, TCP sends nothing more for many seconds
        network.last_requests.clear()
        await rt.sleep(6.5)  # the first renewal begins after 3 s, and has a third of the lease
        assert name.encode() in network.last_requests
        network.refuse(enabled=False)
        assert (await rt.result(rt.client.withdraw("ann", 1))).balance == 9
        held.raise_if_lost()
