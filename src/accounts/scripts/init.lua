-- Sets the balance of one account to the amount, clears its history and ends its reservations. It also creates one period of a
-- quota for `Quota.load`.
--
-- Options: `expires_at` in ms; `if_missing` keeps an existing account. Then the request has a random id, and its record
-- shows a second attempt that the first one has created the account.
-- include ledger/run

local function init(request)
  local account, expires_at = request.accounts[1], request.options.expires_at
  if request.has_other_period or expires_at and tonumber(expires_at) <= request.now then return {status = 'missing'} end
  if account.balance then return {status = 'ok', balances = list_balances(request), created = request.record and 'yes'} end
  account.is_replaced, account.balance, account.expires_at = true, 0, expires_at
  add(account, request.budgets[1].amount)
  if request.options.if_missing then request.new_record = {status = 'ok', operation = 'init'} end
  request.id = nil  -- it is no idempotency key, so the change stream must not show it
  return {status = 'ok', balances = list_balances(request), created = not account.existed and 'yes'}
end

return (run({from_balances = init}))
