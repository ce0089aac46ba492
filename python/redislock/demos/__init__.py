"""Demonstrations of races on real servers: withdrawals step by step, a bank and a flash sale.

Each has a folder, with its command and, if it has one, its Locust user. Only `bank` is public, and `locust`,
which exports these users. The demonstrations use the library and do not use each other. Only the table of
commands imports them.
"""
