-- Reads the balance of one account, for balance.lua and list.lua. Include ledger/run first.

local function report_balance(request)
  return {status = request.accounts[1].balance and 'ok' or 'missing', balances = list_balances(request)}
end

-- Returns the money of expired reservations to the balance. Returns the reply and the request. `load` is optional, as for `run`.
local function read_balance(load)
  local reply, first_request = run({load = load, from_balances = report_balance})
  if not reply.err or string.find(reply.err, '^PARTLYAPPLIED') then return reply, first_request end
  -- The server refuses writes, for example because it is a replica, or the user may only read. Add the money without
  -- returning it.
  local function allow_all_expired(request)
    request.may_return = 1e9
    if load then load(request) end
  end
  return run({load = allow_all_expired, from_balances = report_balance, only_reads = true})
end
