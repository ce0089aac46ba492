"""Temporary Redis, Valkey and PostgreSQL servers, and a proxy. They run only during a test or a command."""
