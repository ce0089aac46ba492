-- The strategy `lua`: this script withdraws. Redis runs no other command while a script runs, so nobody can change the
-- balance between the check and the subtraction. The client sends one EVALSHA, and needs no lock and no retries.
--
-- This file handles the usual case, and then returns. All other cases continue to its last line, which passes the same request
-- to the ledger, our general code for balances. The build replaces each line "-- include" with that file.
-- include ledger/formats

-- Returns nil unless the key holds an integer with at most 15 digits. Lua's numbers are exact for sums of such integers.
local function read_balance(balance_key)
  return to_balance(redis.pcall('GET', balance_key))
end

local function is_sufficient(balance, negative_amount, lowest_balance)
  return balance + negative_amount >= tonumber(lowest_balance)
end

-- The next four functions write. Each returns false if Redis refuses its command, for example because of an ACL.
-- A write that is not needed counts as a success.

local function subtract(balance_key, negative_amount)
  return type(redis.pcall('INCRBY', balance_key, negative_amount)) == 'number'
end

-- The history is a list of the account's latest changes. Returns its new length, or false.
local function record_in_history(history_key, entry)
  if not entry then return 0 end  -- a success: in Lua, 0 counts as true
  local length = redis.pcall('LPUSH', history_key, entry)
  return type(length) == 'number' and length
end

-- Trims only if the history is a tenth too long, which saves most calls of LTRIM.
local function trim_history(history_key, length, max_entries)
  if length <= 1.1 * max_entries then return true end
  return not redis.pcall('LTRIM', history_key, 0, max_entries - 1).err
end

-- If the request is repeated with the same idempotency key, the ledger returns this result, and withdraws nothing.
local function record_result(result_key, result, ttl)
  if not result then return true end
  return not redis.pcall('SET', result_key, result, 'PX', ttl).err
end

-- The request. KEYS are the balance, the history, and then keys that usually do not exist:
-- - the account's reservations,
-- - the stored result, if the request has an idempotency key,
-- - keys that show that recovery is on: then each change must also be logged, which only the ledger does.
-- In ARGV, `negative_amount` is '-3' to withdraw 3, and `label` is the word 'lua', which appears in the history.
local balance_key, history_key, result_key = KEYS[1], KEYS[2], KEYS[4]  -- `result_key` is unused without an idempotency key
local label, account_name, negative_amount, lowest_balance, max_entries, idempotency_key, result_ttl, memo_text = unpack(ARGV)
local needs_ledger = #ARGV > 8  -- further arguments ask for features of the ledger, such as a stream of all changes
local has_history, has_id = max_entries ~= '0', (idempotency_key or '') ~= ''
local is_subtracted, history_length  -- how far the writes have come

-- Step 1: read. In the usual case, none of the keys from the third on exists.
local is_usual = not needs_ledger and redis.pcall('EXISTS', unpack(KEYS, 3)) == 0
local old_balance = is_usual and read_balance(balance_key)

-- Step 2: check.
if old_balance and not is_sufficient(old_balance, negative_amount, lowest_balance) then
  -- With an idempotency key, continue to the ledger, which refuses too, and stores the refusal.
  if not has_id then return 'status=insufficient balances=' .. string.format('%.0f', old_balance) end
elseif old_balance then
  local new_balance = string.format('%.0f', old_balance + negative_amount)
  local entry = has_history and make_entry(negative_amount, new_balance, label, memo_text, idempotency_key)
  local result = has_id and make_result(account_name, negative_amount, new_balance, memo_text)

  -- Step 3: subtract. Step 4: record. Each write runs only if the one before it has succeeded.
  is_subtracted = subtract(balance_key, negative_amount)
  history_length = is_subtracted and record_in_history(history_key, entry)
  local is_trimmed = history_length and trim_history(history_key, history_length, max_entries)
  if is_trimmed and record_result(result_key, result, result_ttl) then  -- last, so that it never has to be undone
    return 'status=ok balances=' .. new_balance .. ' amounts=' .. negative_amount
  end
end

-- The script gets here in an unusual case, if `insufficient` must be stored, or if Redis has refused a write.
-- These files come last, so that the usual case spends no time on defining their functions.
-- include ledger/undo
-- include ledger/change

-- If a write was refused, undo the earlier ones, because Redis does not roll a script back. This file has no code for error
-- replies: the ledger fails at the same write, changes nothing, and reports the error.
if history_length and has_history then undo_write('LPUSH', history_key) end
local undo_error = is_subtracted and undo_write('INCRBY', balance_key, negative_amount)
return undo_error or change_in_ledger()
