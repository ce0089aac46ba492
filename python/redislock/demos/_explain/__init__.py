"""Runs withdrawals in one fixed interleaving, step by step, on Redis or PostgreSQL."""
