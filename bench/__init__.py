"""All measurements that README and docs show: `python -m bench`.

`rows.py` lists the benchmarks. `runner.py` runs each client in a process of its own (`worker.py`) and checks
the balances. `report.py` saves all rounds in `results.json`, and writes the tables of the pages.

The package redislock must not import this folder.
"""
