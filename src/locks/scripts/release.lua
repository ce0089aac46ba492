-- Releases locks, removes the token from their queues, and hands each free lock over to the next waiter.
--
-- KEYS  the seven keys of each lock (shared/keys.lua)
-- ARGV  see `args`
-- reply 1 if this token held all of them, else 0
--
-- The first write is one that Redis allows even if it is out of memory. Then it allows those after it, too.
-- include shared/constants
local name_key, queue_key, waiters_key, alive_key, fence_key = KEYS[1], KEYS[2], KEYS[3], KEYS[4], KEYS[5]  -- of the first lock
local args = {
  token = ARGV[1],
  kind = ARGV[2],
  waits_prefix = ARGV[3],  -- see shared/owner.lua
  keep_fence = ARGV[4],    -- how long (ms) the last fencing token is stored once a semaphore or read-write lock has no
                           -- holder, or '0' for FENCE_AFTER_LEASE
}

-- Fast path for one mutex, without the definitions below: nobody waits, or the first waiter is alive and wants only
-- this mutex. It does the same as `remove_holder` and `hand_over`.
if args.kind == MUTEX and #KEYS == KEYS_PER_LOCK then
  local is_held = redis.pcall('GET', name_key) == args.token  -- an error if it is held as another kind of lock
  local waiter = redis.call('ZRANGE', queue_key, '0', '0')[1]
  if not waiter then
    if not is_held then return 0 end
    redis.call('PEXPIRE', fence_key, string.format('%d', FENCE_AFTER_LEASE))
    return redis.call('DEL', name_key)
  end
  if is_held and not redis.call('ZSCORE', queue_key, args.token) then
    local request = redis.call('HGET', waiters_key, waiter) or ''
    local kind, limit, id, detects, channel = string.match(request, '^(%a) (%d+) (%d+) 0 (%d) (%S+) $')
    local refreshed_at = kind == MUTEX and redis.call('ZSCORE', alive_key, channel)
    local time = redis.call('TIME')
    local now_us = time[1] * 1000000 + time[2]
    if refreshed_at and math.floor(now_us / 1000) - refreshed_at <= ALIVE_WITHIN then
      local last = tonumber(redis.call('GET', fence_key) or 0) or 0
      local fence = string.format('%.0f', math.max(last + 1, now_us))
      redis.call('DEL', name_key)
      redis.call('SET', fence_key, fence, 'PX', string.format('%d', HANDED_LEASE + FENCE_AFTER_LEASE))
      redis.call('SET', name_key, waiter, 'PX', string.format('%d', HANDED_LEASE))
      redis.call('HSET', waiters_key, waiter, table.concat({MUTEX, limit, id, '1', detects, channel, ''}, ' '))
      redis.pcall('PUBLISH', channel, id .. ' handed')
      return 1
    end
  end
end
-- include shared/owner
-- include shared/hand_over

-- Returns whether the caller held the lock.
local function release_one(lock)
  if not holds(lock, args.kind, args.token) then return false end
  remove_holder(lock, args.kind, args.token)
  local keep_fence = args.keep_fence == '0' and FENCE_AFTER_LEASE or math.min(args.keep_fence, FENCE_LIFETIME)
  if not held_kind(lock) then redis.call('PEXPIRE', lock.fence, integer(keep_fence)) end
  return true
end

local function release(locks)
  local held_all = true
  for _, lock in ipairs(locks) do
    if not release_one(lock) then held_all = false end
    dequeue(lock, args.token)
  end
  hand_over_each(locks)
  return held_all and 1 or 0
end

return release(declared_locks())
