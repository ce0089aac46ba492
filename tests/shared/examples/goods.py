"""A stock for the random schedules of recipes."""


class Goods:
    """A stock of one unit, which other customers buy and return."""

    def __init__(self, client, sku):
        self.stock, self._others, self._orders = client.stock(sku), [], 0
        self.stock.set(1)

    def sold(self):
        """Return how many units the payment has taken, if nothing is reserved."""
        return 1 - self.stock.level() - len(self._others)

    def other_buys_or_returns(self):
        self._orders += 1
        if self._others:
            assert self.stock.add(1, self._others.pop())
        elif self.stock.order(1, f"other-{self._orders}"):
            self._others.append(f"return-{self._orders}")
