"""The command `unlock`: releases a lock on behalf of its holder."""

# ruff: noqa: PLR0917 - one parameter per option is how typer reads a command

import os
from collections.abc import Sequence
from typing import Annotated, Final

import typer

from redislock import _core
from redislock._base.text import brief_duration
from redislock._locks.holders import readable
from redislock._locks.listing import ListedLock, LockHolder, choose_held
from redislock._tools.cli._common import (
    Json,
    Prefix,
    Timeout,
    Url,
    argument,
    fail,
    flag,
    invalid,
    option,
    print_json,
)
from redislock._tools.cli._group import REFUSED, print_text
from redislock._tools.cli.locks.command import DEFAULT_TIMEOUT, lock_name, open_lock_client

_MAX_NAMED: Final = 5
"""Maximum number of holders that a message names."""

app = typer.Typer()


@app.command()
def unlock(
    name: Annotated[str, argument("NAME", "Name of the lock, or key of a running `once`.")],
    force: Annotated[bool, flag("Release the lock. Default: only show who holds it.", "--force")] = False,
    token: Annotated[
        str | None,
        option(
            "TEXT", "Only for holders whose token begins with TEXT; `redislock locks --json` shows tokens."
        ),
    ] = None,
    url: Url = None,
    prefix: Prefix = None,
    timeout: Timeout = DEFAULT_TIMEOUT,
    as_json: Json = False,
) -> None:
    """Release a lock on behalf of its holder. The next waiter in the queue gets it.

    The holder continues to run, and notices the loss at its next renewal or release. Until then, only fencing
    tokens protect against its writes.

    Exit code 1 if nothing was released, as in a dry run.

    Examples:
        redislock unlock orders:17
        redislock unlock orders:17 --force
        redislock unlock orders:17 --force --json
        redislock unlock workers --force --token web-1:4711:
    """
    if token is not None and not token:
        invalid("--token", "must not be empty")
    key = lock_name(name)
    with open_lock_client(url, prefix, timeout) as client:
        lock = choose_held(*client.locks(key, _core.Coordination.once_lock_name(key)))
        shown = lock.name
        holders = _chosen(lock, None if token is None else os.fsencode(token))
        if not force:
            fail(f"dry run: {_plan(lock, holders)}; add --force to release it")
        released = [holder for holder in holders if client.unlock(lock.key, holder)]
        [after] = client.locks(lock.key)
    known = {holder.owner.token for holder in lock.holders}
    fresh = [holder for holder in after.holders if holder.owner.token not in known]
    if as_json:
        rows = {"released": released, "held_by": after.holders, "handed_to": fresh}
        print_json(
            {
                "name": shown,
                **{field: [holder.as_dict() for holder in group] for field, group in rows.items()},
            }
        )
    else:
        for holder in holders:
            print_text(f"{shown}: " + _result(holder, released=holder in released))
        print_text(f"{shown}: " + (f"now held by {_list(after.holders)}" if after.holders else "now free"))
    if not released:
        raise typer.Exit(REFUSED)


def _chosen(lock: ListedLock, token_prefix: bytes | None) -> list[LockHolder]:
    """Return the holders whose locks have to be released. End the command if there are none."""
    if not lock.holders:
        fail(f"{lock.name} is not held; {_waiters(lock)}")
    if token_prefix is None:
        for holder in lock.holders:
            if not holder.looks_like_a_lock:
                fail(
                    f"the value of {lock.name} does not look like a lock; "
                    "if it is one, pass that value as --token"
                )
        return list(lock.holders)
    chosen = [holder for holder in lock.holders if holder.owner.token.startswith(token_prefix)]
    if not chosen:
        fail(f"no holder of {lock.name} has a token that begins with {readable(token_prefix)!r}")
    return chosen


def _plan(lock: ListedLock, holders: Sequence[LockHolder]) -> str:
    others = len(lock.holders) - len(holders)
    rest = f"; {others:,} other holders keep it" if others else ""
    return f"{lock.name} is held by {_list(holders)}{rest}; {_waiters(lock)}"


def _waiters(lock: ListedLock) -> str:
    if lock.waiting > 1:
        return f"{lock.waiting:,} callers wait for it"
    return "1 caller waits for it" if lock.waiting else "nobody waits for it"


def _list(holders: Sequence[LockHolder]) -> str:
    named = [_describe(holder) for holder in holders[:_MAX_NAMED]]
    if left := len(holders) - len(named):
        named.append(f"{left:,} more")
    return " and ".join([", ".join(named[:-1]), named[-1]] if len(named) > 1 else named)


def _describe(holder: LockHolder) -> str:
    facts = [holder.kind]
    if holder.age is not None:
        facts.append(f"for {brief_duration(holder.age)}")
    facts.append("no lease" if holder.left is None else f"{brief_duration(holder.left)} left")
    return f"{holder.owner.description} ({', '.join(facts)})"


def _result(holder: LockHolder, *, released: bool) -> str:
    fence = f", fence {holder.fence}" if holder.fence is not None else ""
    return f"{'released, was' if released else 'no longer'} held by {holder.owner.description}{fence}"
