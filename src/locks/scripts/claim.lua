-- Claims a lock that was handed over to the caller: extends the short lease to the full one. Never acquires a lock
-- that the caller does not hold, because the request can arrive late.
--
-- KEYS  the seven keys of each lock (shared/keys.lua)
-- ARGV  see `args`
-- reply 'held FENCE[,FENCE...]' | 'lost': the caller must ask for the lock again
-- include shared/constants
local name_key, queue_key, waiters_key, fence_key = KEYS[1], KEYS[2], KEYS[3], KEYS[5]  -- of the first lock
local args = {
  token = ARGV[1],
  lease = ARGV[2],         -- ms, as text
  kind = ARGV[3],
  channel = ARGV[4],       -- where the caller's process listens
  waits_prefix = ARGV[5],  -- see shared/owner.lua
}
local wanted_lease = tonumber(args.lease)
-- include shared/owner

-- Fast path for one mutex, without the definitions below. It does the same as `set_lease` and `dequeue`.
if args.kind == MUTEX and #KEYS == KEYS_PER_LOCK and redis.pcall('GET', name_key) == args.token then
  if wanted_lease == NO_LEASE then
    redis.call('PERSIST', name_key)
    redis.call('PERSIST', fence_key)
  else
    redis.call('PEXPIRE', name_key, args.lease)
    redis.call('PEXPIRE', fence_key, string.format('%.0f', wanted_lease + FENCE_AFTER_LEASE))
  end
  if redis.call('ZREM', queue_key, args.token) == 1 then
    local kind, detects = string.match(redis.call('HGET', waiters_key, args.token) or '', '^(%a) %d+ %d+ %d (%d) ')
    redis.call('HDEL', waiters_key, args.token)
    if kind == MUTEX and detects == '1' then forget_wait(args.token) end
  end
  return 'held ' .. (redis.call('GET', fence_key) or '0')
end
-- include shared/queue

-- The caller is too late, but alive. Otherwise, the next hand-over would remove it from the queue.
local function keep_waiting(lock)
  local request = request_of(lock, args.token)
  if not request then return end
  request.handed = false
  record_refresh(lock, args.channel)  -- first, because its first write is allowed on a full server
  store_request(lock, args.token, request)
end

local function claim(locks)
  local held, fences = find_held(locks, args.kind, args.token)
  if #held < #locks then
    for _, lock in ipairs(locks) do keep_waiting(lock) end
    return 'lost'
  end
  for _, lock in ipairs(locks) do
    set_lease(lock, args.kind, args.token, wanted_lease)
    dequeue(lock, args.token)
  end
  return 'held ' .. fences
end

return claim(declared_locks())
