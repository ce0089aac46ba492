-- Uses one quota, or corrects its usage. The amount is negative for a use. Each reply contains the server's time.
--
-- The option `mode` is `peek`, which changes nothing, or `adjust`, which may exceed the limit. A use has no mode.

-- The fast path, as in change.lua, for the usual use: the quota was used before in this period, and has no reservations.
local function change_quickly()
  local _, name, amount, floor, _, _, ttl, _, options = unpack(ARGV)
  local balance_key, _, _, record_key = unpack(KEYS)
  -- reservations, the record, and the hashes of recovery
  if options or redis.pcall('EXISTS', unpack(KEYS, 3)) ~= 0 then return nil end
  local stored = redis.pcall('GET', balance_key)
  if type(stored) ~= 'string' or #stored > 15 or not string.find(stored, '^%-[1-9]%d*$') then return nil end
  local seconds, microseconds = unpack(redis.call('TIME'))
  local now, begins_at, ends_at = seconds .. string.sub('00000' .. microseconds, -6, -4), string.match(name, '~(%d+)~(%d+)$')
  if tonumber(now) < tonumber(begins_at) or tonumber(now) >= tonumber(ends_at) then return nil end
  local left = math.max(0, stored - floor)
  if left + amount < 0 then return string.format('status=insufficient balances=%.0f now=%s', left, now) end

  if type(redis.pcall('INCRBY', balance_key, amount)) == 'table' then return nil end
  if redis.pcall('SET', record_key, 'status=ok operation=quota requested=' .. amount, 'PX', ttl).err then
    redis.pcall('INCRBY', balance_key, string.format('%.0f', -amount))  -- the general code reports the error
    return nil
  end
  return string.format('status=ok balances=%.0f now=%s', left + amount, now)
end

local quick_reply = change_quickly()
if quick_reply then return quick_reply end

-- include ledger/run

-- Load: the sum of all open reservations.
local function load_reserved(request)
  local quota = request.accounts[1]
  request.all_reserved = 0
  if request.budgets[1].amount <= 0 then return end
  for _, member in ipairs(call('ZRANGEBYSCORE', quota.reservations_key, '(' .. request.now_text, '+inf')) do
    request.all_reserved = request.all_reserved + string.match(member, '^%d+')
  end
end

local function decide(request)
  local record, quota, amount, mode = request.record, request.accounts[1], request.budgets[1].amount, request.options.mode
  if record then
    request.is_replayed = record.operation == 'quota' and record.requested == request.amounts
    return request.is_replayed and 'ok' or 'mismatch'
  end
  if request.has_other_period then return 'other_period' end
  if mode ~= 'adjust' and available(quota) < -amount then return 'insufficient' end
  if mode == 'peek' then return 'ok' end
  add(quota, math.min(amount, -quota.balance - request.all_reserved))  -- the usage never falls below what is reserved
  request.new_record = {status = 'ok', operation = 'quota', requested = request.amounts}
  return 'ok'
end

local function change_quota(request)
  local status = decide(request)
  return {status = status, balances = list_balances(request), now = request.now_text}
end

return (run({load = load_reserved, from_balances = change_quota}))
