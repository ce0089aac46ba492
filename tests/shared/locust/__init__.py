"""Run Locust, and use its web UI."""
