-- The strategy `lua`: this script withdraws. Redis runs no other command while a script runs, so nobody can change the
-- balance between the check and the subtraction. The client sends one EVALSHA, and needs no lock and no retries.
--
-- This file handles the usual case. The ledger, our general code for balances, handles all other cases in the same call, for
-- example a missing account, a repeated request, or money that is reserved.
-- include ledger/formats

-- Returns nil if the account is missing, or its balance is no ordinary integer.
local function read_balance(balance_key)
  return to_balance(redis.pcall('GET', balance_key))
end

local function is_sufficient(balance, negative_amount, lowest_balance)
  return balance + negative_amount >= tonumber(lowest_balance)
end

-- Redis can refuse a write, for example because of an ACL. Then `pcall` returns an error, and these functions return false.
local function subtract(balance_key, negative_amount)
  return type(redis.pcall('INCRBY', balance_key, negative_amount)) == 'number'
end

-- The history is a list of the account's latest changes. Returns its length.
local function record_in_history(history_key, entry)
  if not entry then return 0 end
  local length = redis.pcall('LPUSH', history_key, entry)
  return type(length) == 'number' and length
end

-- If the request is repeated with the same idempotency key, the ledger returns this result, and withdraws nothing.
local function record_result(result_key, result, ttl)
  return not result or not redis.pcall('SET', result_key, result, 'PX', ttl).err
end

-- Only if the history is a tenth too long, which saves most calls of LTRIM.
local function trim_history(history_key, length, max_entries)
  return length <= 1.1 * max_entries or not redis.pcall('LTRIM', history_key, 0, max_entries - 1).err
end

-- The request. `result_key` is sent only with an idempotency key. `negative_amount` is '-3' to withdraw 3.
local balance_key, history_key, _, result_key = unpack(KEYS)
local strategy, account_name, negative_amount, lowest_balance, max_entries, idempotency_key, result_ttl, memo_text, _,
    ledger_options = unpack(ARGV)
local has_history, has_id = max_entries ~= '0', (idempotency_key or '') ~= ''
local is_subtracted, history_length, is_recorded  -- how far the writes have come

-- Step 1: read. In the usual case, none of the keys from the third on exists: the account's reservations, a stored result, and
-- keys which show that the account is copied to a database.
local is_usual = not ledger_options and redis.pcall('EXISTS', unpack(KEYS, 3)) == 0
local old_balance = is_usual and read_balance(balance_key)

-- Step 2: check. With an idempotency key, the ledger must refuse, because it also stores the refusal.
if old_balance and not is_sufficient(old_balance, negative_amount, lowest_balance) then
  if not has_id then return 'status=insufficient balances=' .. string.format('%.0f', old_balance) end
elseif old_balance then
  local new_balance = string.format('%.0f', old_balance + negative_amount)
  local entry = has_history and make_entry(negative_amount, new_balance, strategy, memo_text, idempotency_key)
  local result = has_id and make_result(account_name, negative_amount, new_balance, memo_text)

  -- Step 3: subtract. Step 4: record. Each write runs only if the one before it has succeeded.
  is_subtracted = subtract(balance_key, negative_amount)
  history_length = is_subtracted and record_in_history(history_key, entry)
  is_recorded = history_length and record_result(result_key, result, result_ttl)
  if is_recorded and trim_history(history_key, history_length, max_entries) then
    return 'status=ok balances=' .. new_balance .. ' amounts=' .. negative_amount
  end
end

-- Not the usual case, or a write was refused. These files come last, because Lua spends time on each definition that it reaches.
-- include ledger/undo
-- include ledger/change

-- Redis does not roll a script back. So undo the writes that have succeeded; the ledger then reports the error.
if is_recorded and has_id then undo_write('SET', result_key) end
if history_length and has_history then undo_write('LPUSH', history_key) end
if is_subtracted then undo_write('INCRBY', balance_key, negative_amount) end
return change_in_ledger()
