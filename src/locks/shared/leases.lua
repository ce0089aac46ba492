-- The leases of holders. Here, a `lock` needs only the keys `name`, and `fence` for a mutex or `holders` for other kinds.
-- include shared/clock

local function set_mutex_lease(lock, lease)
  if lease == NO_LEASE then
    redis.call('PERSIST', lock.name)
    redis.call('PERSIST', lock.fence)
  else
    redis.call('PEXPIRE', lock.name, integer(lease))
    redis.call('PEXPIRE', lock.fence, integer(lease + FENCE_AFTER_LEASE))
  end
end

-- ---- Semaphores and read-write locks

local function lease_score(lease)
  return lease == NO_LEASE and 'inf' or integer(NOW + lease)
end

-- Returns when the lease of a holder ends, or nil if the token does not hold the lock. ZSCORE is an error if the key has
-- another type.
local function find_lease_end(lock, token)
  local score = redis.pcall('ZSCORE', lock.name, token)
  local lease_end = type(score) == 'string' and tonumber(score)
  return lease_end and lease_end > NOW and lease_end or nil
end

-- The keys expire no earlier than the longest lease. A key without an expiry keeps none.
local function keep_keys_for(lock, lease)
  for _, key in ipairs({lock.name, lock.holders}) do
    if lease == NO_LEASE then
      redis.call('PERSIST', key)
    else
      local left = redis.call('PTTL', key)
      if left >= 0 and left < lease then redis.call('PEXPIRE', key, integer(lease)) end
    end
  end
end

local function set_holder_lease(lock, token, lease)
  -- A server at `maxmemory` refuses ZADD, unless the script has written before. This ZREM removes nothing, but counts as a
  -- write.
  redis.call('ZREM', lock.name, '')
  redis.call('ZADD', lock.name, 'XX', lease_score(lease), token)
  keep_keys_for(lock, lease)
end

-- ---- All kinds

-- The lease ends after this time from now on, also if that is earlier than before.
local function set_lease(lock, kind, token, lease)
  if kind == MUTEX then set_mutex_lease(lock, lease) else set_holder_lease(lock, token, lease) end
end

-- A lock that is held as another kind has another type. Then GET is an error.
local function holds(lock, kind, token)
  if kind == MUTEX then return redis.pcall('GET', lock.name) == token end
  return find_lease_end(lock, token) ~= nil
end

-- Returns the locks of a script that has two keys of each lock in KEYS: `name`, and `fence` or `holders`.
local function locks_with_two_keys()
  local locks = {}
  for first = 1, #KEYS, 2 do
    locks[#locks + 1] = {name = KEYS[first], fence = KEYS[first + 1], holders = KEYS[first + 1]}
  end
  return locks
end
