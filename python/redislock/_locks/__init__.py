"""Locks, blocking and for asyncio."""
