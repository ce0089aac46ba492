"""A real server behaves as the diagram and the tables of reservations in guarantees-budgets.md say."""

import itertools
import re
from pathlib import Path
from uuid import uuid4

import pytest
from shared.timing.waiting import wait_until

from redislock import Client

PAGE = (Path(__file__).parents[3] / "docs/reference/guarantees-budgets.md").read_text(encoding="utf-8")
UNKNOWN = "unknown id"
CALLS = {
    "reserve": lambda client: client.reserve("ida", 50, "job", hold=600).result,
    "confirm": lambda client: client.confirm("ida", "job", 30),
    "cancel": lambda client: client.cancel("ida", "job"),
    "extend": lambda client: client.extend("ida", "job", 600),
    "refund": lambda client: client.refund("ida", "job", idempotency_key="new"),
}
STATES = [UNKNOWN, "reserved", "expired", "cancelled", "confirmed", "refunded"]


def documented_cells():
    """Return the text of the table for each pair of a state and a call."""
    table = PAGE[PAGE.index("| state before the call") :].split("\n\n")[0]
    header, _, *rows = ([cell.strip(" `") for cell in line.split("|")[1:-1]] for line in table.splitlines())
    return {(row[0], call): cell for row in rows for call, cell in zip(header[1:], row[1:], strict=True)}


def documented_arrows():
    """Return the next state in the diagram for each pair of a state and an event."""
    arrows = re.findall(r"(\S+) --> (\w+): (.+)", PAGE)
    return {(source.replace("[*]", UNKNOWN), event): target for source, target, event in arrows}


@pytest.fixture
def client(server):
    with Client(server.url, prefix=f"{uuid4().hex}:") as client:
        client.init("ida", 100)
        yield client


def present_state(client):
    result = client.outcome("ida", "job")
    return UNKNOWN if result is None else result.state


def enter_state(client, state):
    if state != UNKNOWN:
        client.reserve("ida", 50, "job", hold=0.001 if state == "expired" else 600)
    if state == "cancelled":
        CALLS["cancel"](client)
    if state in ("confirmed", "refunded"):
        CALLS["confirm"](client)
    if state == "refunded":
        client.refund("ida", "job", idempotency_key="first")
    wait_until(lambda: present_state(client) == state)


def test_every_cell_and_arrow_is_executed():
    pairs = set(itertools.product(STATES, CALLS))
    assert documented_cells().keys() == pairs
    assert documented_arrows().keys() - pairs == {("reserved", "hold ends")}


@pytest.mark.parametrize("call", CALLS)
@pytest.mark.parametrize("state", STATES)
def test_call_does_what_the_table_and_the_diagram_say(client, state, call):
    cell = documented_cells()[state, call]
    enter_state(client, state)
    before = client.balance("ida")
    result = CALLS[call](client)
    assert f"{result.status}, {result.state}" == cell.removesuffix(" ±")
    assert (client.balance("ida") != before) == cell.endswith(" ±")
    assert present_state(client) == documented_arrows().get((state, call), state)
    if result.status == "missing":
        assert result.refused_by is None


def test_repeated_cancel_still_reports_the_expiry(client):
    enter_state(client, "expired")
    assert [client.cancel("ida", "job").state for _ in range(2)] == ["expired", "expired"]


def test_missing_names_a_budget_that_does_not_exist(client):
    client.init("joe", 100)
    client.reserve("joe", 10, "job")
    client.transfer("ida", "joe", 10, idempotency_key="gift")
    client.delete("joe")
    stock, quota = client.stock("mug"), client.quota("mails", 5, create=False)
    refusals = [
        *(("joe", client.withdraw("joe", 1, strategy=strategy)) for strategy in ("lua", "lock", "watch")),
        ("joe", client.deposit("joe", 1)),
        ("joe", client.change("joe", lambda _: -1)),
        ("joe", client.transfer("ida", "joe", 1)),
        ("joe", client.reserve("joe", 1, "other").result),
        ("joe", client.confirm("joe", "job")),
        ("joe", client.refund("ida", "gift", idempotency_key="undo")),
        (stock, stock.order(1, "order")),
        (quota, client.reserve(quota, 1, "mail").result),
    ]
    found = [(result.status, result.refused_by) for _, result in refusals]
    assert found == [("missing", budget) for budget, _ in refusals]


def test_refused_request_looks_like_an_unknown_id(client):
    assert not client.withdraw("ida", 500, idempotency_key="job")
    result = CALLS["refund"](client)
    assert (result.status, result.refused_by, result.state) == ("missing", None, None)
