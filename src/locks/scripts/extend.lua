-- Replaces the leases of one or more locks, if this token still holds all of them.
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
}

local locks = locks_with_two_keys()
for _, lock in ipairs(locks) do
  if not holds(lock, args.kind, args.token) then return 0 end
end
for _, lock in ipairs(locks) do set_lease(lock, args.kind, args.token, args.lease) end
return 1
