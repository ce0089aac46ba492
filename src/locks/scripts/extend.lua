-- Extends the leases of one or more locks, if this token still holds all of them.
--
-- KEYS  two for each lock: its name, and for a mutex `fence`, for other kinds `holders` (shared/keys.lua)
-- ARGV  see `args`
-- reply 1 | 0: not held, nothing was changed
-- include shared/constants
-- include shared/leases
local args = {
  token = ARGV[1],
  kind = ARGV[2],
  lease = tonumber(ARGV[3]),  -- ms, at least 1
  adds = ARGV[4] == '1',      -- whether to add it to the remaining lease, instead of replacing that
}

-- Returns what is left of the lease (ms), 0 if the lock has no lease, or nil if the caller does not hold it.
local function find_time_left(lock)
  if args.kind == MUTEX then
    if not holds(lock, MUTEX, args.token) then return nil end
    return math.max(redis.call('PTTL', lock.name), 0)
  end
  local lease_end = find_lease_end(lock, args.token)
  if not lease_end then return nil end
  return lease_end == math.huge and 0 or lease_end - NOW
end

local function extend(locks)
  local leases = {}
  for i, lock in ipairs(locks) do
    local left = find_time_left(lock)
    if not left then return 0 end
    leases[i] = args.adds and left + args.lease or args.lease
  end
  for i, lock in ipairs(locks) do set_lease(lock, args.kind, args.token, leases[i]) end
  return 1
end

return extend(locks_with_two_keys())
