"""The query of the view `redislock_statement`: each row of the table, with its change and the running total.

It follows the rules of `State` in `totals.py`. PostgreSQL and SQLite can use an index on `account` only if
each window is partitioned by the account. SQLite also needs one subquery for each kind of partition.
"""

from typing import Final

from redislock._base.strategies import ON_REDIS

_CHARGES: Final = ", ".join(f"'{action}'" for action in (*ON_REDIS, "confirm"))
_ACCOUNT: Final = "PARTITION BY stream, kind, account"
_IN_ORDER: Final = "ORDER BY entry_id, digest, n"
_SETS_TOTAL: Final = "balance IS NOT NULL OR action IN ('init', 'create', 'delete')"
_SETS_EXPIRY: Final = "action IN ('init', 'create', 'expire', 'delete')"

# A row that sets the total shares its number with the following rows that do not. The same for the expiry.
_NUMBERED: Final = f"""
SELECT stream, kind, account, entry_id, digest, n, at, action, amount, balance, expires_at, request, memo,
  count(*) FILTER (WHERE {_SETS_TOTAL}) OVER so_far AS nth_total,
  count(*) FILTER (WHERE {_SETS_EXPIRY}) OVER so_far AS nth_expiry
FROM redislock_account_changes WINDOW so_far AS ({_ACCOUNT} {_IN_ORDER})
"""  # noqa: S608 - our names

_WITH_TOTAL: Final = f"""
SELECT *,
  CAST(
    first_value(balance) OVER so_far + sum(CASE WHEN {_SETS_TOTAL} THEN 0 ELSE amount END) OVER so_far
    AS bigint
  ) AS total
FROM ({_NUMBERED}) AS numbered WINDOW so_far AS ({_ACCOUNT}, nth_total {_IN_ORDER})
"""  # noqa: S608 - our names

_WITH_END: Final = f"""
SELECT *, first_value(CASE action WHEN 'delete' THEN 0 ELSE expires_at END) OVER so_far AS ends_at
FROM ({_WITH_TOTAL}) AS with_total WINDOW so_far AS ({_ACCOUNT}, nth_expiry {_IN_ORDER})
"""  # noqa: S608 - our names

# The `amount` of `init` and `delete` is the new total, and an account that had ended had nothing before.
# `Client.change` writes its strategy as the action, also if it adds.
STATEMENT: Final = f"""
SELECT stream, kind, account, entry_id, at AS time,
  CASE
    WHEN kind = 'stock' AND amount < 0 AND action IN ({_CHARGES}, 'move') THEN 'order'
    WHEN action IN ({_CHARGES}) AND amount > 0 THEN 'deposit'
    WHEN action IN ({_CHARGES}) THEN 'charge'
    WHEN action = 'move' THEN 'transfer'
    WHEN action = 'add' AND amount > 0 THEN 'delivery'
    WHEN action = 'add' THEN 'correction'
    WHEN action = 'create' THEN 'opened'
    WHEN action = 'init' THEN 'balance set'
    WHEN action = 'delete' THEN 'deleted'
    WHEN action = 'expire' AND expires_at IS NULL THEN 'balance recorded'
    WHEN action = 'expire' THEN 'expiry set'
    ELSE action
  END AS action,
  CASE
    WHEN lag(ends_at) OVER so_far <= at THEN amount
    WHEN action IN ('init', 'delete') THEN amount - lag(total, 1, CAST(0 AS bigint)) OVER so_far
    ELSE amount
  END AS change,
  total, request, memo
FROM ({_WITH_END}) AS with_end WINDOW so_far AS ({_ACCOUNT} {_IN_ORDER})
"""  # noqa: S608 - our names
