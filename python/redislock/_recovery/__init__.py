"""The relay: copies a change stream to a SQL database, and restores Redis from there after a loss.

The ledger logs the keys that it writes. This package stores them and writes them back, without knowing what
they mean. docs/explanation/protocols.md describes the protocol. Begin with `relay.py`. The commands of
an operator are in `switching.py`, `comparison.py` and `reconcile.py`.
"""
