-- Lists the history of one account, or its open reservations: for each the member and the ms until it expires. The action
-- says which.
-- include ledger/run

local function load_items(request)
  local account = request.accounts[1]
  if request.action == 'history' then
    request.items = call('LRANGE', account.history_key, 0, request.history_limit - 1)
    return
  end
  request.items = call('ZRANGEBYSCORE', account.reservations_key, '(' .. request.now_text, '+inf', 'WITHSCORES')
  for i = 2, #request.items, 2 do request.items[i] = digits(request.items[i] - request.now) end
end

local function report(request)
  return {items = request.items}
end

return (run({load = load_items, from_record = report, only_reads = true}))
