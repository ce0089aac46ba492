-- The third phase: lists the writes for what the second one has decided, and then applies them. So each read in this file sees
-- the data from before the request.

local function add_write(request, command)
  request.writes[#request.writes + 1] = command
end

-- Sets the balance, and its expiry if it has one. The key can have any type.
local function save_value(request, account)
  add_write(request, {'SET', account.balance_key, digits(account.balance)})
  if account.expires_at then add_write(request, {'PEXPIREAT', account.balance_key, account.expires_at}) end
end

-- 'CHANGE BALANCE TIME ACTION:MEMO ID'; the last two are optional.
local function history_entry(request, change, balance)
  local action = request.memo and request.action .. ':' .. request.memo or request.action
  local entry = digits(change) .. ' ' .. digits(balance) .. ' ' .. request.now_text .. ' ' .. action
  return request.id and entry .. ' ' .. request.id or entry
end

-- The history expires with its account. An empty list cannot have an expiry, so it gets one entry.
local function save_expiry_of_history(request, account, is_empty)
  if is_empty then add_write(request, {'LPUSH', account.history_key, history_entry(request, 0, account.balance)}) end
  add_write(request, {'PEXPIREAT', account.history_key, account.expires_at})
end

-- The mark lets later load tests overwrite an account. So only a load test that creates the account sets it, and only the
-- `init` of a load test keeps it.
local function save_mark(request, account)
  local key = request.mark_key
  if request.options.mark == 'none' or not account.balance then return add_write(request, {'DEL', key}) end
  if account.existed then return end
  add_write(request, {'SET', key, '1'})
  if account.expires_at then add_write(request, {'PEXPIREAT', key, account.expires_at}) end
end

-- For `init` and `delete`: replaces the account with its history and reservations. A full server refuses the SET of `init`.
local function save_replacement(request, account)
  if account.balance then save_value(request, account) else add_write(request, {'DEL', account.balance_key}) end
  add_write(request, {'DEL', account.reservations_key})
  add_write(request, {'DEL', account.history_key})
  if account.expires_at and not account.is_quota then save_expiry_of_history(request, account, true) end
  if request.mark_key then save_mark(request, account) end
end

-- For `expire`. The reservations remain until the last one has ended.
local function save_expiry(request, account)
  local set, time = account.reservations_key, account.expires_at
  local _, last = unpack(call('ZRANGE', set, '-1', '-1', 'WITHSCORES'))
  save_value(request, account)
  if last then add_write(request, time and {'PEXPIREAT', set, digits(math.max(time, last))} or {'PERSIST', set}) end
  if time then return save_expiry_of_history(request, account, call('LLEN', account.history_key) == 0) end
  add_write(request, {'PERSIST', account.history_key})
end

local function is_removed(account, member)
  for _, removed in ipairs(account.removed) do
    if removed == member then return true end
  end
  return false
end

-- Adds a reservation to the sorted set, or lets it last longer.
local function save_member(request, account)
  local key, member = account.reservations_key, account.member
  if not account.reserved_until and call('ZSCORE', key, member) and not is_removed(account, member) then
    -- The member exists without a record: Redis has evicted it (`maxmemory`), and the request was repeated. The money is
    -- reserved already, so do not subtract it again. If the amount differs, both reservations count until they expire.
    account.balance = account.balance + account.reserved
    request.new_record.balances = list_balances(request)
  end
  add_write(request, {'ZADD', key, digits(account.new_until), member})
end

-- If the account expires, its sorted set remains until both the account and the last reservation have expired.
local function save_expiry_of_set(request, account)
  local key, needed = account.reservations_key, call('PTTL', account.balance_key)
  if account.balance and not account.stored_balance then  -- `save_balance` creates the key
    needed = account.ends_at and account.ends_at - request.now or -1
  end
  if needed == -1 then return end
  needed = math.max(needed, account.new_until - request.now)
  local left = call('PTTL', key)
  if left >= needed and #account.removed == 0 then return end  -- a set that loses all its members loses its expiry
  add_write(request, {'PEXPIREAT', key, digits(request.now + math.max(needed, left))})
end

local function save_balance(request, account)
  local key, difference = account.balance_key, account.balance - (account.stored_balance or 0)
  if difference == 0 then return end
  add_write(request, {'INCRBY', key, digits(difference)})
  local is_first_use_of_period = account.ends_at and not account.stored_balance
  if is_first_use_of_period then add_write(request, {'PEXPIREAT', key, account.ends_at}) end
end

local function save_history(request, account)
  local key = account.history_key
  add_write(request, {'LPUSH', key, history_entry(request, account.added, account.balance)})
  local trim = trim_history(key, call('LLEN', key), request.history_limit)
  if trim then add_write(request, trim) end
end

-- A full server checks only the first write of a script, and always allows ZREM. So a request that ends a reservation begins
-- with ZREM, even if it has no member to remove.
local function save_removals(request, account)
  if #account.removed > 0 then
    add_write(request, {'ZREM', account.reservations_key, unpack(account.removed)})
  elseif request.ends_reservation and #request.writes == 0 then
    add_write(request, {'ZREM', account.reservations_key, ''})
  end
end

local function save_account(request, account)
  if account.is_replaced then return save_replacement(request, account) end
  save_removals(request, account)
  if account.has_new_expiry then return save_expiry(request, account) end
  if account.new_until then save_member(request, account) end
  if account.balance then save_balance(request, account) end
  if account.new_until then save_expiry_of_set(request, account) end
  if account.balance and account.added ~= 0 and request.history_limit ~= 0 and not account.is_quota then
    save_history(request, account)
  end
end

-- Stores the record for each budget; never for a shorter time than before.
local function save_record(request, text)
  for _, budget in ipairs(request.budgets) do
    local key = budget.last.record_key
    local left = budget.last.has_record and call('PTTL', key) or 0
    add_write(request, {'SET', key, text, 'PX', left > tonumber(request.ttl) and digits(left) or request.ttl})
  end
end

local function save_stream_entry(request)
  local fields = make_stream_entry(request)
  if not fields then return end
  if not request.options.backlog then call('XLEN', request.stream_key) end  -- only to find a wrong type
  add_write(request, {'XADD', request.stream_key, '*', unpack(fields)})
end

-- Returns the reply.
local function save_only_stream_entry(request, result)
  save_stream_entry(request)
  return apply_writes(request.writes) or encode(result)
end

-- Returns the reply.
local function save(request, result)
  for _, account in ipairs(request.accounts) do save_account(request, account) end
  local record = request.new_record and encode(request.new_record)
  if record then save_record(request, record) end
  if request.stream_key then save_stream_entry(request) end
  local failure = apply_writes(request.writes)
  if failure then stop(failure) end

  local reply = result == request.new_record and record or encode(result)
  return request.is_replayed and reply .. ' replayed=yes' or reply
end
