-- Renews many leases of one process in one call. Never shortens one, because this request can arrive after a later one
-- that has asked for a longer lease.
--
-- KEYS  two for each lock: its name, and for a mutex `fence`, for other kinds `holders` (queue.lua)
-- ARGV  three for each lock: its kind ('m' is a mutex), the holder's token, and the lease in ms
-- reply for each lock 1: renewed | 0: no longer held by this token, or its key is corrupt
-- include scripts/timing
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)

-- A mutex is a string that contains the holder's token, and expires with the lease.
local function renew_mutex(name, fence_key, token, lease)
  if redis.pcall('GET', name) ~= token then return 0 end
  local left = redis.call('PTTL', name)
  if left < tonumber(lease) then redis.call('PEXPIRE', name, lease) end
  redis.call('PEXPIRE', fence_key, math.max(left, lease) + fence_after_lease)
  return 1
end

-- A key without an expiry keeps none.
local function keep_for_at_least(key, milliseconds)
  local left = redis.call('PTTL', key)
  if left >= 0 and left < tonumber(milliseconds) then redis.call('PEXPIRE', key, milliseconds) end
end

-- A semaphore or a read-write lock is a sorted set of the holders' tokens. Each score is the end of a lease.
local function renew_one_holder(name, holders_key, token, lease)
  local lease_end = redis.pcall('ZSCORE', name, token)
  local is_held = type(lease_end) == 'string' and tonumber(lease_end) > now
  if not is_held then return 0 end
  if tonumber(lease_end) < now + lease then
    -- A server at `maxmemory` refuses ZADD, unless the script has written before. This ZREM removes nothing, but
    -- counts as a write.
    redis.call('ZREM', name, '')
    redis.call('ZADD', name, 'XX', string.format('%.0f', now + lease), token)
    keep_for_at_least(name, lease)
    keep_for_at_least(holders_key, lease)
  end
  return 1
end

local renewed = {}
for i = 1, #KEYS / 2 do
  local name, fence_or_holders = KEYS[2 * i - 1], KEYS[2 * i]
  local kind, token, lease = ARGV[3 * i - 2], ARGV[3 * i - 1], ARGV[3 * i]
  local renew = kind == 'm' and renew_mutex or renew_one_holder
  renewed[i] = renew(name, fence_or_holders, token, lease)
end
return renewed
