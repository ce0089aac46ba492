"""The flash sale: several processes sell one small stock, and a relay moves the orders into a database."""
