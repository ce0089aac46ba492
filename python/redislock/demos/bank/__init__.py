"""The bank: executes a plan of deposits and withdrawals concurrently, and checks the final balances.

`check_bank` does this with your own functions. The names of this module are imported when they are first
used, so that the command line starts quickly.
"""

import importlib
from typing import TYPE_CHECKING, Any, Final

if TYPE_CHECKING:
    from redislock.demos.bank._check import BankFailedError, check_bank, check_bank_async
    from redislock.demos.bank._plan import Batch, Plan, PlannedUser, read_plan
    from redislock.demos.bank._report import BankReport

__all__ = [
    "BankFailedError",
    "BankReport",
    "Batch",
    "Plan",
    "PlannedUser",
    "check_bank",
    "check_bank_async",
    "read_plan",
]

_MODULES: Final = ("_plan", "_report", "_check")


def __getattr__(name: str) -> Any:
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    modules = (importlib.import_module(f"{__name__}.{module_name}") for module_name in _MODULES)
    return next(getattr(module, name) for module in modules if name in module.__all__)
