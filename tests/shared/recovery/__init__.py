"""Relays, servers that lose data, and load during these losses."""
