"""Measure redislock and other clients, and print the results.

    pip install . && pip install --group bench   install redislock and the other clients
    python -m bench                              run all benchmarks, which takes half an hour
    python -m bench --only asyncio gevent        run only these
    python -m bench --strategies                 run only those that compare strategies
    python -m bench --save                       also save the results, and update README and docs
    python -m bench --render                     only update the tables

The tables are updated only if the results about strategies come from one commit, and all others come from one
commit. The benchmark `server-cost` runs last, because it needs Redis 8.8 or newer as the first
`redis-server` on the PATH.

Compare two builds, for example before and after a change:

    git worktree add ../old COMMIT && python -m venv ../old/.venv && ../old/.venv/bin/pip install ../old
    python -m bench --only sync asyncio --rounds 15 --old-build ../old/.venv/bin/python

If other programs use the machine, use --idle-timeout 60: each run then waits up to a minute until it is idle.
"""

from __future__ import annotations

import argparse
import sys

from bench import report
from bench.rows import OF_STRATEGIES, ROWS
from bench.runner import check_commands, run_row


def _parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m bench",
        description=__doc__,
        epilog="\n".join(["benchmarks:", *(f"  {name:<20} {row.title}" for name, row in ROWS.items())]),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--only", nargs="+", choices=ROWS, default=ROWS, metavar="NAME", help="default: all")
    parser.add_argument("--strategies", dest="only", action="store_const", const=OF_STRATEGIES)
    parser.add_argument("--rounds", type=int, default=5, help="runs of each client (default 5)")
    parser.add_argument("--warmup", type=float, default=0.5, help="seconds (default 0.5)")
    parser.add_argument("--duration", type=float, default=1.5, help="seconds of each run (default 1.5)")
    parser.add_argument("--idle-timeout", type=float, default=0, help="seconds (default 0)")
    action = parser.add_mutually_exclusive_group()
    action.add_argument("--save", action="store_true")
    action.add_argument("--render", action="store_true")
    action.add_argument("--old-build", metavar="PYTHON", help="the interpreter in the old environment")
    return parser.parse_args()


def main() -> None:
    options = _parse()
    if not options.render:
        clients = [client for name in options.only for client in ROWS[name].clients]
        if missing := {each.name for each in clients if not each.is_installed()}:
            message = f"not installed: {', '.join(sorted(missing))}; run pip install --group bench"
            if options.save:
                sys.exit(message)
            print(message, file=sys.stderr)
        commit = report.current_commit() if options.save else ""
        check_commands()
        for name in options.only:
            row = ROWS[name].with_builds(options.old_build) if options.old_build else ROWS[name]
            conditions, samples = run_row(row, options)
            print(report.describe(row.title, samples), flush=True)
            if options.save:
                report.save(name, commit, conditions, samples)
    if options.save or options.render:
        report.update_pages()


if __name__ == "__main__":
    main()
