"""Entities, rate limits, and work that is done once, for the blocking and the asyncio client."""
