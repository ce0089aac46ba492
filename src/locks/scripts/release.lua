-- Releases locks, removes the token from their queues, and hands each free lock over to the next waiter.
--
-- KEYS  the seven keys of each lock (queue.lua)
-- ARGV  1 token, 2 kind, 3 for a mutex whose token other callers may use, too: its fencing token, else '',
--       4 prefix of the waits (owner.lua), 5 for a semaphore or read-write lock: how long (ms) its last fencing token is
--       stored once it has no holder, or 0 for `fence_after_lease`
-- reply 1 if this token held all of them, else 0
--
-- The first write is one that Redis allows even if it is out of memory. Then it allows those after it, too.
-- include scripts/timing
local token, kind = ARGV[1], ARGV[2]
-- Fast path for one mutex, without the definitions below: nobody waits, or the first waiter is alive and wants only
-- this mutex. Does the same as `hand_over`.
if kind == 'm' and #KEYS == 7 then
  -- Another caller may have acquired the mutex since, with the same token but a new fencing token: keep its lock.
  if ARGV[3] ~= '' and (redis.call('GET', KEYS[5]) or ARGV[3]) ~= ARGV[3] then return 0 end
  local held = redis.pcall('GET', KEYS[1]) == token  -- an error if it is held as another kind of lock
  local first = redis.call('ZRANGE', KEYS[2], 0, 0)[1]
  if not first then
    if not held then return 0 end
    redis.call('PEXPIRE', KEYS[5], fence_after_lease)
    return redis.call('DEL', KEYS[1])
  end
  if held and not redis.call('ZSCORE', KEYS[2], token) then
    local request = redis.call('HGET', KEYS[3], first) or ''
    local limit, id, detects, channel = string.match(request, '^m (%d+) (%d+) 0 (%d) (%S+) $')
    local refreshed_at = channel and redis.call('ZSCORE', KEYS[4], channel)
    local time = redis.call('TIME')
    local now = time[1] * 1000 + math.floor(time[2] / 1000)
    if refreshed_at and now - refreshed_at <= alive_within then
      local last = tonumber(redis.call('GET', KEYS[5]) or 0) or 0
      local fence = string.format('%.0f', math.max(last + 1, time[1] * 1000000 + time[2]))
      redis.call('DEL', KEYS[1])
      redis.call('SET', KEYS[5], fence, 'PX', handed_lease + fence_after_lease)
      redis.call('SET', KEYS[1], first, 'PX', handed_lease)
      redis.call('HSET', KEYS[3], first, 'm ' .. limit .. ' ' .. id .. ' 1 ' .. detects .. ' ' .. channel .. ' ')
      redis.pcall('PUBLISH', channel, id .. ' handed')
      return 1
    end
  end
end
local waits_prefix = ARGV[4]
-- include scripts/owner
-- include scripts/queue

local keep_fence = ARGV[5] == '0' and fence_after_lease or math.min(ARGV[5], fence_lifetime)
local released = 1
for first = 1, #KEYS, keys_per_lock do
  local lock = keys_at(first)
  if holds(lock, kind, token) then
    remove_holder(lock, kind, token)
    if not held_kind(lock) then redis.call('PEXPIRE', lock.fence, keep_fence) end
  else
    released = 0
  end
  dequeue(lock, token)
end
for first = 1, #KEYS, keys_per_lock do hand_over(keys_at(first)) end
return released
