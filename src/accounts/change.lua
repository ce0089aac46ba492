-- Changes one or more budgets: all or none. This script withdraws, deposits, moves and orders. Amounts are negative for payments.
--
-- `withdraw_lock` takes a lock, reads the balance, and then calls this script with the token of the lock. The script checks that
-- the token still holds the lock, and releases it. `client.change` lets a function of the user, the rule, compute the amount
-- from the balance. It sends the option `expected`: the balance must still be this one, and the lock stays held.

-- The fast path, for the usual withdrawal, deposit or order: one account or stock, no reservations, no change stream, and a
-- new idempotency key, if any. It returns the reply, or nil if the general code must decide.
-- Only the action `move` can have several budgets, tuples or quotas. A floor is never positive.
-- The second GET is faster than formatting the new balance. It finds nothing if Kvrocks has expired the key during the script.
-- The function stands first, because Lua creates each function anew in each call, when it reaches the definition.
local function change_quickly()
  local action, name, amount, floor, history_limit, id, ttl, memo, lock_token, options = unpack(ARGV)
  local balance_key, history_key, _, record_key = unpack(KEYS)
  local lock_key, has_id, has_memo = lock_token and lock_token ~= '' and KEYS[#KEYS], id and id ~= '', memo and memo ~= ''
  if options and options ~= 'same_memo=yes' or action == 'move' then return nil end
  if lock_key and redis.pcall('GET', lock_key) ~= lock_token then return nil end
  -- All further keys must be missing: reservations, the record, and the hashes of recovery. load.lua lists KEYS and ARGV.
  if redis.pcall('EXISTS', unpack(KEYS, 3, lock_key and #KEYS - 1 or #KEYS)) ~= 0 then return nil end
  local stored = redis.pcall('GET', balance_key)
  if type(stored) ~= 'string' or #stored > 15 or stored ~= '0' and not string.find(stored, '^%-?[1-9]%d*$') then return nil end
  local balance = stored + amount
  if balance < 0 and balance < tonumber(floor) and tonumber(amount) < 0 then
    local is_order = action ~= 'add' and string.find(name, '~stock$')
    if lock_key or has_id and not is_order then return nil end  -- the lock must be released, or the refusal stored
    return 'status=insufficient balances=' .. stored .. (is_order and ' order=yes' or '')
  end

  local time = history_limit ~= '0' and redis.call('TIME')
  if type(redis.pcall('INCRBY', balance_key, amount)) == 'table' then return nil end
  local text, length = redis.call('GET', balance_key) or string.format('%.0f', balance), 0
  if time then
    local entry = amount .. ' ' .. text .. ' ' .. time[1] .. string.sub('00000' .. time[2], -6, -4) .. ' ' .. action
    length = redis.pcall('LPUSH', history_key, entry .. (has_memo and ':' .. memo or '') .. (has_id and ' ' .. id or ''))
  end
  local is_refused = type(length) == 'table' or
      length > 1.1 * history_limit and redis.pcall('LTRIM', history_key, 0, history_limit - 1).err
  if has_id and not is_refused then
    local record = 'status=ok operation=change budgets=' .. name .. ' requested=' .. amount .. ' balances=' .. text ..
        ' amounts=' .. amount
    is_refused = redis.pcall('SET', record_key, has_memo and record .. ' memo=' .. memo or record, 'PX', ttl).err
  end
  if is_refused then  -- undo the writes; the general code reports the error
    local is_pushed = time and type(length) == 'number'
    if is_pushed and redis.pcall('LTRIM', history_key, 1, -1).err then redis.pcall('LPOP', history_key) end
    redis.pcall('INCRBY', balance_key, string.format('%.0f', -amount))
    return nil
  end
  if lock_key then redis.pcall('DEL', lock_key) end
  return 'status=ok balances=' .. text .. ' amounts=' .. amount
end

local quick_reply = change_quickly()
if quick_reply then return quick_reply end

-- include ledger/run

local function operation_of(request)
  return request.options.expected and 'rule' or request.action == 'move' and 'move' or 'change'
end

local function answer_repetition(request)
  local record, operation = request.record, operation_of(request)
  if not record and request.lock_key and not request.holds_lock then return {status = 'lock_lost'} end
  if not record then return nil end
  local is_same = record.operation == operation and has_same_budgets(request) and not has_other_buyer(request) and
      (operation == 'rule' or record.requested == request.amounts)  -- a rule can return another amount each time
  request.is_replayed = is_same
  return is_same and record or {status = 'mismatch'}
end

local function apply(request)
  for _, budget in ipairs(request.budgets) do
    if budget.amount < 0 then take(budget.accounts, -budget.amount) else add(budget.last, budget.amount) end
  end
  return {status = 'ok', balances = list_balances(request), amounts = join(request.accounts, 'added')}
end

local function change(request)
  local expected, balance = request.options.expected, request.accounts[1].balance
  if expected and balance and balance ~= tonumber(expected) then return {status = 'conflict'} end
  local result = find_refusal(request) or apply(request)
  -- Refused orders are not stored, because a sold-out item gets far more requests than orders.
  local is_final = result.status == 'ok' or result.status == 'insufficient' or result.status == 'overflow'
  if request.id and is_final and not result.order then
    result.operation, result.budgets, result.requested = operation_of(request), request.names, request.amounts
    result.memo, result.floors = request.memo, result.operation == 'move' and request.floors  -- `refund` needs those of quotas
    request.new_record = result
  end
  return result
end

local reply, request = run({from_record = answer_repetition, from_balances = change})
local comes_again = reply.ok == 'more' or reply.ok == 'recovering'  -- then it still needs the lock
-- If an ACL forbids DEL, the lock ends with its lease.
if request.holds_lock and not request.options.expected and not comes_again then redis.pcall('DEL', request.lock_key) end
return reply
