"""The flash sale as a load test: `locust -f locust/flash_sale.py --headless -u 40 -r 40 --strategy lua`.

Together, the users send a fixed number of orders for one item. Then the run ends. It prints the sold and the
remaining units, and its exit code is 1 if the item was oversold. With --processes, each process is a replica.
The server is that of `--host redis://…`, REDISLOCK_URL or REDIS_CONN. Other arguments:

    --strategy        STRATEGY        lua (the default), lock, watch or naive
    --stock           STOCK           units for sale, default 10
    --orders          ORDERS          total number of orders, default 40
    --per-user-limit  PER_USER_LIMIT  lua: maximum units per customer, default no limit
    --sku             SKU             name of the item, default flash-sale
    --key-prefix      KEY_PREFIX      prefix of all keys; default: REDISLOCK_PREFIX, else redislock
    --max-retries     MAX_RETRIES     watch: retries after a conflict; default: REDISLOCK_MAX_RETRIES, else 20

The orders remain in the change stream with the name of the item. This command moves them into a database:

    redislock relay --stream flash-sale --once --database sqlite:///orders.db
"""

from locust import events

from redislock.demos.locust import SaleUser
from redislock.locust import add_arguments

events.init_command_line_parser.add_listener(add_arguments)


class Customer(SaleUser):
    """Sends orders."""
