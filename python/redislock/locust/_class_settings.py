"""Finds user classes that set their server or options on an instance.

The accounts are created before the first user, and a master has no users. So only class attributes count.
The methods are inspected, because a user that is created as a trial could have side effects.
"""

from __future__ import annotations

import dis
import inspect
from typing import TYPE_CHECKING, Final

from redislock import ConfigurationError

if TYPE_CHECKING:
    from collections.abc import Iterator
    from types import CodeType

CLASS_SETTINGS: Final = ("host", "client_options")


def explain_class_setting(user_class: type, name: str) -> str:
    """Return the message for a class that sets one of `CLASS_SETTINGS` on an instance."""
    return (
        f"{user_class.__name__} sets self.{name}, but its users and the consistency check share the settings "
        f"of the class; make {name} a class attribute, with one class for each value"
    )


def check_class_settings(user_class: type) -> None:
    """Raise ConfigurationError if a method, also an inherited one, assigns to one of `CLASS_SETTINGS`."""
    members = (member for base in user_class.__mro__ for member in vars(base).values())
    methods = map(inspect.unwrap, filter(inspect.isfunction, members))
    for method in filter(inspect.isfunction, methods):
        for name in _assigned_attributes(method.__code__):
            if name in CLASS_SETTINGS:
                raise ConfigurationError(explain_class_setting(user_class, name))


def _assigned_attributes(code: CodeType) -> Iterator[str]:
    """Yield the name in each ``self.name = ...`` and ``self.name += ...``."""
    steps = [step for step in dis.get_instructions(code) if step.opname != "EXTENDED_ARG"]
    for load, second, third in zip(steps, steps[1:], steps[2:], strict=False):
        # Since Python 3.13, one instruction can load two variables.
        loaded = load.argval[-1:] if isinstance(load.argval, tuple) else (load.argval,)
        if loaded != ("self",):
            continue
        if second.opname == "STORE_ATTR":
            yield second.argval
        elif (second.opname, third.opname) == ("COPY", "LOAD_ATTR"):
            yield third.argval
