-- Renews many leases of one process in one call. Never shortens one, because this request can arrive after a later one
-- that has asked for a longer lease.
--
-- KEYS  two for each lock: its name, and for a mutex `fence`, for other kinds `holders` (queue.lua)
-- ARGV  for each lock its kind, token and lease in ms
-- reply for each lock 1: renewed | 0: no longer held by this token, or its key is corrupt
-- include scripts/timing
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local renewed = {}
for i = 1, #KEYS / 2 do
  local name, second_key = KEYS[2 * i - 1], KEYS[2 * i]
  local kind, token, lease = ARGV[3 * i - 2], ARGV[3 * i - 1], ARGV[3 * i]
  if kind == 'm' then
    renewed[i] = redis.pcall('GET', name) == token and 1 or 0
    if renewed[i] == 1 and redis.call('PTTL', name) < tonumber(lease) then redis.call('PEXPIRE', name, lease) end
    -- Listings find the mutex by its last fencing token, which must not expire while the mutex is held for days.
    local lifetime = math.max(lease, fence_lifetime)
    if renewed[i] == 1 and redis.call('PTTL', second_key) < lifetime / 2 then
      redis.call('PEXPIRE', second_key, lifetime)
    end
  else
    local lease_end = redis.pcall('ZSCORE', name, token)
    renewed[i] = type(lease_end) == 'string' and tonumber(lease_end) > now and 1 or 0
    if renewed[i] == 1 and tonumber(lease_end) < now + lease then
      redis.call('ZREM', name, '')  -- removes nothing; after a write like this, a full server allows ZADD
      redis.call('ZADD', name, 'XX', string.format('%.0f', now + lease), token)
      for _, key in ipairs({name, second_key}) do
        local left = redis.call('PTTL', key)
        if left >= 0 and left < tonumber(lease) then redis.call('PEXPIRE', key, lease) end
      end
    end
  end
end
return renewed
