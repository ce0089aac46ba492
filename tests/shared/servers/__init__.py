"""Inspect a Redis server or a database, or bring it into a certain state."""
