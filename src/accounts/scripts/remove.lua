-- Deletes accounts, or quotas in one period, with their histories and open reservations. The status says
-- whether the first one existed.
-- include ledger/run

local function remove(request)
  for _, account in ipairs(request.accounts) do account.is_replaced = true end
  return {status = request.accounts[1].existed and 'ok' or 'missing'}
end

return (run({from_balances = remove}))
