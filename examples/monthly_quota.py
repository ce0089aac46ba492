"""Each customer can send a number of mails per calendar month. An upgrade takes effect immediately.

If billing periods begin on another day, pass the subscription's first day: `start=date(2026, 1, 17)`.

Connects to REDISLOCK_URL, else to localhost:6379, where `redislock serve` starts a server.
"""

import uuid

from redislock import Client

PLANS = {"free": 3, "pro": 1000}  # mails per month

client = Client()


def send_mail(customer: str, plan: str) -> bool:
    """Send a mail, unless the customer has used up the quota of this month."""
    quota = client.quota(f"mails:{customer}", PLANS[plan], per="month", tz="Europe/Berlin")
    result = quota.acquire()
    if result:
        print(f"{plan}: sent, {result.remaining} left")  # a real program sends the mail here
    else:
        print(f"{plan}: none left until {result.reset_at:%Y-%m-%d}")
    return result.allowed


def main() -> None:
    customer = f"customer-{uuid.uuid4()}"
    for plan in ("free", "free", "free", "free", "pro"):
        send_mail(customer, plan)


if __name__ == "__main__":
    main()
