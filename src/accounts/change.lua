-- Deposits, moves and orders, and completes the withdrawals that `lock` and `watch` leave to the ledger.
--
-- The short path below handles the usual case: one account or stock, no lock, no reservations, no change stream, and a new
-- idempotency key, if any. It has the same steps as strategies/withdraw_lua.lua, which explains them.
-- include ledger/formats

-- Returns nil if the ledger must refuse: it stores a refusal that has an id, except that of an order.
local function refuse_briefly(action, account, balance, has_id)
  local is_order = action ~= 'add' and string.find(account, '~stock$')
  if has_id and not is_order then return nil end
  return 'status=insufficient balances=' .. balance .. (is_order and ' unstored=yes' or '')
end

-- Returns whether the entry was added, and whether Redis has allowed all commands.
local function add_to_history(history_key, entry, max_entries)
  if not entry then return false, true end
  local length = redis.pcall('LPUSH', history_key, entry)
  if type(length) ~= 'number' then return false, false end
  return true, length <= 1.1 * max_entries or not redis.pcall('LTRIM', history_key, 0, max_entries - 1).err
end

local balance_key, history_key, _, result_key = unpack(KEYS)
local action_name, account_name, signed_amount, lowest_balance, max_entries, request_id, result_ttl, memo_text, token_of_lock,
    ledger_options = unpack(ARGV)
local has_id = (request_id or '') ~= ''
local is_added, is_in_history, is_allowed  -- how far the writes have come

-- Only the action `move` can have several budgets, tuples or quotas. The only usual option is the buyer of an order.
local is_usual = action_name ~= 'move' and (token_of_lock or '') == '' and
    (not ledger_options or string.find(ledger_options, '^buyer=[^ ]*$')) and redis.pcall('EXISTS', unpack(KEYS, 3)) == 0
local stored_balance = is_usual and redis.pcall('GET', balance_key)
local old_balance = to_balance(stored_balance)

if old_balance and tonumber(signed_amount) < 0 and old_balance + signed_amount < tonumber(lowest_balance) then
  local refusal = refuse_briefly(action_name, account_name, stored_balance, has_id)
  if refusal then return refusal end
elseif old_balance then
  local new_balance = string.format('%.0f', old_balance + signed_amount)
  local entry = max_entries ~= '0' and make_entry(signed_amount, new_balance, action_name, memo_text, request_id)
  local result = has_id and make_result(account_name, signed_amount, new_balance, memo_text)
  if result and ledger_options and ledger_options ~= 'buyer=' then result = result .. ' ' .. ledger_options end

  is_added = type(redis.pcall('INCRBY', balance_key, signed_amount)) == 'number'
  if is_added then is_in_history, is_allowed = add_to_history(history_key, entry, max_entries) end
  if is_allowed and result then is_allowed = not redis.pcall('SET', result_key, result, 'PX', result_ttl).err end
  if is_allowed then return 'status=ok balances=' .. new_balance .. ' amounts=' .. signed_amount end
end

-- include ledger/undo
-- include ledger/change

if is_in_history then undo_write('LPUSH', history_key) end
local undo_error = is_added and undo_write('INCRBY', balance_key, signed_amount)
return undo_error or change_in_ledger()
