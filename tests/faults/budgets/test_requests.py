"""Idempotency keys with many clients, and with a record that expires during the call."""

import concurrent.futures
import threading

import pytest
from shared.clients.balance_changes import (
    CHANGES,
    change,
    count_bytes,
    expected_balance,
    others_in_ci,
    warm_up,
)
from shared.timing.waiting import in_background, wait_until

from redislock import OutcomeUnknownError

pytestmark = pytest.mark.gate


@pytest.mark.threads
@pytest.mark.parametrize("operation", CHANGES)
def test_fifty_clients_with_one_key_change_the_balance_once(operation, server, connect, user):
    clients = [connect(server.url, max_retries=1000, lock_wait=30, timeout=30) for _ in range(50)]
    clients[0].init(user, 100)
    barrier = threading.Barrier(50)

    def request(client):
        client.health()  # opens the connection
        barrier.wait(30)
        return change(client, operation, user, "order")

    with concurrent.futures.ThreadPoolExecutor(50) as pool:
        results = list(pool.map(request, clients))
    expected = expected_balance(operation, 100)
    assert {(each.status, each.balance) for each in results} == {("ok", expected)}
    assert sum(not each.replayed for each in results) == 1
    assert clients[0].balance(user) == expected
    assert len(clients[0].history(user)) == 1


@pytest.mark.parametrize("operation", others_in_ci(CHANGES, "lua"))
def test_change_is_not_repeated_after_its_record_may_have_expired(operation, proxy, connect, raw, user):
    client = connect(proxy.url, timeout=10, idempotency_ttl=1)
    client.init(user, 1000)
    size = count_bytes(client, proxy, operation, user, "before")["reply"]
    warm_up(client, operation)
    record = client.keys(user)["once"] + "others"
    new_balance = expected_balance(operation, client.balance(user))
    # The change is applied, but its reply is lost, and the server cannot be reached until the record has
    # expired. It is reachable again long before the client's timeout.
    proxy.cut("reply", size - 6)  # the length varies with the server's microseconds
    proxy.refuse()
    call = in_background(lambda: change(client, operation, user, "others"))
    wait_until(lambda: raw.exists(record))
    wait_until(lambda: not raw.exists(record))
    proxy.refuse(False)
    with pytest.raises(OutcomeUnknownError):
        call.result(15)
    assert client.balance(user) == new_balance
    assert len(client.history(user)) == 3  # with two of count_bytes
