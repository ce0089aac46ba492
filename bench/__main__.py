"""Measure redislock and other clients, and print the results.

    pip install . && pip install --group bench   install redislock and the other clients
    python -m bench                              run all groups of benchmarks, which takes about an hour
    python -m bench --groups readme locks        run only these groups
    python -m bench --groups locks --save        also save each group when it has finished
    python -m bench --only asyncio gevent        run only these benchmarks, which cannot be saved
    python -m bench --render                     write the saved results into README and docs

The benchmarks of a group take turns. If a group fails, the others still run, and the exit code is 1.
The group `hardening` is skipped unless --without-hardening names the interpreter of a build without the
hardening flags. The group `contention` needs a hard limit of at least 5,200 open files.

Compare two builds, for example before and after a change:

    git worktree add ../old COMMIT && python -m venv ../old/.venv && ../old/.venv/bin/pip install ../old
    python -m bench --only sync asyncio --rounds 15 --old-build ../old/.venv/bin/python

If other programs use the machine, use --idle-timeout 60: each run then waits up to a minute until it is idle.
"""

import argparse
import sys
import traceback

from bench import figures, report
from bench.rows import GROUPS, ROWS, Row
from bench.runner import check_commands, run_group


def _parse() -> argparse.Namespace:
    listing = []
    for group, rows in GROUPS.items():
        listing += [f"group {group}:", *(f"  {name:<20} {row.title}" for name, row in rows.items())]
    parser = argparse.ArgumentParser(
        prog="python -m bench",
        description=__doc__,
        epilog="\n".join(listing),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    choice = parser.add_mutually_exclusive_group()
    choice.add_argument("--groups", nargs="+", choices=GROUPS, metavar="GROUP", help="default: all")
    choice.add_argument("--only", nargs="+", choices=ROWS, metavar="BENCHMARK")
    parser.add_argument("--rounds", type=int, default=figures.ROUNDS, help="default %(default)s")
    parser.add_argument("--warmup", type=float, default=0.3, help="seconds (default %(default)s)")
    parser.add_argument(
        "--duration", type=float, default=figures.SECONDS, help="seconds of each run (default %(default)s)"
    )
    parser.add_argument("--without-hardening", metavar="PYTHON", help="for the group hardening")
    parser.add_argument("--idle-timeout", type=float, default=0, help="seconds (default 0)")
    action = parser.add_mutually_exclusive_group()
    action.add_argument("--save", action="store_true")
    action.add_argument("--render", action="store_true")
    action.add_argument("--old-build", metavar="PYTHON", help="the interpreter in the old environment")
    options = parser.parse_args()
    if options.save and options.only:
        parser.error("--save needs whole groups: use --groups instead of --only")
    return options


def _measure(rows: dict[str, Row], options: argparse.Namespace) -> None:
    """Run the benchmarks in turns, print their results, and save them if wanted."""
    if options.old_build:
        rows = {name: row.with_builds(options.old_build) for name, row in rows.items()}
    clients = [client for row in rows.values() for client in row.clients]
    if not options.without_hardening and not all(client.hardened for client in clients):
        print(f"skipped: {' '.join(rows)}; pass --without-hardening", file=sys.stderr)
        return
    if missing := {client.name for client in clients if not client.is_installed()}:
        message = f"not installed: {', '.join(sorted(missing))}; run pip install --group bench"
        if options.save:
            sys.exit(message)
        print(message, file=sys.stderr)
    commit = report.current_commit() if options.save else ""
    for name, measurement in run_group(rows, options).items():
        if options.save:
            report.save(name, commit, measurement.conditions, measurement.samples)
        print(report.describe(rows[name].title, measurement.samples), flush=True)


def main() -> None:
    options = _parse()
    if options.render:
        report.update_pages()
        return
    check_commands()
    if options.only:
        _measure({name: ROWS[name] for name in options.only}, options)
        return
    failed = []
    for group in options.groups or GROUPS:
        try:
            _measure(GROUPS[group], options)
        except Exception:  # noqa: BLE001  # the other groups still run
            traceback.print_exc()
            failed.append(group)
    if failed:
        sys.exit(f"some groups have failed; repeat them with --groups {' '.join(failed)}")


if __name__ == "__main__":
    main()
