"""Demonstrations of races on real servers, a bank and a flash sale.

A scenario gets URLs and settings, and returns a report. It prints nothing. The command line, Locust and
`redislock.testing` use these scenarios.
"""
