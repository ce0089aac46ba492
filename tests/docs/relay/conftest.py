"""A server, a database, and relays between them."""

from shared.relay.fixtures import *  # noqa: F403 - pytest finds fixtures by their names in this module
