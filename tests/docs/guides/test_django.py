"""docs/how-to/django.md: only a committed order is charged, and once; a view commits inside its lock."""

import os
import signal
import sqlite3
from contextlib import closing

import pytest
from shared.timing.waiting import wait_until

pytest.importorskip("django")


@pytest.fixture
def start_command(project, start_in_project, own_server):
    """Create a Django project with the files of the page. Return a function that starts its `manage.py`."""
    assert start_in_project("django-admin", "startproject", "mysite", ".").wait(30) == 0
    with (project / "mysite" / "settings.py").open("a", encoding="utf-8") as settings:
        settings.write('INSTALLED_APPS.append("shop")\n')

    def start_command(*arguments):
        url = f"{own_server.url}?timeout=1"
        return start_in_project("python", "manage.py", *arguments, REDISLOCK_URL=url)

    return start_command


@pytest.fixture
def manage(start_command):
    """Run a command of `manage.py` with tables for the orders."""

    def manage(*arguments):
        assert start_command(*arguments).wait(30) == 0

    manage("migrate", "--run-syncdb")
    return manage


def statuses(project):
    with closing(sqlite3.connect(project / "db.sqlite3")) as db:
        return [status for (status,) in db.execute("SELECT status FROM shop_order ORDER BY cents")]


def test_commands_print_what_the_page_says(page, project, start_command, start_in_project):
    assert start_in_project("sh", "-ec", page("django.md")["sh"][0]).wait(60) == 0
    assert (project / "output.txt").read_text().endswith("\nkilled\n5000\n4010\n")
    assert statuses(project) == ["paid"]


def test_order_is_charged_only_after_the_commit(project, manage, bank):
    program = """
from django.db import transaction
from shop.orders import client, place_order

try:
    with transaction.atomic():
        place_order("alice", 1)
        raise InterruptedError
except InterruptedError:
    pass

with transaction.atomic():
    order = place_order("alice", 990)
    assert (order.status, client.balance("alice")) == ("new", 5000)
assert order.status == "paid"
assert place_order("alice", 4500).status == "refused"
"""
    manage("shell", "-c", program)
    bank.deposit("alice", 1000)
    manage("charge_orders")
    assert statuses(project) == ["paid", "refused"]
    assert bank.balance("alice") == 5010


@pytest.mark.redis_6
def test_partly_applied_charge_is_not_repeated(project, manage, bank, own_raw):
    own_raw.zadd(bank.keys("alice")["reservations"], {"45 expired": 1})
    own_raw.execute_command("ACL", "SETUSER", "default", "-incrby", "-zadd")
    manage("shell", "-c", "from shop.orders import place_order; place_order('alice', 990)")
    own_raw.execute_command("ACL", "SETUSER", "default", "+@all")
    manage("charge_orders")
    assert (statuses(project), bank.balance("alice")) == (["broken"], 5000)


def test_refunded_order_is_not_charged_again(project, manage, start_command, bank, raw):
    program = """
import os, signal
from shop.orders import client, place_order

withdraw = client.withdraw

def withdraw_refund_and_die(customer, cents, **options):
    withdraw(customer, cents, **options)
    client.refund(customer, options["idempotency_key"], idempotency_key="undo")
    os.kill(os.getpid(), signal.SIGKILL)

place_order("alice", 10)
type(client).withdraw = staticmethod(withdraw_refund_and_die)
place_order("alice", 990)
"""
    assert start_command("shell", "-c", program).wait(30) == -signal.SIGKILL
    assert statuses(project) == ["paid", "new"]
    manage("charge_orders")
    raw.delete(*raw.keys("*:once:*"))  # 30 days later
    manage("shell", "-c", "from shop.orders import Order, charge; list(map(charge, Order.objects.all()))")
    assert (statuses(project), bank.balance("alice")) == (["paid", "refunded"], 4990)


