"""The bank as a load test: `locust -f locust/bank.py --headless -u 64 -r 64 --strategy lua`.

Together, the users execute each operation of the plan once. Then the run ends. It prints the expected and the
actual balances and SUCCESS or FAIL, and its exit code is 0 or 1. --processes can be used.
The server is that of `--host redis://…`, REDISLOCK_URL or REDIS_CONN. Other arguments:

    --strategy     STRATEGY     lua (the default), lock, watch or naive
    --plan         PLAN         a plan in TOML, as for `redislock bank`
    --key-prefix   KEY_PREFIX   prefix of all keys; default: REDISLOCK_PREFIX, else redislock
    --max-retries  MAX_RETRIES  watch: retries after a conflict; default: REDISLOCK_MAX_RETRIES, else 20

Afterwards, `redislock balance '{bank}:1'` prints the balance of user 1.
"""

from locust import events

from redislock.demos.locust import PlanUser
from redislock.locust import add_arguments

events.init_command_line_parser.add_listener(add_arguments)


class Customer(PlanUser):
    """Executes operations of the plan."""
