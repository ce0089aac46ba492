"""Measure a strategy under load, and check afterwards that no money was lost.

>>> from redislock import load
>>> report = load.run("redis://localhost", strategy="lua", users=64, duration=5.0)
>>> report.throughput, report.latency.p99, report.consistency.summary
(110836.4, 0.000795, 'passed')
"""

from redislock._base.strategies import ON_REDIS as STRATEGIES
from redislock._base.strategies import ON_SQL_ONLY as SQL_STRATEGIES
from redislock.load._api import execute, run
from redislock.load._consistency import Consistency
from redislock.load._report import Latency, Progress, Report
from redislock.load._session import NO_CONFLICT, Interrupted, logger
from redislock.load._settings import LoadSettings, default_balance

__all__ = [
    "NO_CONFLICT",
    "SQL_STRATEGIES",
    "STRATEGIES",
    "Consistency",
    "Interrupted",
    "Latency",
    "LoadSettings",
    "Progress",
    "Report",
    "default_balance",
    "execute",
    "logger",
    "run",
]
