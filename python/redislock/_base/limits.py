"""The limits of amounts and balances, on Redis and in SQL databases. The core has the same limits."""

from typing import Final

MAX_AMOUNT: Final = 10**15 - 1
"""The largest amount of a request, and the largest limit of a quota. The lowest floor is its negative."""

MAX_BALANCE: Final = 2**53 - 1
"""The largest balance. The lowest is its negative. Up to here, Lua's numbers are exact."""

MAX_RETRIES: Final = 1_000_000
"""The largest value of `max_retries`."""

MAX_NAME_LENGTH: Final = 1024
"""Of a stock, a quota or a buyer, in bytes."""
