-- Extends the leases of one or more locks, if this token still holds all of them.
--
-- KEYS  two for each lock: its name, and for a mutex `fence`, for other kinds `holders` (queue.lua)
-- ARGV  1 token, 2 kind, 3 lease in ms, 4 '1' to add it to the remaining lease, '0' to replace that
-- reply 1 | 0: not held, nothing was changed
-- include scripts/timing
local token, kind, wanted, adding = ARGV[1], ARGV[2], tonumber(ARGV[3]), ARGV[4] == '1'
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local remaining = {}
for i = 1, #KEYS, 2 do
  local left
  if kind == 'm' then
    left = redis.pcall('GET', KEYS[i]) == token and redis.call('PTTL', KEYS[i])
  else
    local lease_end = redis.pcall('ZSCORE', KEYS[i], token)
    left = type(lease_end) == 'string' and tonumber(lease_end) > now and tonumber(lease_end) - now
    if left == math.huge then left = -1 end  -- like PTTL
  end
  if not left then return 0 end
  remaining[i] = adding and math.max(left, 0) or 0
end
for i = 1, #KEYS, 2 do
  local lease = string.format('%.0f', remaining[i] + wanted)
  if kind == 'm' then
    redis.call('PEXPIRE', KEYS[i], lease)
    redis.call('PEXPIRE', KEYS[i + 1], lease + fence_after_lease)
  else
    redis.call('ZREM', KEYS[i], '')  -- removes nothing; after a write like this, a full server allows ZADD
    redis.call('ZADD', KEYS[i], 'XX', string.format('%.0f', now + remaining[i] + wanted), token)
    for _, key in ipairs({KEYS[i], KEYS[i + 1]}) do
      local left = redis.call('PTTL', key)
      if left >= 0 and left < tonumber(lease) then redis.call('PEXPIRE', key, lease) end
    end
  end
end
return 1
