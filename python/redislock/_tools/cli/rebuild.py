"""The command `rebuild`: restores the totals in Redis from the table of changes."""

from __future__ import annotations

import time
from collections import Counter
from typing import TYPE_CHECKING, Annotated, Any, Final

import typer

import redislock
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
    flag,
    invalid,
    open_client,
    option,
)
from redislock._tools.cli._group import print_error, print_text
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
    from redislock._tools.relay.rebuild import Note, Plan, Rebuild, Value
    from redislock._tools.relay.totals import Gap, Row

_ADVICE: Final = (
    "Nothing was written. If the totals are right, add --write. "
    "It needs a stopped application and a running relay."
)

app = typer.Typer()


@app.command()
def rebuild(
    *,
    database: DatabaseUrl = None,
    before: Annotated[int, time_option("A time before the loss of data")],
    skip: Annotated[
        list[str] | None, option("ENTRY", "Leave out this entry, named as in the plan. Can be repeated.")
    ] = None,
    write: Annotated[bool, flag("Carry out the plan.", "--write")] = False,
    wait: Annotated[
        float, duration("With --write: seconds to wait for the relay, each time.")
    ] = DEFAULT_WAIT,
    url: Url = None,
    prefix: Prefix = None,
    balance_key: BalanceKey = None,
    stock_key: StockKey = None,
    other_keys: OtherKeys = False,
    timeout: Timeout = DEFAULT_TIMEOUT,
    as_json: Json = False,
) -> None:
    """Restore the totals in Redis from the table of changes, after a loss of data.

    The command takes each total at the time --before, and adds the later amounts. Without --write, it only
    prints this plan. Read it first: if the table has lost rows, a rebuild destroys right balances.

    --write needs a stopped application and a running relay. Use the application's URL. The accounts that it
    writes lose their reservations and histories. If it fails or is interrupted, repeat it with exactly the
    same --before. Afterwards, run the audit.

    Exit codes: 0 for success; 3 if the rebuild was not possible, or has not finished.

    Examples:
        redislock rebuild --database sqlite:///shop.db --before 2026-12-24T09:00Z
        redislock rebuild --database sqlite:///shop.db --before 2026-12-24T09:00Z --write
    """
    if before > time.time() * 1000:
        invalid(
            "--before",
            f"{show_time(before)} is in the future; name a time before the loss, with its time zone",
        )
    options = {"balance_key": balance_key, "stock_key": stock_key, "change_stream": True}
    with (
        open_client(url, prefix, timeout, **options) as client,
        open_table(client, database, timeout, failure="the rebuild has failed") as table,
        open_calls(url, prefix, timeout, **options) as calls,
    ):
        from redislock._tools.relay.rebuild import Rebuild, UnknownEntryError

        job = Rebuild(client, calls, table, wait=wait)
        if write:
            job.wait_for_relay()
        if not other_keys:
            job.check_keys()
        try:
            plan = job.plan(before, skip or ())
        except UnknownEntryError as error:
            invalid(
                "--skip", f"no entry after --before has the name '{error}'; copy the whole name from the plan"
            )
        if write:
            _write(job, plan, before)
    data = _to_json(plan, before, is_written=write)
    Output(data, lambda: _print(data)).print(as_json=as_json)


def _write(job: Rebuild, plan: Plan, before: int) -> None:
    """If it does not finish, name the exact time: a run with a later one would trust this run's totals."""
    advice = f"repeat the command with --before {show_time(before)}, and with the same --skip"
    try:
        job.write(plan)
    except redislock.Error as error:
        raise redislock.Error(f"{error}; then {advice}") from error
    except KeyboardInterrupt:
        print_error(f"the rebuild has not finished; {advice}")
        raise


def _to_json(plan: Plan, before: int, *, is_written: bool) -> dict[str, Any]:
    return {
        "before": show_time(before),
        "uncopied": plan.uncopied,
        "rows": list(map(_note_fields, plan.notes)),
        "holes": list(map(_hole_fields, plan.holes)),
        "accounts": [
            {
                **step.name._asdict(),
                "action": step.action,
                "planned": _value_fields(step.planned),
                "redis": _value_fields(step.redis),
            }
            for step in plan.steps
        ],
        "example_keys": [{**name._asdict(), "key": key} for name, key in plan.example_keys.items()],
        "written": len(plan.writes) if is_written else 0,
        "advice": None if is_written else _ADVICE,
    }


def _row_fields(row: Row) -> dict[str, Any]:
    return {"entry": row.entry, "at": None if row.at is None else show_time(row.at), **row.name._asdict()}


def _hole_fields(hole: Gap) -> dict[str, Any]:
    return {**_row_fields(hole.row), "size": hole.size}


def _note_fields(note: Note) -> dict[str, Any]:
    row = note.row
    return {
        "mark": note.mark,
        **_row_fields(row),
        "action": row.action,
        "amount": row.amount or 0,
        "request": row.request,
    }


def _value_fields(value: Value) -> dict[str, Any]:
    return {**value._asdict(), "expires_at": value.expires_at and show_time(value.expires_at)}


def _show_value(fields: dict[str, Any]) -> str:
    total = fields["state"] if fields["total"] is None else f"{fields['total']:,}"
    return f"{total} (expires at {fields['expires_at']})" if fields["expires_at"] else total


def _print(plan: dict[str, Any]) -> None:
    for account in plan["accounts"]:
        values = f"planned {_show_value(account['planned'])}, in Redis {_show_value(account['redis'])}"
        print_text(f"{account['action']}: {account['kind']} {account['account']}: {values}")
    for row in plan["rows"]:
        request = f", request {row['request']}" if row["request"] else ""
        print_text("{mark}: {entry} {kind} {account}: {action} {amount:,} at {at}".format(**row) + request)
    for hole in plan["holes"]:
        size = "an unknown amount" if hole["size"] is None else f"{hole['size']:+,}"
        print_text(
            f"hole: {hole['entry']} {hole['kind']} {hole['account']}: changed by {size} without a row before "
            f"{hole['at']}; the plan does not count this"
        )
    for example in plan["example_keys"]:
        print_text("example: {kind} {account} is written to the key {key}".format(**example))
    counts = Counter(account["action"] for account in plan["accounts"])
    summary = ", ".join(f"{counts[action]:,} {action}" for action in ("init", "delete", "keep", "by_hand"))
    print_text(f"plan from {plan['before']}: {summary}")
    if plan["uncopied"]:
        print_text(f"The plan may lack changes, because the relay was {plan['uncopied']:,} behind.")
    print_text(plan["advice"] or f"written: {plan['written']:,}")
