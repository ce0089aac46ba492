"""The command `audit`: compares the totals in Redis with the table of changes."""

from __future__ import annotations

import re
import time
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

from redislock._tools.cli._common import (
    DEFAULT_TIMEOUT,
    BalanceKey,
    Json,
    Output,
    Prefix,
    StockKey,
    Timeout,
    Url,
    duration,
    invalid,
    open_client,
    option,
)
from redislock._tools.cli._group import OK, REFUSED, print_text
from redislock._tools.cli._in_flight import open_calls
from redislock._tools.cli._table import (
    DEFAULT_WAIT,
    DatabaseUrl,
    OtherKeys,
    open_table,
    show_time,
    time_option,
)

if TYPE_CHECKING:
    from redislock._tools.relay.audit import Difference, Report

_MAX_SECONDS_AHEAD: Final = 24 * 3600
"""The times in the report are those of the server, whose clock can be ahead."""
_TEXTS: Final = {
    "total": "Redis has {redis}, but the table has {table}",
    "only_in_table": "Redis does not have it, but the table has {table}",
    "only_in_redis": "Redis has {redis}, but in the table it has ended, or has no rows",
    "unreadable": "Redis has no valid balance, but the table has {table}",
    "hole": "hole before {at}: that row has the balance {redis}, but the earlier rows give {table}",
    "opened_again": "opened again with {redis} at {at}, although it had {table} and had not ended",
    "repeated": (
        "{entry} at {at} repeats {first_entry} at {first_at} after a rebuild: {action} {amount:,}, request "
        "{request}; a key that was used again looks the same; correct the balance if necessary, and add "
        "--accept {entry}"
    ),
}
_ENTRY: Final = re.compile("[0-9]{16,}-[0-9]{16,}:[0-9a-f]{12}")

app = typer.Typer()


@app.command()
def audit(
    *,
    database: DatabaseUrl = None,
    since: Annotated[int | None, time_option("Hide holes and reopened accounts before this time")] = None,
    accept: Annotated[
        list[str] | None,
        option("ENTRY", "Hide this repetition of a request, named as in the report. Can be repeated."),
    ] = None,
    accept_before: Annotated[int | None, time_option("Hide all repetitions up to this time")] = None,
    wait: Annotated[
        float, duration("Seconds to wait for a relay without progress, or for a failover.")
    ] = DEFAULT_WAIT,
    url: Url = None,
    prefix: Prefix = None,
    balance_key: BalanceKey = None,
    stock_key: StockKey = None,
    other_keys: OtherKeys = False,
    timeout: Timeout = DEFAULT_TIMEOUT,
    as_json: Json = False,
) -> None:
    """Compare the totals in Redis with the table of changes.

    The command reports totals that differ, accounts that only one side has, money that has moved without a
    row (a hole), accounts that were opened again without having ended, and requests that were repeated after
    a rebuild. Payments can continue meanwhile, and a relay must run. The command changes no total, and only
    reads the database.

    Exit codes: 0 if both agree; 1 for a difference; 3 if the comparison was not possible.

    Examples:
        redislock audit --database postgresql://audit@localhost/shop
        redislock audit --database sqlite:///shop.db --json
    """
    for entry in accept or ():
        if not _ENTRY.fullmatch(entry):
            invalid("--accept", f"{entry!r} is not the name of an entry; copy the whole name from the report")
    if accept_before is not None and accept_before > (time.time() + _MAX_SECONDS_AHEAD) * 1000:
        invalid(
            "--accept-before",
            f"{show_time(accept_before)} is in the future, and would hide new repetitions; copy the time "
            "from the report",
        )
    options = {"balance_key": balance_key, "stock_key": stock_key, "change_stream": False, "acks": 0}
    with (
        open_client(url, prefix, timeout, **options) as client,
        open_table(client, database, timeout, failure="the audit is not possible") as table,
        open_calls(url, prefix, timeout, **options) as calls,
    ):
        from redislock._tools.relay.audit import Audit

        job = Audit(client, calls, table, wait=wait, other_keys=other_keys)
        report = job.run(since or 0, set(accept or ()), accept_before)
    code = REFUSED if report.differences else OK
    Output(_to_json(report), lambda: _print(report), code=code).print(as_json=as_json)


def _fields(difference: Difference) -> dict[str, Any]:
    row, first = difference.row, difference.first_row
    fields = {
        "problem": difference.problem,
        **difference.name._asdict(),
        "redis": difference.redis,
        "table": difference.table,
        "entry_id": row and row.entry_id,
        "at": None if row is None or row.at is None else show_time(row.at),
    }
    if row is None or first is None:
        return fields
    return fields | {
        "entry": row.entry,
        "action": row.action,
        "amount": row.amount,
        "request": row.request,
        "first_entry": first.entry,
        "first_at": show_time(first.at or 0),
    }


def _to_json(report: Report) -> dict[str, Any]:
    return {
        "stream": report.stream,
        "began_at": show_time(report.began_at),
        "compared": report.compared,
        "differences": list(map(_fields, report.differences)),
        "not_compared": [
            {**name._asdict(), "reason": reason} for name, reason in report.not_compared.items()
        ],
    }


def _print(report: Report) -> None:
    for name, reason in report.not_compared.items():
        print_text(f"{name.kind} {name.account}: not compared, because {reason}")
    for fields in map(_fields, report.differences):
        for side in ("redis", "table"):
            fields[side] = "an unknown total" if fields[side] is None else f"{fields[side]:,}"
        print_text(f"{fields['kind']} {fields['account']}: {_TEXTS[fields['problem']].format(**fields)}")
    repeated = [found.row for found in report.differences if found.problem == "repeated" and found.row]
    if len({row.entry for row in repeated}) > 1:
        last_at = show_time(max(row.at or 0 for row in repeated))
        print_text(f"When you have examined all these repetitions, you can add --accept-before {last_at}")
    print_text(
        f"audit of {show_time(report.began_at)}: {report.compared:,} compared, "
        f"{len(report.not_compared):,} not compared, differences: {len(report.differences):,}"
    )
