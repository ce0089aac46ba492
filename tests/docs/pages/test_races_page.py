"""docs/how-to/races.md and README: the reports are what `race` prints, and the corrections pass."""

import re
from pathlib import Path

import pytest
from shared.processes.nested_pytest import run_pytest

TOP = Path(__file__).parents[3]
# tests/docs/guides/test_races.py runs the files of the section "PostgreSQL".
PAGE, _ = (TOP / "docs" / "how-to" / "races.md").read_text(encoding="utf-8").split("\n## PostgreSQL\n")
CODE = "\n".join(re.findall(r"^```python\n(.*?)^```$", PAGE, re.MULTILINE | re.DOTALL))
REPORTS = dict(re.findall(r"^def (test_\w+)[^`]*```\n\n```text\n([^`]*)```", PAGE, re.MULTILINE))
CORRECT = [name for name in re.findall(r"^def (test_\w+)", CODE, re.MULTILINE) if name not in REPORTS]
assert REPORTS  # pytest would skip a test without parameters
assert CORRECT

# The page omits the first line and the end of these reports.
HEADING = "no serial order gives these results and data"
ENDS = {
    "test_lock": """\
A was paused at step 3 until its lock had expired, and then continued.
What usually prevents this: a script that writes only if the caller still holds the lock, or a fencing token.
To switch this fault off, pass faults=['lost_reply', 'crash'].

Repeat it with order="AAAA~BBBBBAA"
""",
    "test_script": """\
The reply to step 1 was lost, and the client sent the command again.
What usually prevents this: an idempotency key that is stored in the same script or transaction as the change.
To switch this fault off, pass faults=['crash', 'pause'].

Repeat it with order="AA?ABB"
""",
    "test_repeated_webhook": """\
A crashed at step 2, and could not finish or clean up.
What usually prevents this: steps that are each safe to repeat, and a repetition that runs all of them.
To switch this fault off, pass faults=['lost_reply', 'pause'].

Repeat it with order="AAA!BB"
""",
}


@pytest.fixture
def names(race, monkeypatch, close_redis_py):
    monkeypatch.setitem(type(race).__call__.__kwdefaults__, "timeout", 60)  # for slow machines
    names = {}
    exec(CODE, names)
    return names


@pytest.mark.ci
@pytest.mark.parametrize("name", REPORTS)
def test_report(race, names, name):
    with pytest.raises(AssertionError) as failure:
        names[name](race)
    expected = f"{HEADING}\n\n{REPORTS[name]}\n{ENDS[name]}" if name in ENDS else REPORTS[name]
    assert f"{failure.value}\n" == expected


@pytest.mark.ci
@pytest.mark.parametrize("name", CORRECT)
def test_correct_program_passes(race, names, name):
    names[name](race)


@pytest.mark.ci
def test_repeated_webhook_passes_without_the_option(race, names):
    exec(CODE.replace(", repeat=True", ""), names)
    names["test_repeated_webhook"](race)


def test_blocks_of_readme_run_in_files_of_their_own(tmp_path):
    section = (TOP / "README.md").read_text(encoding="utf-8").split("\n## pytest\n")[1]
    code, report, corrected = re.findall(r"^```\w+\n(.*?)^```$", section, re.MULTILINE | re.DOTALL)[:3]
    with_set = code.replace('r.decrby("stock", 1)', 'r.set("stock", stock - 1)')
    files = {
        "test_shop.py": code,
        "test_set.py": with_set.replace("test_last_ticket", "test_with_set"),
        "test_corrected.py": corrected,
        "test_naive.py": corrected.replace("withdraw_lua", "withdraw_naive"),
    }
    for name, text in files.items():
        (tmp_path / name).write_text(text, encoding="utf-8")
    result = run_pytest(*files, cwd=tmp_path)
    result.assert_outcomes(passed=1, failed=3)
    result.stdout.fnmatch_lines([f"E *{line}" for line in report.splitlines()])
    result.stdout.fnmatch_lines(["*_ test_with_set _*", "E *no serial order*", "E *A  SET stock 0 -> OK"])
    result.stdout.fnmatch_lines(["*_ test_last_ticket_corrected _*", "E *no serial order*"])
    result.stdout.fnmatch_lines(["PASSED test_corrected.py::*"])
