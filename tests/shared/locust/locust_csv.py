"""An additional locustfile for tests with --csv. Locust then writes the files only at its start and its end.

By default, it also writes them once per second. Locust 2.49 keeps writing after it has closed the files, so
it prints a traceback if a write is due while the process exits.
"""

import locust.stats

locust.stats.CSV_STATS_INTERVAL_SEC = 3600
