"""The commands, and what only they, Locust, the fixtures and the demonstrations need.

No client imports this package.
"""
