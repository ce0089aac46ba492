"""Finds out whether two clients use the same accounts, although their URLs may differ: `Place`."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from redislock import Client, Error
from redislock._probe import identify_database

MASTER_PLACES: Final = "redislock_places"
"""The option in which a worker gets the master's place of each user class whose changes are checked."""


class Place(NamedTuple):
    """Where a client stores accounts."""

    url: str
    """Without the password."""
    database: str
    """Identifies the server and its database. Empty if the server does not tell."""
    key: str
    """The key of an example account. It contains the prefix."""
    error: str = ""
    """Why the server could not be asked."""

    @classmethod
    def of(cls, client: object) -> Place:
        """Ask the server of a client. All clients of web services have the same place."""
        if not isinstance(client, Client):
            return cls("", "", "")
        place = cls.in_settings(client)
        try:
            return place._replace(database=identify_database(client, place.key))
        except Error as error:
            return place._replace(error=str(error))

    @classmethod
    def in_settings(cls, client: Client) -> Place:
        """Return what the settings of a client tell. Sends nothing."""
        return cls(client.url, "", client.keys("USER")["balance"])

    def same_as(self, other: Place) -> bool | None:
        """Return whether both places contain the same accounts, or None if the servers do not tell."""
        if self.key != other.key:
            return False
        return self.database == other.database if self.database and other.database else None

    def same_in_process(self, other: Place) -> bool:
        """Compare two places of one process. If the servers do not tell, their addresses decide."""
        same = self.same_as(other)
        return _address(self.url) == _address(other.url) if same is None else same

    def __str__(self) -> str:
        return f"{self.url} (keys like {self.key})"


def _address(url: str) -> str:
    return re.sub("//.*@", "//", url)
