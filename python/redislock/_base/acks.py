"""Who must acknowledge a change before the call returns."""

from __future__ import annotations

from typing import Literal, TypeAlias

Acks: TypeAlias = int | Literal["database"]
"""A number of replicas, or the database of a relay."""
