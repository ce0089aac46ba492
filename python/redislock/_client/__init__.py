"""The clients and their budgets (accounts, stocks and quotas), and the default client of the package."""
