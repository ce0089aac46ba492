-- Uses one quota. The amount is negative. With the option `peek`, it changes nothing. Each reply contains the usage and the
-- server's time. The id is random: the record only recognizes a request that the client sends again.
-- include ledger/apply_writes
-- include ledger/digits

-- The short path, for the usual use: the quota was used before in this period, and has no reservations.
local function use_briefly()
  local _, name, amount, floor, _, _, ttl, _, _, options = unpack(ARGV)
  local balance_key, _, _, record_key = unpack(KEYS)
  local begins_at, ends_at = string.match(name, '~(%d+)~(%d+)$')
  -- Neither reservations nor the record may exist.
  if options or not ends_at or redis.pcall('EXISTS', unpack(KEYS, 3, 4)) ~= 0 then return nil end
  local stored = redis.pcall('GET', balance_key)
  if type(stored) ~= 'string' or #stored > 15 or not string.find(stored, '^%-[1-9]%d*$') then return nil end
  local seconds, microseconds = unpack(redis.call('TIME'))
  local now = seconds .. string.sub('00000' .. microseconds, -6, -4)
  if tonumber(now) < tonumber(begins_at) or tonumber(now) >= tonumber(ends_at) then return nil end
  if stored + amount < tonumber(floor) then return 'status=insufficient used=' .. digits(-stored) .. ' now=' .. now end

  local writes = {{'INCRBY', balance_key, amount}, {'SET', record_key, 'status=ok operation=quota', 'PX', ttl}}
  return apply_writes(writes) or 'status=ok used=' .. digits(-(stored + amount)) .. ' now=' .. now
end

local short_reply = use_briefly()
if short_reply then return short_reply end

-- include ledger/run

local function decide(request)
  local quota, amount = request.accounts[1], request.budgets[1].amount
  request.is_replayed = request.record
  if request.is_replayed then return 'ok' end
  if request.has_other_period then return 'other_period' end
  if not quota.balance then return 'missing' end
  if available(quota) < -amount then return 'insufficient' end
  if request.options.peek then return 'ok' end
  add(quota, amount)
  request.new_record = {status = 'ok', operation = 'quota'}
  return 'ok'
end

local function use_quota(request)
  local status = decide(request)
  return {status = status, used = digits(math.max(0, -(request.accounts[1].balance or 0))), now = request.now_text}
end

return (run({from_balances = use_quota}))