@pytest.mark.timing
def test_charge_without_a_reply_is_repeated(project, manage, start_command, bank, own_server):
    program = f"""
import os, signal
from django.db import connection
from shop.orders import place_order

assert place_order("alice", 10).status == "paid"
os.kill({own_server.pid}, signal.SIGSTOP)
assert place_order("alice", 100).status == "new"
os.kill({own_server.pid}, signal.SIGCONT)

assert place_order("alice", 200).status == "paid"

def die_before_the_status_is_saved(execute, sql, *arguments):
    if sql.startswith("UPDATE"):
        os.kill(os.getpid(), signal.SIGKILL)
    return execute(sql, *arguments)

with connection.execute_wrapper(die_before_the_status_is_saved):
    place_order("alice", 990)
"""
    try:
        assert start_command("shell", "-c", program).wait(30) == -signal.SIGKILL
    finally:
        os.kill(own_server.pid, signal.SIGCONT)
    assert "OutcomeUnknownError" in (project / "output.txt").read_text()
    wait_until(lambda: bank.balance("alice") < 4000)  # Redis has received the request of the killed process
    assert statuses(project) == ["paid", "new", "paid", "new"]
    for command in [start_command("charge_orders") for _ in range(2)]:
        assert command.wait(30) == 0
    assert statuses(project) == ["paid"] * 4
    assert bank.balance("alice") == 5000 - 10 - 100 - 200 - 990


# --- a lock in a view

URLS = """
from django.db import transaction
from django.urls import path
from django.utils.decorators import method_decorator
from django.views import View
from shop.views import join_testers

class JoinTesters(View):
    @method_decorator(transaction.non_atomic_requests)
    def dispatch(self, request):
        return super().dispatch(request)

    def post(self, request):
        return join_testers(request)

urlpatterns = [
    path("function", join_testers),
    path("class", JoinTesters.as_view()),
    path("hidden", lambda request: join_testers(request)),  # like a decorator above non_atomic_requests
]
"""

USERS = """
import django, pytest
django.setup()
from django.contrib.auth.models import Group, User
from django.db import connection
from django.test import Client

def log_in(name):
    browser = Client(headers={"host": "localhost"})
    browser.force_login(User.objects.create(username=name))
    return browser

alice, bob = log_in("alice"), log_in("bob")
testers = Group.objects.create(name="testers").user_set
testers.set(User.objects.bulk_create(User(username=f"tester{number}") for number in range(99)))
"""


@pytest.fixture
def run_with_users(project, manage, start_in_project):
    """Turn on ATOMIC_REQUESTS. Return a function that runs a program after the code in `USERS`."""
    with (project / "mysite" / "settings.py").open("a", encoding="utf-8") as settings:
        settings.write('DATABASES["default"]["ATOMIC_REQUESTS"] = True\n')
    (project / "mysite" / "urls.py").write_text(URLS, encoding="utf-8")

    def run(program):
        python = start_in_project("python", "-c", USERS + program, DJANGO_SETTINGS_MODULE="mysite.settings")
        assert python.wait(30) == 0, (project / "output.txt").read_text()

    return run


@pytest.mark.parametrize("view", ["function", "class"])
def test_view_holds_its_lock_until_the_commit(view, run_with_users):
    run_with_users(f"""
from concurrent.futures import ThreadPoolExecutor

commit = connection.commit
second_requests = []

def commit_after_a_second_request():
    with ThreadPoolExecutor() as pool:
        second_requests.append(pool.submit(bob.post, "/{view}").result().status_code)
    connection.commit = commit
    commit()

connection.commit = commit_after_a_second_request
assert alice.post("/{view}").status_code == 200
assert second_requests == [409]
assert bob.post("/{view}").status_code == 403
assert testers.count() == 100
""")


def test_view_refuses_to_run_in_the_transaction_of_the_request(run_with_users):
    run_with_users("""
with pytest.raises(RuntimeError, match="durable"):
    alice.post("/hidden")
assert testers.count() == 99
""")
