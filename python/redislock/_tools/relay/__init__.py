"""The relay: moves the entries of a change stream to a SQL table. Begin with `relay.py`.

`audit.py` compares this table with Redis, and `rebuild.py` restores the totals from it.
"""
