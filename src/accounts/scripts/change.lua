-- Deposits, moves and orders, and completes the withdrawals that `lock` and `watch` leave to the ledger.
--
-- This file handles the usual case: one account or stock, no lock, no expired reservations, no change stream, and a new
-- idempotency key, if any. It has the same steps as strategies/withdraw_lua.lua. All other cases continue to the ledger.
-- include ledger/short_path

-- Only the action `move` can have several budgets, tuples or quotas. The only usual option is the buyer of an order.
local function is_usual_request(action, lock_token, options)
  if action == 'move' or (lock_token or '') ~= '' then return false end
  return not options or string.find(options, '^buyer=[^ ]*$')
end

-- A deposit is allowed even if the balance stays below the floor.
local function is_sufficient(balance, amount, floor)
  return tonumber(amount) >= 0 or balance + amount >= tonumber(floor)
end

-- Returns false if Redis refuses the command.
local function add_to_balance(balance_key, amount)
  return type(redis.pcall('INCRBY', balance_key, amount)) == 'number'
end

local function with_buyer(result, options)
  local has_buyer = options and options ~= 'buyer='
  return has_buyer and result .. ' ' .. options or result
end

-- The request. KEYS and ARGV are those of withdraw_lua.lua, but the amount is positive for a deposit.
local balance_key, history_key, result_key = KEYS[1], KEYS[2], KEYS[4]
local label, account_name, signed_amount, lowest_balance, max_entries, idempotency_key, result_ttl, memo_text = unpack(ARGV)
local token_of_lock, ledger_options = ARGV[9], ARGV[10]
local needs_ledger = not is_usual_request(label, token_of_lock, ledger_options)
local has_history, has_id = max_entries ~= '0', (idempotency_key or '') ~= ''
local is_added, history_length  -- how far the writes have come

-- Step 1: read.
local is_usual = not needs_ledger and is_usual_account(redis.pcall('EXISTS', unpack(KEYS, 3)), KEYS[3])
local old_balance = is_usual and to_balance(redis.pcall('GET', balance_key))

-- Step 2: check.
if old_balance and not is_sufficient(old_balance, signed_amount, lowest_balance) then
  -- The refusal of an order is never stored. Others with an idempotency key continue to the ledger, which stores them.
  local refusal = 'status=insufficient balances=' .. string.format('%.0f', old_balance)
  local is_order = label ~= 'add' and string.find(account_name, '~stock$')
  if is_order then return refusal .. ' unstored=yes' end
  if not has_id then return refusal end
elseif old_balance then
  local new_balance = string.format('%.0f', old_balance + signed_amount)
  local entry = has_history and make_entry(signed_amount, new_balance, label, memo_text, idempotency_key)
  local result = has_id and with_buyer(make_result(account_name, signed_amount, new_balance, memo_text), ledger_options)

  -- Step 3: add. Step 4: record. Each write runs only if the one before it has succeeded.
  is_added = add_to_balance(balance_key, signed_amount)
  history_length = is_added and record_in_history(history_key, entry)
  local is_trimmed = history_length and trim_history(history_key, history_length, max_entries)
  if is_trimmed and record_result(result_key, result, result_ttl) then
    return 'status=ok balances=' .. new_balance .. ' amounts=' .. signed_amount
  end
end

-- include ledger/undo
-- include ledger/change

-- If a write was refused, undo the earlier ones. The ledger then fails at the same write, and reports the error.
if history_length and has_history then undo_write('LPUSH', history_key) end
local undo_error = is_added and undo_write('INCRBY', balance_key, signed_amount)
return undo_error or change_in_ledger()
