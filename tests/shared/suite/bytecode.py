"""Importing this module lets Python cache bytecode, even if PYTHONDONTWRITEBYTECODE is set.

pytest rewrites the assertions of the tests, of redislock and of Hypothesis. Without the cache, each of its
processes would spend ten seconds on this.
"""

import sys

sys.dont_write_bytecode = False
