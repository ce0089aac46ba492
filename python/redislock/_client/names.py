"""Checks the names of stocks and quotas when their objects are created."""

import re

from redislock._base.client_parts import ClientParts
from redislock._base.result import BudgetName
from redislock._base.text import Id, to_name

# Short, printable ASCII without braces. Every client accepts such names, whatever its `stock_key` is.
_PLAIN = re.compile(r"[ -z|~]{1,256}")


def to_budget_name(client: ClientParts, argument: str, value: Id, kind: str) -> str:
    """Return a name as text. Raise an error if it is invalid, or the name of the buyer in `kind`."""
    if type(value) is str and _PLAIN.fullmatch(value) and kind.isascii():
        return value  # the core would build all keys only to check them
    name = to_name(argument, value)
    client._accounts.check_budget(BudgetName(name, kind))
    return name
