-- Renews many leases of one process in one call. Never shortens one, because this request can arrive after a later one
-- that has asked for a longer lease.
--
-- KEYS  two for each lock: its name, and for a mutex `fence`, for other kinds `holders` (shared/keys.lua)
-- ARGV  three for each lock, see `args_of`
-- reply for each lock 1: renewed | 0: no longer held by this token, or its key is corrupt
-- include shared/constants
-- include shared/leases

local function args_of(index)
  local kind, token, lease = unpack(ARGV, 3 * index - 2, 3 * index)
  return {kind = kind, token = token, lease = tonumber(lease)}  -- the lease is in ms
end

local function renew_mutex(lock, args)
  if not holds(lock, MUTEX, args.token) then return 0 end
  local left = redis.call('PTTL', lock.name)
  if left < args.lease then redis.call('PEXPIRE', lock.name, integer(args.lease)) end
  redis.call('PEXPIRE', lock.fence, integer(math.max(left, args.lease) + FENCE_AFTER_LEASE))
  return 1
end

-- For a semaphore or read-write lock.
local function renew_holder(lock, args)
  local lease_end = find_lease_end(lock, args.token)
  if not lease_end then return 0 end
  if lease_end < NOW + args.lease then set_holder_lease(lock, args.token, args.lease) end
  return 1
end

local replies = {}
for i, lock in ipairs(locks_with_two_keys()) do
  local args = args_of(i)
  replies[i] = args.kind == MUTEX and renew_mutex(lock, args) or renew_holder(lock, args)
end
return replies
