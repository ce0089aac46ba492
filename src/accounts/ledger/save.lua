-- The third phase: writes what the second one has decided.
--
-- Redis does not roll scripts back. So each write comes with a command that undoes it, in case Redis refuses a later one,
-- for example because of an ACL. A full server checks only the first write of a script, and always allows ZREM and DEL.

-- `undo` is nil if undoing an earlier write of the same key also undoes this one.
local function write(request, command, undo)
  local reply = call(unpack(command))
  request.undo[#request.undo + 1] = undo
  return reply
end

-- For commands that cannot be undone: they run after all others. `trial` is the same command without an effect.
local function write_last(request, command, trial)
  call(unpack(trial))
  request.last_writes = request.last_writes or {}
  request.last_writes[#request.last_writes + 1] = command
end

local function succeeds(...)
  local reply = redis.pcall(...)
  return type(reply) ~= 'table' or not reply.err
end

-- Returns false if Redis refuses the command. But the ACL may allow another one with the same effect.
local function run_undo(undo)
  for position, argument in ipairs(undo) do  -- some versions of Redis would turn a large number into '1e+8'
    if type(argument) == 'number' then undo[position] = digits(argument) end
  end
  if succeeds(unpack(undo)) then return true end
  local command, key = unpack(undo)
  if command == 'LTRIM' then
    redis.pcall('LPOP', key)
    return true  -- an entry that stays in the history moves no money
  end
  return command == 'DEL' and succeeds('PEXPIREAT', key, '1')
end

-- Returns whether all writes were undone.
local function undo_writes(request)
  if request.is_irreversible then return false end
  local is_undone = true
  for i = #request.undo, 1, -1 do is_undone = run_undo(request.undo[i]) and is_undone end
  return is_undone
end

-- Sets a string. `old` is what it contains, if anything; `left` its PTTL.
local function write_string(request, command, old, left)
  local key = command[2]
  write(request, command, not old and {'DEL', key} or left > 0 and {'SET', key, old, 'PX', left} or {'SET', key, old})
end

-- Sets the balance, and its expiry if it has one. The key can have any type.
local function save_value(request, account)
  local key = account.balance_key
  local old = redis.pcall('GET', key)
  if type(old) == 'table' and not string.find(old.err, '^WRONGTYPE') then stop(old) end
  write_string(request, {'SET', key, digits(account.balance)}, type(old) == 'string' and old, call('PTTL', key))
  if account.expires_at then write(request, {'PEXPIREAT', key, account.expires_at}) end
end

-- 'CHANGE BALANCE TIME ACTION:MEMO ID'; the last two are optional.
local function history_entry(request, change, balance)
  local action = request.memo and request.action .. ':' .. request.memo or request.action
  local entry = digits(change) .. ' ' .. digits(balance) .. ' ' .. request.now_text .. ' ' .. action
  return request.id and entry .. ' ' .. request.id or entry
end

-- The history expires with its account. An empty list cannot have an expiry, so it gets one entry.
local function save_expiry_of_history(request, account, is_empty)
  local history, unused = account.history_key, request.unused_key
  if is_empty then  -- this trial creates the unused key, and the next one deletes it, because its time is in the past
    write_last(request, {'LPUSH', history, history_entry(request, 0, account.balance)}, {'LPUSH', unused, ''})
  end
  write_last(request, {'PEXPIREAT', history, account.expires_at}, {'PEXPIREAT', unused, '1'})
end

-- For `init` and `delete`: replaces the account with its history and reservations.
local function save_replacement(request, account)
  local key, unused = account.balance_key, request.unused_key
  -- This SET changes nothing, but a full server refuses it. After the first DEL, the server would allow everything.
  if account.balance then call('SET', unused, '', 'XX') else write_last(request, {'DEL', key}, {'DEL', unused}) end
  write_last(request, {'DEL', account.reservations_key}, {'DEL', unused})
  write_last(request, {'DEL', account.history_key}, {'DEL', unused})
  if account.balance then save_value(request, account) end
  if account.expires_at and not account.is_quota then save_expiry_of_history(request, account, true) end
end

-- For `expire`. The reservations remain until the last one has ended.
local function save_expiry(request, account)
  local set, time = account.reservations_key, account.expires_at
  local _, last = unpack(call('ZRANGE', set, '-1', '-1', 'WITHSCORES'))
  local old = last and expiry_of(request, set)
  save_value(request, account)
  if last then
    local command = time and {'PEXPIREAT', set, digits(math.max(time, last))} or {'PERSIST', set}
    write(request, command, old == '' and {'PERSIST', set} or {'PEXPIREAT', set, old})
  end
  if time then return save_expiry_of_history(request, account, call('LLEN', account.history_key) == 0) end
  write_last(request, {'PERSIST', account.history_key}, {'PERSIST', request.unused_key})
end

-- Adds a reservation to the sorted set, or lets it last longer.
local function save_member(request, account)
  local key, member, old = account.reservations_key, account.member, account.reserved_until
  local added = write(request, {'ZADD', key, digits(account.new_until), member}, old and {'ZADD', key, old, member})
  if added == 1 then
    request.undo[#request.undo + 1] = {'ZREM', key, member}
  elseif not old then
    -- The member exists without a record: Redis has evicted it (`maxmemory`), and the request was repeated. The money is
    -- reserved already, so do not subtract it again. If the amount differs, both reservations count until they expire.
    account.balance = account.balance + account.reserved
    request.new_record.balances = list_balances(request)
  end
end

-- If the account expires, its sorted set remains until both the account and the last reservation have expired.
local function save_expiry_of_set(request, account)
  local key, needed = account.reservations_key, call('PTTL', account.balance_key)
  if needed == -1 then return end
  needed = math.max(needed, account.new_until - request.now)
  local left = call('PTTL', key)
  if left >= needed then return end
  local undo = left > 0 and {'PEXPIREAT', key, request.now + left} or {'PERSIST', key}
  write(request, {'PEXPIREAT', key, digits(request.now + needed)}, undo)
end

local function save_balance(request, account)
  local key, difference = account.balance_key, account.balance - (account.stored_balance or 0)
  if difference == 0 then return end
  if not account.stored_balance then  -- the first use of a quota in this period
    write_string(request, {'SET', key, '0'})
    if account.ends_at then write(request, {'PEXPIREAT', key, account.ends_at}) end
  end
  write(request, {'INCRBY', key, digits(difference)}, {'INCRBY', key, -difference})
end

-- The history is trimmed only when it is a tenth too long, which saves most calls of LTRIM.
local function save_history(request, account)
  local key, limit = account.history_key, request.history_limit
  local length = write(request, {'LPUSH', key, history_entry(request, account.added, account.balance)}, {'LTRIM', key, 1, -1})
  if length > 1.1 * limit then write_last(request, {'LTRIM', key, '0', digits(limit - 1)}, {'LTRIM', key, '0', '-1'}) end
end

local function save_removals(request, account)
  local key = account.reservations_key
  for _, removal in ipairs(account.removed) do
    write(request, {'ZREM', key, removal.member}, removal.score and {'ZADD', key, removal.score, removal.member})
  end
end

local function save_account(request, account)
  if account.is_replaced then return save_replacement(request, account) end
  if account.removed then save_removals(request, account) end
  if account.has_new_expiry then return save_expiry(request, account) end
  if account.new_until then save_member(request, account) end
  if account.balance then save_balance(request, account) end
  if account.new_until then save_expiry_of_set(request, account) end
  if account.balance and account.added ~= 0 and request.history_limit > 0 and not account.is_quota then
    save_history(request, account)
  end
end

-- Stores the record for each budget; never for a shorter time than before.
local function save_record(request, text)
  for _, budget in ipairs(request.budgets) do
    local key, old = budget.last.record_key, budget.last.record_text
    local left = old and call('PTTL', key) or 0
    write_string(request, {'SET', key, text, 'PX', left > tonumber(request.ttl) and digits(left) or request.ttl}, old, left)
  end
end

-- Returns the reply.
local function save(request, result)
  for _, account in ipairs(request.accounts) do save_account(request, account) end
  local record = request.new_record and encode(request.new_record)
  if record then save_record(request, record) end
  if request.stream_key then append_entry(request) end
  if request.last_writes then
    request.is_irreversible = true
    for _, command in ipairs(request.last_writes) do call(unpack(command)) end
  end

  local reply = result == request.new_record and record or encode(result)
  return request.is_replayed and reply .. ' replayed=yes' or reply
end
