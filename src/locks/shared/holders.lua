-- Who holds a lock: adding and removing holders, and their fencing tokens.
-- include shared/keys
-- include shared/leases

local function remove_expired_holders(lock)
  local expired = redis.call('ZRANGEBYSCORE', lock.name, '-inf', integer(NOW))
  for _, token in ipairs(expired) do redis.call('HDEL', lock.holders, token) end
  if #expired > 0 then redis.call('ZREMRANGEBYSCORE', lock.name, '-inf', integer(NOW)) end
end

-- The kind of a lock that is held, or nil. If the key belongs to other data: its type, such as 'list'.
local function held_kind(lock)
  local stored_as = redis.call('TYPE', lock.name).ok
  if stored_as == 'none' then return nil end
  if stored_as == 'string' then return MUTEX end
  -- A sorted set without `holders` is no lock: nothing may be removed from it.
  if stored_as ~= 'zset' or redis.call('EXISTS', lock.holders) == 0 then return stored_as end
  remove_expired_holders(lock)
  local first = redis.call('ZRANGE', lock.name, '0', '0')[1]
  return first and string.sub(redis.call('HGET', lock.holders, first) or PERMIT, 1, 1)
end

-- Whether another holder of this kind may be added. `limit` is the number of a semaphore's permits.
local function is_free(lock, kind, limit)
  local held = held_kind(lock)
  if not held then return true end
  return held == kind and (kind == READER or kind == PERMIT and redis.call('ZCARD', lock.name) < limit)
end

-- The last fencing token plus one, or the server's time if that is larger. So the tokens keep growing after the
-- key was lost, and after a failover, unless the clocks of the servers differ by more than the failover took.
local function next_fence(lock, kind, lease)
  local last = tonumber(redis.call('GET', lock.fence) or 0) or 0
  local fence = integer(math.max(last + 1, NOW_US))
  local lifetime = kind == MUTEX and lease + FENCE_AFTER_LEASE or math.max(lease, FENCE_LIFETIME)
  if lease == NO_LEASE then redis.call('SET', lock.fence, fence)
  else redis.call('SET', lock.fence, fence, 'PX', integer(lifetime)) end
  return fence
end

local function store_mutex(lock, token, lease)
  if lease == NO_LEASE then redis.call('SET', lock.name, token)
  else redis.call('SET', lock.name, token, 'PX', integer(lease)) end
end

-- For a semaphore or read-write lock. `holders` stores 'KIND FENCE'.
local function add_holder(lock, kind, token, lease, fence)
  local is_first = redis.call('EXISTS', lock.name) == 0
  if is_first then redis.call('DEL', lock.holders) end  -- left over from expired leases or a lost key
  redis.call('ZADD', lock.name, lease_score(lease), token)
  redis.call('HSET', lock.holders, token, kind .. ' ' .. fence)
  if is_first and lease ~= NO_LEASE then
    redis.call('PEXPIRE', lock.name, integer(lease))
    redis.call('PEXPIRE', lock.holders, integer(lease))
  else
    keep_keys_for(lock, lease)
  end
end

-- Acquires a free lock and returns its fencing token.
local function take(lock, kind, token, lease)
  local fence = next_fence(lock, kind, lease)
  if kind == MUTEX then store_mutex(lock, token, lease) else add_holder(lock, kind, token, lease, fence) end
  return fence
end

-- Acquires several free locks, and returns their fencing tokens with commas between them.
local function take_each(locks, kind, token, lease)
  local fences = {}
  for i, lock in ipairs(locks) do fences[i] = take(lock, kind, token, lease) end
  return table.concat(fences, ',')
end

local function fence_of(lock, kind, token)
  if kind == MUTEX then return redis.call('GET', lock.fence) or '0' end
  local kind_and_fence = redis.call('HGET', lock.holders, token)
  return kind_and_fence and string.sub(kind_and_fence, 3) or '0'
end

-- Returns those of the locks that the token holds, and their fencing tokens with commas between them.
local function find_held(locks, kind, token)
  local held, fences = {}, {}
  for _, lock in ipairs(locks) do
    if holds(lock, kind, token) then
      held[#held + 1] = lock
      fences[#held] = fence_of(lock, kind, token)
    end
  end
  return held, table.concat(fences, ',')
end

local function remove_holder(lock, kind, token)
  if kind == MUTEX then
    redis.call('DEL', lock.name)
    redis.call('PEXPIRE', lock.fence, integer(FENCE_AFTER_LEASE))
    return
  end
  redis.call('ZREM', lock.name, token)
  redis.call('HDEL', lock.holders, token)
  local last_end = redis.call('ZRANGE', lock.name, '-1', '-1', 'WITHSCORES')[2]
  if last_end and last_end ~= 'inf' and redis.call('PTTL', lock.name) == -1 then
    -- No holder without a lease is left, so the keys may expire again.
    for _, key in ipairs({lock.name, lock.holders}) do redis.call('PEXPIRE', key, integer(last_end - NOW)) end
  end
  if redis.call('PTTL', lock.fence) == -1 then redis.call('PEXPIRE', lock.fence, integer(FENCE_LIFETIME)) end
end
