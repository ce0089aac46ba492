-- The strategy `lua`: this script withdraws. Redis runs no other command while a script runs, so nobody can change the
-- balance between the check and the subtraction. The client sends one EVALSHA, and needs no lock and no retries.
--
-- The functions below handle the usual case. The ledger, our general code for balances, handles all other cases in the same
-- call, for example a missing account, a repeated request, or money that is reserved.
-- include ledger/undo
-- include ledger/short_path

local function read_withdrawal()
  local action, account, change, floor, history_limit, idempotency_key, ttl, memo, _, options = unpack(ARGV)
  return {
    balance_key = KEYS[1], history_key = KEYS[2],
    -- In the usual case, none of these keys exists: the account's reservations, the result that an earlier request with
    -- this idempotency key has stored, and the keys which show that recovery from a database is switched on.
    unusual_keys = {unpack(KEYS, 3)},
    result_key = KEYS[4],  -- only with an idempotency key
    action = action, account = account, memo = memo ~= '' and memo,  -- for the history and the stored result
    change = change,  -- negative: '-3' withdraws 3
    floor = floor,    -- the lowest allowed balance, usually 0
    history_limit = tonumber(history_limit),
    id = idempotency_key ~= '' and idempotency_key, ttl = ttl,
    options = options,  -- only the ledger knows them, for example that of the change stream
    writes = {}, is_refused = false,  -- for `try_write`
  }
end

-- Returns the balance, or nil if this is not the usual case.
local function read(request)
  if request.options or redis.pcall('EXISTS', unpack(request.unusual_keys)) ~= 0 then return nil end
  return to_balance(redis.pcall('GET', request.balance_key))
end

local function is_sufficient(request, balance)
  return balance + request.change >= tonumber(request.floor)
end

local function subtract(request)
  try_write(request, 'INCRBY', request.balance_key, request.change)
end

-- Adds the withdrawal to the account's history. With an idempotency key, also stores the result for repeated requests.
local function record_withdrawal(request, new_balance, entry)
  local length = entry and try_write(request, 'LPUSH', request.history_key, entry) or 0
  if request.id then try_write(request, 'SET', request.result_key, make_result(request, new_balance), 'PX', request.ttl) end
  if is_too_long(request, length) then try_write(request, 'LTRIM', request.history_key, 0, request.history_limit - 1) end
end

-- Returns the reply. Returns nil, and changes nothing, if the ledger must decide.
local function withdraw(request)
  local balance = read(request)
  if not balance then return nil end
  if not is_sufficient(request, balance) then
    if request.id then return nil end  -- the ledger stores the refusal, so that a repeated request gets it, too
    return 'status=insufficient balances=' .. to_text(balance)
  end
  local new_balance = to_text(balance + request.change)
  local entry = make_entry(request, new_balance)  -- for the history
  subtract(request)
  record_withdrawal(request, new_balance, entry)
  if request.is_refused then return nil end  -- Redis has refused a write, and `try_write` has undone the others
  return 'status=ok balances=' .. new_balance .. ' amounts=' .. request.change
end

local short_reply = withdraw(read_withdrawal())
if short_reply then return short_reply end

-- The ledger is included last, because Lua spends time on each definition that it reaches.
-- include ledger/change
return change_in_ledger()
