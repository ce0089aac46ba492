"""Compare each strategy's rate in README's Locust run, where they take turns, with its rate alone.

    python -m bench.turns    measure for about two minutes, and write turns.json

The speed of a machine can change within a minute. So the runs are short, and alternate for several rounds.
The exit code is 1 if the median ratio of a strategy's two rates differs from 1 by more than 20 %. As in
README, no process is bound to a core.
"""

import json
import operator
import re
import shlex
import statistics
import subprocess
import sys
from pathlib import Path
from typing import Any, Final

from bench import machine, report
from bench.figures import ROUNDS, SECONDS, tie
from redislock.testing import TemporaryServer

RESULT: Final = Path(__file__).with_suffix(".json")
TOP: Final = Path(__file__).parents[1]
TOLERANCE: Final = 0.2


def _rates(*arguments: str) -> dict[str, int]:
    """Run README's command with more arguments. Return the rates in redislock's table, by strategy."""
    (readme,) = re.findall(r"`(locust -f locust/.+?)`", (TOP / "README.md").read_text(encoding="utf-8"))
    command = [sys.executable, "-m", *shlex.split(readme), "--autoquit", "0", "--web-port", "0", *arguments]
    done = subprocess.run(command, cwd=TOP, capture_output=True, text=True, timeout=120, check=False)
    if done.returncode != 0:
        raise RuntimeError(f"locust ended with {done.returncode}: {done.stderr[-2000:]}")
    lines = [line for line in done.stderr.splitlines() if line.startswith(("request  ", "withdraw_"))]
    header, *rows = (re.split("  +", line.replace(",", "")) for line in lines)
    return {row[0].removeprefix("withdraw_"): int(row[header.index("rate")]) for row in rows}


def measure(url: str) -> list[dict[str, Any]]:
    """Return the successful withdrawals per second of each strategy, in turns and alone."""
    arguments = ["--host", url]
    rows: list[dict[str, Any]] = [
        {"strategy": strategy, "in_turns": [], "alone": []} for strategy in ("lua", "lock", "watch")
    ]
    for _ in range(ROUNDS):
        in_turns = _rates(*arguments, "-t", f"{SECONDS * len(rows):.0f}s")
        for row in rows:
            strategy = row["strategy"]
            row["in_turns"].append(in_turns[strategy])
            row["alone"].append(
                _rates(*arguments, "--strategies", strategy, "-t", f"{SECONDS:.0f}s")[strategy]
            )
    for row in rows:
        row["ratio"] = round(
            statistics.median(map(operator.truediv, row["in_turns"], row["alone"], strict=True)), 2
        )
        row["tie"] = tie(row["in_turns"], row["alone"])
        print(row, flush=True)
    return rows


def main() -> None:
    commit = report.current_commit()
    with TemporaryServer(port=0) as server:
        rows = measure(server.url)
        conditions = f"{server.name.partition(' (')[0]} over TCP; {machine.describe(pins=False)}"
    largest = max(abs(row["ratio"] - 1) for row in rows)
    result = {
        "commit": commit,
        "conditions": conditions,
        "largest_difference": round(largest, 2),
        "rates": rows,
    }
    RESULT.write_text(f"{json.dumps(result, indent=1)}\n", encoding="utf-8")
    print(f"largest difference: {largest:.0%}")
    sys.exit(int(largest > TOLERANCE))


if __name__ == "__main__":
    main()
