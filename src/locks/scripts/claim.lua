-- Claims a lock that was handed over to the caller: extends the short lease to the full one. Never acquires a lock
-- that the caller does not hold, because the request can arrive late.
--
-- KEYS  the seven keys of each lock (queue.lua)
-- ARGV  1 token, 2 lease in ms or 0 for none, 3 kind, 4 the process's channel, 5 for a mutex: text to store from
--       now on instead of the token, or '', 6 prefix of the waits (owner.lua)
-- reply 'held FENCE[,FENCE...]' | 'stored': the lock holds the text of ARGV[5] already, so this request was
--       repeated or another caller stored the same text | 'lost': the caller must ask for the lock again
-- include scripts/timing
local waits_prefix = ARGV[6]
-- include scripts/owner
local token, lease, kind, final_token = ARGV[1], tonumber(ARGV[2]), ARGV[3], ARGV[5]

if kind == 'm' and #KEYS == 7 and final_token == '' then  -- fast path, without the definitions below
  if redis.pcall('GET', KEYS[1]) == token then  -- an error if it is held as another kind of lock
    if lease == 0 then
      redis.call('PERSIST', KEYS[1])
      redis.call('PERSIST', KEYS[5])
    else
      redis.call('PEXPIRE', KEYS[1], lease)
      redis.call('PEXPIRE', KEYS[5], lease + fence_after_lease)
    end
    if redis.call('ZREM', KEYS[2], token) == 1 then
      local detects = string.match(redis.call('HGET', KEYS[3], token) or '', '^m %d+ %d+ %d (%d) ')
      redis.call('HDEL', KEYS[3], token)
      if detects == '1' then forget_wait(token) end
    end
    return 'held ' .. (redis.call('GET', KEYS[5]) or '0')
  end
end
-- include scripts/queue

local locks, fences, stored = {}, {}, 0
for first = 1, #KEYS, keys_per_lock do
  local lock = keys_at(first)
  locks[#locks + 1] = lock
  if holds(lock, kind, token) then fences[#fences + 1] = fence_of(lock, kind, token)
  elseif final_token ~= '' and holds(lock, kind, final_token) then stored = stored + 1 end
end
if stored == #locks then return 'stored' end
if #fences < #locks then
  for _, lock in ipairs(locks) do
    local request = request_of(lock, token)
    if request then
      request.handed = false
      record_refresh(lock, ARGV[4])  -- first, because its first write is allowed on a full server
      store_request(lock, token, request)
    end
  end
  return 'lost'
end
for _, lock in ipairs(locks) do
  set_lease(lock, kind, token, lease)
  if final_token ~= '' then
    if lease == 0 then redis.call('SET', lock.name, final_token)
    else redis.call('SET', lock.name, final_token, 'PX', integer(lease)) end
  end
  dequeue(lock, token)
end
return 'held ' .. table.concat(fences, ',')
