"""docs/how-to/locks.md, "Scheduled jobs": each job runs once, on one of three machines."""

import signal
import sys
from multiprocessing.connection import wait

import pytest

MACHINES = 3


@pytest.fixture
def code(page):
    """Return a program of the page by its name. Its lease is 1 s, so that the tests are short."""

    def find(name):
        (found,) = (each for each in page("locks.md")["python"] if each.startswith(f"# {name}\n"))
        changed = found.replace("ttl=", "lease=1, ttl=").replace('lock("mailbox"', 'lock("mailbox", lease=1')
        assert changed != found
        return changed

    return find


def first_to_print(programs):
    """Wait until a program prints a line. Return the program and the line."""
    output = wait([each.stdout for each in programs], 30)[0]
    (program,) = (each for each in programs if each.stdout is output)
    return program, output.readline()


def test_report_is_sent_once_a_day(code, start_python):
    programs = [start_python(code("report.py")) for _ in range(MACHINES)]
    outputs = [each.communicate(timeout=30)[0] for each in programs]
    assert sorted(map(len, outputs))[:-1] == [0] * (MACHINES - 1), outputs
    assert "sending the report of 2" in max(outputs)
    late = start_python(code("report.py"))
    assert late.communicate(timeout=30)[0] == ""
    assert {each.returncode for each in [*programs, late]} == {0}


@pytest.fixture
def project(tmp_path):
    return tmp_path


def test_job_can_use_a_process_pool(code, start_in_project, project):
    in_pool = "\n    from concurrent.futures import ProcessPoolExecutor"
    in_pool += "\n    with ProcessPoolExecutor(1) as pool: print(pool.submit(abs, -7).result())"
    (project / "report.py").write_text(code("report.py").replace("  # here: your job", in_pool))
    assert start_in_project(sys.executable, "report.py").wait(30) == 0
    assert (project / "output.txt").read_text().splitlines()[1:] == ["7"]


def test_another_machine_starts_the_job_again_if_the_first_one_dies(code, start_python):
    waits = code("report.py").replace("  # here: your job", "; input()")
    programs = [start_python(waits) for _ in range(MACHINES)]
    first, _ = first_to_print(programs)
    first.kill()
    programs.remove(first)
    second, line = first_to_print(programs)
    assert line.startswith("sending")
    programs.remove(second)
    assert second.communicate("the job is done\n", timeout=30)[0] == ""
    assert programs[0].communicate(timeout=30)[0] == ""


def test_each_machine_tries_a_job_that_fails_and_later_starts_try_again(code, start_python):
    fails = code("report.py").replace("  # here: your job", "; raise OSError('no paper')")
    for program in [start_python(fails) for _ in range(MACHINES)]:
        assert "OSError: no paper" in program.communicate(timeout=30)[0]
    assert start_python(code("report.py")).communicate(timeout=30)[0].startswith("sending")


def test_job_does_not_run_without_redis_but_at_a_later_start(code, start_python, own_server):
    own_server.kill()
    output = start_python(code("report.py")).communicate(timeout=30)[0]
    assert "redislock.ConnectionError" in output
    assert "sending" not in output
    own_server.start()
    assert start_python(code("report.py")).communicate(timeout=30)[0].startswith("sending")


def test_apscheduler_on_several_machines_runs_the_job_once(code, start_python):
    pytest.importorskip("apscheduler")
    each_second = code("jobs.py").replace("hour=2", "second='*'")
    each_second = each_second.replace("    send_report(", "    print('started'); send_report(")
    programs = [start_python(each_second) for _ in range(MACHINES)]
    lines = [each.stdout.readline() for _ in range(3) for each in programs]
    (report,) = (each for each in lines if each != "started\n")
    assert report.startswith("sending the report of 2")


def test_another_machine_continues_if_the_one_with_the_lock_stops(code, start_python):
    often = code("poller.py").replace("wait(60)", "wait(0.1)")
    programs = [start_python(often) for _ in range(MACHINES)]
    first, _ = first_to_print(programs)
    programs.remove(first)
    assert not wait([each.stdout for each in programs], 1.5)  # longer than the lease
    first.send_signal(signal.SIGSTOP)
    second, _ = first_to_print(programs)
    first.send_signal(signal.SIGCONT)
    assert "LockLostError" in first.communicate(timeout=30)[0]
    programs.remove(second)
    second.kill()
    assert first_to_print(programs)[0] is programs[0]
