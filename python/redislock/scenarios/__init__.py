"""Demonstrations of races on real servers: withdrawals step by step, a bank and a flash sale.

A scenario gets URLs and settings, and returns a report. It prints nothing. The command line, Locust and
`redislock.testing` use these scenarios.
"""
