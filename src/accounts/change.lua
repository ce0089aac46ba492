-- Deposits, moves and orders, and completes the withdrawals that `lock` and `watch` leave to the ledger.
--
-- The short path below handles the usual case: one account or stock, no lock, no reservations, no change stream, and a new
-- idempotency key, if any. It works like strategies/withdraw_lua.lua, which explains the fields of the request.
-- include ledger/undo
-- include ledger/short_path

-- Returns nil if the ledger must decide. Only the action `move` can have several budgets, tuples or quotas.
local function read_change()
  local action, account, change, floor, history_limit, id, ttl, memo, lock_token, options = unpack(ARGV)
  if action == 'move' or lock_token and lock_token ~= '' or options and options ~= 'same_memo=yes' then return nil end
  return {
    balance_key = KEYS[1], history_key = KEYS[2], unusual_keys = {unpack(KEYS, 3)}, result_key = KEYS[4],
    action = action, account = account, memo = memo ~= '' and memo, change = change, floor = floor,
    history_limit = tonumber(history_limit), id = id ~= '' and id, ttl = ttl, writes = {}, is_refused = false,
  }
end

-- The ledger stores a refusal that has an id, except that of an order.
local function refuse_briefly(request, balance)
  local is_order = request.action ~= 'add' and string.find(request.account, '~stock$')
  if request.id and not is_order then return nil end
  return 'status=insufficient balances=' .. balance .. (is_order and ' order=yes' or '')
end

-- Returns the reply. Returns nil, and changes nothing, if the ledger must decide.
local function change_briefly(request)
  if not request or redis.pcall('EXISTS', unpack(request.unusual_keys)) ~= 0 then return nil end
  local stored = redis.pcall('GET', request.balance_key)
  local balance, change = to_balance(stored), tonumber(request.change)
  if not balance then return nil end
  if change < 0 and balance + change < tonumber(request.floor) then return refuse_briefly(request, stored) end

  local new_balance = to_text(balance + change)
  local entry = make_entry(request, new_balance)
  try_write(request, 'INCRBY', request.balance_key, request.change)
  local length = entry and try_write(request, 'LPUSH', request.history_key, entry) or 0
  if request.id then try_write(request, 'SET', request.result_key, make_result(request, new_balance), 'PX', request.ttl) end
  if is_too_long(request, length) then try_write(request, 'LTRIM', request.history_key, 0, request.history_limit - 1) end
  if request.is_refused then return nil end
  return 'status=ok balances=' .. new_balance .. ' amounts=' .. request.change
end

local short_reply = change_briefly(read_change())
if short_reply then return short_reply end

-- include ledger/change
return change_in_ledger()
