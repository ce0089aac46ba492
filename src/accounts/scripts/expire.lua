-- Changes when an account expires, and keeps its balance, history and reservations. The option `expires_at` is in ms. Without
-- it, the account never expires.
-- include ledger/run

local function expire(request)
  local account = request.accounts[1]
  if not account.balance then return {status = 'missing'} end
  account.has_new_expiry, account.expires_at = true, request.options.expires_at
  return {status = 'ok', balances = list_balances(request)}
end

return (run({from_balances = expire}))
