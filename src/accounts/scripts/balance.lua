-- Returns the money of expired reservations, and replies with the balance of one account.
-- include ledger/run
-- include ledger/read_balance

return (read_balance())
