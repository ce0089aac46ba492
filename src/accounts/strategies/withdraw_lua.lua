-- The strategy `lua`: this script withdraws. Redis runs no other command while a script runs, so nobody can change the
-- balance between the check and the subtraction. The client sends one EVALSHA, and needs no lock and no retries.
--
-- This file handles the usual case, and then returns. All other cases continue to its last line, which passes the same request
-- to the ledger, our general code for balances. The build replaces each line "-- include" with that file.
-- include ledger/short_path

-- Returns nil unless the key holds an integer with at most 15 digits. Lua's numbers are exact for sums of such integers.
local function read_balance(balance_key)
  return to_balance(redis.pcall('GET', balance_key))
end

local function is_sufficient(balance, negative_amount, lowest_balance)
  return balance + negative_amount >= tonumber(lowest_balance)
end

-- Returns false if Redis refuses the command, for example because of an ACL. So do the writes of step 4, which are in
-- ../ledger/short_path.lua.
local function subtract(balance_key, negative_amount)
  return type(redis.pcall('INCRBY', balance_key, negative_amount)) == 'number'
end

-- The request. KEYS are the balance, the history, and then keys that usually do not exist:
-- - the account's reservations,
-- - the stored result, if the request has an idempotency key,
-- - a key that never exists, so that a cluster refuses the script while it moves the account to another server.
-- In ARGV, `negative_amount` is '-3' to withdraw 3, and `label` is the word 'lua', which appears in the history.
local balance_key, history_key, result_key = KEYS[1], KEYS[2], KEYS[4]  -- `result_key` is unused without an idempotency key
local label, account_name, negative_amount, lowest_balance, max_entries, idempotency_key, result_ttl, memo_text = unpack(ARGV)
local has_history, has_id = max_entries ~= '0', (idempotency_key or '') ~= ''
local is_subtracted, history_length  -- how far the writes have come

-- Step 1: read. In the usual case, none of the keys from the third on exists, except for reservations that are still open.
local is_usual = is_usual_account(redis.pcall('EXISTS', unpack(KEYS, 3)), KEYS[3])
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
