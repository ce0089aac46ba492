"""Models of budgets and locks, and the random calls that compare redislock with them."""
