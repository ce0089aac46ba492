"""Ctrl-C or SIGTERM ends a run of Locust, and the consistency check has counted every request."""

import pytest
from shared.locust.locust_runs import ONLY_LUA, needs_locust, run_locust
from shared.processes.programs import run_python

pytestmark = needs_locust

# An additional locustfile. The signal arrives at the beginning of a method, after the first withdrawals.
CTRL_C_IN = """
import signal
from redislock.locust._outcomes import Recorder, Totals
from locust import events

requests, original = [], {method}
events.request.add_listener(lambda name, **_: requests.append(name))

def press_ctrl_c(*arguments):
    if len(requests) > 20:
        {method} = original
        signal.raise_signal(signal.SIGINT)
    return original(*arguments)

{method} = press_ctrl_c
"""


@pytest.mark.parametrize("method", ["Recorder.money", "Totals.merge"])
def test_check_passes_after_ctrl_c_during_the_counting(server, user, method):
    source = CTRL_C_IN.format(method=method)
    run = run_locust(*ONLY_LUA, "--host", server.url, "--user-id", user, source=source, until=False)
    assert "consistency check: passed\n" in run.log


# An additional locustfile. The signal arrives while a method waits, as if for a slow server.
SIGNAL_DURING = """
import signal, time
from locust.runners import Runner
from redislock.locust._checked_accounts import CheckedAccounts

original = {method}

def send_signal(*arguments):
    {method} = None  # a second call would overlap with this one
    signal.raise_signal(signal.{name})
    time.sleep({seconds})
    return original(*arguments)

{method} = send_signal
"""


@pytest.mark.parametrize("name", ["SIGINT", "SIGTERM"])
@pytest.mark.parametrize("method", ["Runner.stop", "CheckedAccounts.check"])
def test_lost_money_is_reported_after_a_signal_during_the_stop(server, user, method, name):
    source = SIGNAL_DURING.format(method=method, name=name, seconds=0.2)
    arguments = ("WithdrawingUser", "--strategies", "naive", "--host", server.url, "--user-id", user)
    assert run_locust(*arguments, source=source, code=1).log.count("consistency check: lost ") == 1


def test_run_fails_after_ctrl_c_during_the_creation_of_the_accounts(server, user):
    source = SIGNAL_DURING.format(method="CheckedAccounts.open", name="SIGINT", seconds=600)
    run = run_locust(*ONLY_LUA, "--host", server.url, "--user-id", user, source=source, until=False, code=1)
    assert "consistency check: not possible: Locust ended before the check" in run.log


def test_withdrawal_is_counted_after_ctrl_c_at_any_line(run_with_buyer, user):
    lines = run_with_buyer(f"""
import itertools

buyer, plain = Buyer(environment), redislock.Client()
plain.init({user!r}, 10_000)

def withdraw(line):
    lines = itertools.count()

    def trace(frame, *_):
        if frame.f_globals["__name__"].startswith("redislock."):
            if next(lines) == line:
                signal.raise_signal(signal.SIGINT)
            return trace

    sys.settrace(trace)
    buyer.client.withdraw({user!r}, 1)
    sys.settrace(None)
    return next(lines) > line

for line in itertools.count():
    call = gevent.spawn(withdraw, line)
    try:
        assert not call.get(), "Ctrl-C was ignored"
        break
    except KeyboardInterrupt:
        call.join()
    assert recorder.money("Buyer", {user!r}).ok == 10_000 - plain.balance({user!r}) == line + 1
buyer.on_stop()
print(line)
""")
    assert lines > 50


def test_second_ctrl_c_interrupts_a_user_that_never_waits(run_with_buyer):
    survived = run_with_buyer("""
survived = []

def task():
    for number in ("first", "second"):
        try:
            signal.raise_signal(signal.SIGINT)
        except KeyboardInterrupt:
            return
        survived.append(number)

try:
    gevent.spawn(task).join()
except KeyboardInterrupt:
    print(json.dumps(survived))
""")
    assert survived == ["first"]


def test_main_greenlet_is_interrupted_at_once(run_with_buyer):
    assert run_with_buyer("""
try:
    signal.raise_signal(signal.SIGINT)
except KeyboardInterrupt:
    print("true")
""")


@pytest.mark.ci
@pytest.mark.parametrize("handler", ["signal.SIG_IGN", "print"])
def test_program_keeps_its_own_handler(handler):
    run_python(f"""
import signal
signal.signal(signal.SIGINT, {handler})
import redislock.locust
assert signal.getsignal(signal.SIGINT) is {handler}
""")


@pytest.mark.ci
def test_another_thread_can_import_the_package():
    run_python("""
import gevent, locust
gevent.get_hub().threadpool.apply(__import__, ["redislock.locust"])
""")
