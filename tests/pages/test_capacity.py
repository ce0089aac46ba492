"""docs/production.md: the formula for memory, its examples and the sustained rate match the benchmark."""

import json
import re
from pathlib import Path

import pytest
from shared.examples.procedures import REDIS_CONF, SET_UP

import redislock

RESULTS = Path(__file__).parents[2] / "bench" / "results.json"
PAGE = " ".join(SET_UP.split())
MAXMEMORY = int(re.search(r"maxmemory (\d+)gb", REDIS_CONF)[1]) * 2**30
DAYS = int(re.search(r"idempotency_ttl=(\d+) \* 86_400", PAGE)[1])
FORMULA = re.search(r"(?m)^> payments a day.*", SET_UP)[0]
RESULT, ACCOUNT, ENTRY = map(int, re.findall(r"(\d+) bytes", FORMULA))
TRANSFER = int(re.search(r"transfer, count (\d+) bytes", PAGE)[1])


@pytest.mark.parametrize(
    ("name", "documented"),
    [
        ("withdrawal with an idempotency key", RESULT),
        ("transfer", TRANSFER),
        ("new account", ACCOUNT),
        ("entry of a history", ENTRY / 1.1),  # a history is trimmed when it is a tenth too long
    ],
)
def test_formula_rounds_the_measured_sizes_up(name, documented):
    [measured] = json.loads(RESULTS.read_bytes())["memory"]["clients"][name]["memory"]
    assert measured <= documented <= 1.3 * measured


def test_examples_fit_into_maxmemory_if_the_page_says_so():
    examples = re.findall(r"(?m)^\| (.*) GB \| (yes|no) \|$", SET_UP.replace(",", ""))
    assert examples[0][1] == "yes"
    for cells, fits in examples:
        payments, days, accounts, history_limit, gigabytes = map(float, re.findall(r"[\d.]+", cells))
        needed = payments * days * RESULT + accounts * (ACCOUNT + history_limit * ENTRY)
        assert days == DAYS
        assert gigabytes == pytest.approx(needed / 1e9, rel=0.02)
        assert (needed <= 0.8 * MAXMEMORY) == (fits == "yes")


def test_examples_name_the_default_history_limit():
    with redislock.Client("memory://") as client:
        client.init("ann", 0)
        for _ in range(150):
            client.deposit("ann", 1)
        assert f"| {len(client.history('ann'))} (the default)" in SET_UP


def test_memory_of_400_days_follows_from_the_formula():
    payments_page = (RESULTS.parents[1] / "docs/how-to/payments.md").read_text(encoding="utf-8")
    assert f"{RESULT} bytes" in payments_page
    assert f"{RESULT * 1_000 * 400 / 1e6:.0f} MB" in payments_page


def test_sustained_rate_fills_maxmemory():
    rate = int(re.search(r"about (\d+) payments a second", PAGE)[1])
    assert rate == round(MAXMEMORY / RESULT / (DAYS * 86_400))
