-- Returns the money of expired reservations, and replies with the balance of one account.
-- include ledger/run

local function report(request)
  return {status = request.accounts[1].balance and 'ok' or 'missing', balances = list_balances(request)}
end

local function allow_all_expired(request)
  request.may_return = 1e9
end

local reply = run({from_balances = report})
if not reply.err or string.find(reply.err, '^PARTLYAPPLIED') then return reply end
-- The server refuses writes, for example because it is a replica. Add the money without returning it.
return (run({load = allow_all_expired, from_balances = report, only_reads = true}))
