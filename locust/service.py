"""Load on a web service that withdraws money from an account, and a check that it loses no updates.

    uvicorn --app-dir examples demo_app:app &
    locust -f locust/service.py --headless -u 64 -r 64 -t 10s --host http://localhost:8000

At the end, the balance must match the successful withdrawals. If money was lost, the exit code is 1: try
`--withdraw-path /withdraw_naive`. The service can be any other one. These arguments describe its requests:

    --withdraw-path    WITHDRAW_PATH    POST, withdraws; default /withdraw_lua
    --balance-path     BALANCE_PATH     GET, returns the balance, such as 1250 or 12.50; default /balance
    --init-path        INIT_PATH        POST, sets a balance; default /init. Only used if the account does not
                                        exist, or --init-balance is set
    --user-field       USER_FIELD       default userId. If a path contains {user}, the user is only there
    --amount-field     AMOUNT_FIELD     default amount. Amounts are integers, in the unit of the balance
    --balance-field    BALANCE_FIELD    default balance
    --withdraw-fields  WITHDRAW_FIELDS  constant fields of a withdrawal, as JSON: '{"kind": "debit"}'
    --send-as          SEND_AS          json (the default) or query: where the fields of POST requests are
    --refused-codes    REFUSED_CODES    status codes of a refused withdrawal, default 409

2xx is a success, and every other code an error. After a timeout, or a code like 500 or 504, the outcome is
unknown: the check accepts both balances. --user-id, --withdraw-amount, --amount-jitter and --init-balance are
the same as for locustfile.py, but the default account is load-test. Without --init-balance, an existing
account keeps its balance. Certificates are not verified.
"""

from typing import ClassVar

from redislock.locust import ServiceUser


class Customer(ServiceUser):
    """Withdraws from one account without a pause."""

    default_headers: ClassVar[dict[str, str]] = {}  # of all requests, e.g. {"Authorization": "Bearer ..."}
