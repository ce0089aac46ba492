-- Deposits, moves, orders, withdrawals with a change stream, and the withdrawals that `lock` and `watch` leave to the ledger.
--
-- This file handles the usual case: one account or stock, no lock, no expired reservations, and a new idempotency key, if any.
-- It has the same steps as strategies/withdraw_lua.lua, and also appends to the change stream. All other cases continue to
-- the ledger.
-- include ledger/short_path

-- Returns whether the request is a usual one, the buyer of an order, and the `backlog` if there is a change stream. Only the
-- action `move` can have several budgets, tuples or quotas. call.cpp puts all other options before these.
local function read_usual_options(action, lock_token, options)
  if action == 'move' or (lock_token or '') ~= '' then return false end
  if not options then return true end
  local buyer, rest = string.match(options, '^buyer=([^ ]*) ?(.*)')
  local backlog = rest ~= '' and string.match(rest or options, '^stream=yes backlog=(%d+)$')
  return rest == '' or backlog ~= nil, buyer ~= '' and buyer, backlog
end

-- A deposit is allowed even if the balance stays below the floor.
local function is_sufficient(balance, amount, floor)
  return tonumber(amount) >= 0 or balance + amount >= tonumber(floor)
end

-- Returns false if Redis refuses the command.
local function add_to_balance(balance_key, amount)
  return type(redis.pcall('INCRBY', balance_key, amount)) == 'number'
end

local function has_room(stream_key, backlog)
  local length = redis.pcall('XLEN', stream_key)
  return type(length) == 'number' and length < tonumber(backlog)
end

-- The fields of an entry of the change stream, as `append_entry` in ledger/stream.lua writes them. Call this before the first
-- write, because the script ends if TIME is forbidden.
local function make_stream_entry(change)
  local function to_character(code) return string.char(tonumber(code, 16)) end
  local time = redis.call('TIME')
  local now = time[1] .. string.sub('00000' .. time[2], -6, -4)
  local fields = {'strategy', change.action, 'id', change.id, 'at', now}
  local function add_field(name, encoded)
    fields[#fields + 1], fields[#fields + 2] = name, (string.gsub(encoded, '%%(%x%x)', to_character))
  end
  local sku = string.match(change.account, '^(.*)~stock$')
  if change.memo ~= '' then add_field('memo', change.memo) end
  add_field('user', sku or change.account)
  add_field('amount', change.amount)
  add_field('balance', change.has_reservations and '' or change.balance)
  if sku then add_field('kind', 'stock') end
  if change.buyer then add_field('buyer', change.buyer) end
  return fields
end

-- Returns false if Redis refuses the command.
local function record_in_stream(stream_key, fields)
  return not fields or type(redis.pcall('XADD', stream_key, '*', unpack(fields))) == 'string'
end

-- The request. KEYS and ARGV are those of withdraw_lua.lua, but the amount is positive for a deposit. If there is a change
-- stream, it is the last key.
local balance_key, history_key, reservations_key, result_key = unpack(KEYS)
local label, account_name, signed_amount, lowest_balance, max_entries, idempotency_key, result_ttl, memo_text = unpack(ARGV)
local is_usual_request, buyer_name, max_backlog = read_usual_options(label, ARGV[9], ARGV[10])
local stream_key = max_backlog and KEYS[#KEYS]
local has_history, has_id = max_entries ~= '0', (idempotency_key or '') ~= ''
local is_added, history_length, is_recorded  -- how far the writes have come

-- Step 1: read. The unusual keys are the reservations and the stored result. Only the reservations may exist.
local unusual_keys = is_usual_request and redis.pcall('EXISTS', unpack(KEYS, 3, has_id and 4 or 3))
local is_usual = is_usual_request and is_usual_account(unusual_keys, reservations_key)
local old_balance = is_usual and to_balance(redis.pcall('GET', balance_key))

-- Step 2: check.
if old_balance and not is_sufficient(old_balance, signed_amount, lowest_balance) then
  -- The refusal of an order is never stored. Others with an idempotency key continue to the ledger, which stores them.
  local refusal = 'status=insufficient balances=' .. string.format('%.0f', old_balance)
  local is_order = label ~= 'add' and string.find(account_name, '~stock$')
  if is_order then return refusal .. ' unstored=yes' end
  if not has_id then return refusal end
elseif old_balance and (not stream_key or has_room(stream_key, max_backlog)) then
  local new_balance = string.format('%.0f', old_balance + signed_amount)
  local entry = has_history and make_entry(signed_amount, new_balance, label, memo_text, idempotency_key)
  local result = has_id and make_result(account_name, signed_amount, new_balance, memo_text)
  if result and buyer_name then result = result .. ' buyer=' .. buyer_name end
  local stream_entry = stream_key and make_stream_entry({
    action = label, id = idempotency_key, memo = memo_text, account = account_name, buyer = buyer_name,
    amount = signed_amount, balance = new_balance, has_reservations = unusual_keys > 0,
  })

  -- Step 3: add. Step 4: record. Each write runs only if the one before it has succeeded.
  is_added = add_to_balance(balance_key, signed_amount)
  history_length = is_added and record_in_history(history_key, entry)
  local is_trimmed = history_length and trim_history(history_key, history_length, max_entries)
  is_recorded = is_trimmed and record_result(result_key, result, result_ttl)
  if is_recorded and record_in_stream(stream_key, stream_entry) then  -- last, so that it never has to be undone
    return 'status=ok balances=' .. new_balance .. ' amounts=' .. signed_amount
  end
end

-- include ledger/undo
-- include ledger/change

-- If a write was refused, undo the earlier ones. The ledger then fails at the same write, and reports the error.
-- If the stored result cannot be deleted, the balance stays changed, because a repetition would return `ok`.
if is_recorded and has_id and not run_undo({'DEL', result_key}) then
  return partly_applied(read_request(), 'the server has refused XADD, DEL and PEXPIREAT')
end
if history_length and has_history then undo_write('LPUSH', history_key) end
local undo_error = is_added and undo_write('INCRBY', balance_key, signed_amount)
return undo_error or change_in_ledger()
