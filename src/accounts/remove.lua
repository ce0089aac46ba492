-- Deletes one account, or a quota in one period, with its history and its open reservations, whatever their types.
-- include ledger/run

local function remove(request)
  local account = request.accounts[1]
  account.is_replaced = true
  return {status = account.existed and 'ok' or 'missing'}
end

return (run({from_balances = remove}))
