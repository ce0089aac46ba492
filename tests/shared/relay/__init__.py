"""Helpers for tests of the relay."""
