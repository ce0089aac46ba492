"""The limits of amounts and balances, on Redis and in SQL databases. The core has the same limits."""

from typing import Final, SupportsIndex, TypeGuard

MAX_AMOUNT: Final = 10**15 - 1
"""The largest amount of a request, and the largest limit of a quota. The lowest floor is its negative."""

MAX_BALANCE: Final = 2**53 - 1
"""The largest balance. The lowest is its negative. Up to here, Lua's numbers are exact."""

MAX_RETRIES: Final = 1_000_000
"""The largest value of `max_retries`."""

MAX_CONTENDERS: Final = 1_000_000
"""The largest value of `max_contenders`. It lifts the limit."""

MAX_HISTORY: Final = 1_000_000
"""The largest value of `history_limit` on Redis."""

MAX_NAME_LENGTH: Final = 1024
"""Of names and ids, in bytes."""

MAX_LOCKED_NAMES: Final = 10_000
"""Of one `multi_lock`. The server does nothing else while it acquires them."""

MAX_VALUE_SIZE: Final = 2**26 - 32
"""Of an entity or a result of `once`, in bytes. A reply has at most 64 MiB, including an etag or a token."""


def is_integer(value: object) -> TypeGuard[SupportsIndex]:
    """Return whether an argument counts as an integer. NumPy's integers do; booleans do not."""
    return hasattr(value, "__index__") and type(value).__name__ not in ("bool", "bool_")  # `bool_`: NumPy 1
