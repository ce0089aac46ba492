"""The server of functions like `redislock.init` outside a user."""

import pytest
from shared.locust.locust_runs import balance_of, in_one_and_two_processes, needs_locust, run_locust
from shared.locust.locust_site import wait_until

pytestmark = needs_locust

NOWHERE = "redis://127.0.0.1:1"

# The listeners are older than those of redislock.
LISTENERS = """
from locust import events, task
import redislock

@events.init.add_listener
def on_init(environment, **_):
    if environment.host:
        redislock.init("at init", 1)

events.test_start.add_listener(lambda **_: redislock.init("at start", 2))
events.test_stop.add_listener(lambda **_: redislock.init("at stop", 3))

from redislock.locust import RedisLockUser, add_arguments

events.init_command_line_parser.add_listener(add_arguments)

class Reader(RedisLockUser):
    tasks = [lambda user: user.client.health()]
"""


@in_one_and_two_processes
def test_listeners_use_the_host_and_the_prefix_and_are_not_measured(server, user, processes):
    arguments = "--host", server.url, "--key-prefix", user, *processes
    run = run_locust(*arguments, file=None, source=LISTENERS, REDIS_CONN=NOWHERE)
    assert [balance_of(server, f"at {each}", prefix=user) for each in ("init", "start", "stop")] == [1, 2, 3]
    assert set(run.requests) == {"health"}


@pytest.mark.ci
@pytest.mark.parametrize("workers", [0, 1])
def test_listeners_use_the_host_in_the_web_ui(start, server, own_server, user, tmp_path, workers):
    (tmp_path / "file.py").write_text(LISTENERS, encoding="utf-8")
    site = start("--key-prefix", user, locustfile=tmp_path / "file.py", workers=workers, REDIS_CONN=NOWHERE)
    site.post("/swarm", user_count=1, spawn_rate=1, host=own_server.url)
    wait_until(lambda: site.ok("health"))
    assert [balance_of(each, "at start", prefix=user) for each in (server, own_server)] == [None, 2]
    assert "Traceback" not in site.log.read_text()


def test_classes_must_agree_and_other_classes_change_nothing(run_with_buyer, server, user):
    run_with_buyer(f"""
import locust

class Payer(RedisLockUser):
    pass

def refusal():
    try:
        redislock.init({user!r}, 1)
    except redislock.ConfigurationError as error:
        return str(error)

Environment(user_classes=[Buyer, Payer]).create_local_runner()
Payer.host = "redis://bob:secret@127.0.0.1:1"
assert all(each in refusal() for each in ("Buyer", "Payer", "make_client")) and "secret" not in refusal()
Payer.host, Payer.client_options = {server.url!r}, dict(prefix={user!r})
assert refusal()
Buyer.client_options = dict(prefix={user!r}, max_retries=1)
assert not refusal() and redislock.balance({user!r}) == 1
Environment(user_classes=[locust.User], host="http://localhost").create_local_runner()
assert redislock.balance({user!r}) is None
""")
