"""Chooses the client of the functions of the module `redislock`, such as `redislock.withdraw`.

A user, and all greenlets that descend from it, have the user's measured client. All other code has a client
with the settings of the user classes, so that it does not change balances on another server.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from redislock import Client, ConfigurationError
from redislock._client import default
from redislock.locust._greenlets import client_of_user
from redislock.locust._places import Place
from redislock.locust._user import redislock_classes
from redislock.locust._workload import client_options

if TYPE_CHECKING:
    from collections.abc import Sequence

    from locust.env import Environment

    from redislock.locust._user import RedisLockUser


class _ClientOfClasses:
    """The client outside a user. It follows changes of the classes and their settings in the web UI."""

    def __init__(self, environment: Environment) -> None:
        self._environment = environment
        self._settings: object = None
        self._client: Client | None = None

    def get(self) -> Client | None:
        """Return None if there are no classes. Raise ConfigurationError if they disagree."""
        environment = self._environment
        classes = sorted(redislock_classes(environment), key=lambda user_class: user_class.__name__)
        if not classes:
            return None
        of_classes = [
            (user_class, user_class.host, dict(user_class.client_options)) for user_class in classes
        ]
        settings = (environment.host, client_options(environment), of_classes)
        if settings != self._settings:
            # The previous client may have running calls. The garbage collector closes it.
            self._client, self._settings = _make_common_client(environment, classes), settings
        return self._client


def _make_common_client(environment: Environment, classes: Sequence[type[RedisLockUser]]) -> Client:
    first, *others = classes
    for other in others:
        with first.make_client(environment) as own, other.make_client(environment) as theirs:
            places = Place.in_settings(own), Place.in_settings(theirs)
        if not places[0].same_in_process(places[1]):
            raise ConfigurationError(
                f"outside a user, the functions of redislock have no server and prefix: {first.__name__} "
                f"uses {places[0]}, but {other.__name__} uses {places[1]}. "
                f"Use a client like {first.__name__}.make_client(environment)"
            )
    return first.make_client(environment)


_outside_users: _ClientOfClasses | None = None


def use_classes(environment: Environment) -> None:
    """From now on, use the settings of the user classes of this environment outside a user."""
    global _outside_users  # noqa: PLW0603  # the functions have no argument for the environment
    _outside_users = _ClientOfClasses(environment)


def _choose_client() -> object:
    if (client := client_of_user()) is not None:
        return client
    return None if _outside_users is None else _outside_users.get()


def redirect_functions() -> None:
    """Let this module choose the client of the functions."""
    default.choose_client = _choose_client
