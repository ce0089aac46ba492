"""The Locust users of the bank and the flash sale. Define a subclass of one of them in a locustfile."""

from redislock.demos._flash_sale.locust_user import SaleUser
from redislock.demos.bank._locust_user import PlanUser

__all__ = ["PlanUser", "SaleUser"]
