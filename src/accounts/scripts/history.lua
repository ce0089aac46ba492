-- Replies with the history of one account, the newest entry first.
-- include ledger/run

local function load_history(request)
  request.items = call('LRANGE', request.accounts[1].history_key, '0', digits(request.history_limit - 1))
end

local function report(request)
  return {items = request.items}
end

return (run({load = load_history, from_record = report, only_reads = true}))
