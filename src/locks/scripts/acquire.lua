-- Acquires a lock, or several mutexes at once, or enters the queue.
--
-- KEYS  the seven keys of each lock (shared/keys.lua)
-- ARGV  see `args`
-- reply 'held FENCE[,FENCE...]' | 'busy' | 'queued TICKET' | a list: 'deadlock', then owner, lock and start of the
--       wait (ms) for each member of the cycle | 'kind KIND INDEX': the lock with this index, from 1, is held as one
--       of another kind, or its key belongs to other data (`held_kind` in shared/holders.lua).
--       For one mutex, 'busy' and 'queued TICKET' end with ' foreign' if the key's value does not look like a token.
--
-- Repeating a call with the same token is harmless: the reply is 'held' again, or the waiter keeps its position.
-- include shared/constants
local name_key, queue_key, fence_key = KEYS[1], KEYS[2], KEYS[5]  -- of the first lock
local args = {
  token = ARGV[1],
  lease = ARGV[2],                -- ms, as text
  kind = ARGV[3],
  limit = ARGV[4],                -- the number of a semaphore's permits, as text
  barges = ARGV[5] == '1',        -- whether to ignore the queue
  waiter = ARGV[6] == '1' and {   -- only if the caller wants to enter the queue of a busy lock
    detects = ARGV[7] == '1',     -- whether to look for a deadlock
    channel = ARGV[8],            -- where the caller's process listens
    id = ARGV[9],                 -- the caller's number in messages
    ticket = tonumber(ARGV[10]),  -- its earlier ticket, or 0
    names = ARGV[11],             -- of the locks if there are several, packed (shared/owner.lua)
  },
  waits_prefix = ARGV[12],        -- see shared/owner.lua
}
local wanted_lease = tonumber(args.lease)
local foreign_mark = ''

local REDIS_PY_TOKEN_SIZE = 32             -- `withdraw_lock` and `change` have such tokens, too
local OUR_TOKEN_START = '^[^:]+:%d+:%w+:'  -- "host:pid:nonce:"; takes linear time

-- Fast path for one mutex, without the definitions below. It does the same as `take`.
if args.kind == MUTEX and #KEYS == KEYS_PER_LOCK then
  local holder = redis.pcall('GET', name_key)  -- an error if it is held as another kind of lock
  if not holder and (args.barges and not args.waiter or redis.call('ZCARD', queue_key) == 0) then
    local time = redis.call('TIME')
    local last = tonumber(redis.call('GET', fence_key) or 0) or 0
    local fence = string.format('%.0f', math.max(last + 1, time[1] * 1000000 + time[2]))
    if wanted_lease == NO_LEASE then
      redis.call('SET', fence_key, fence)
      redis.call('SET', name_key, args.token)
    else
      redis.call('SET', fence_key, fence, 'PX', string.format('%.0f', wanted_lease + FENCE_AFTER_LEASE))
      redis.call('SET', name_key, args.token, 'PX', args.lease)
    end
    return 'held ' .. fence
  end
  if type(holder) == 'string' and holder ~= args.token then
    local looks_like_token = #holder == REDIS_PY_TOKEN_SIZE or string.find(holder, OUR_TOKEN_START)
    if not looks_like_token then foreign_mark = ' foreign' end
    if not args.waiter then return 'busy' .. foreign_mark end
  end
end
-- include shared/owner
-- include shared/hand_over
-- include shared/deadlock

-- An owner that already reads may read again although a writer waits. The writer waits for this owner, so queueing
-- behind it would be a deadlock. This reads all holders, so call it only if the reader would have to wait.
local function reads_already(lock)
  local owner = owner_of(args.token)
  if args.kind ~= READER or not owner or not is_free(lock, READER) then return false end
  for _, holder in ipairs(redis.call('ZRANGE', lock.name, '0', '-1')) do
    if owner_of(holder) == owner then return true end
  end
  return false
end

-- Returns whether others wait for one of the locks. They may all be dead. So for a caller that will not enter the queue,
-- this first serves or removes them.
local function serve_earlier_waiters(locks)
  local found = false
  for _, lock in ipairs(locks) do
    local is_queued = redis.call('ZCARD', lock.queue) > 0
    if is_queued and not args.waiter then
      local _, must_queue = hand_over(lock)
      is_queued = must_queue
    end
    found = found or is_queued
  end
  return found
end

-- Whether the caller may take free locks without entering the queue.
local function may_skip_queue(locks)
  return args.barges or not serve_earlier_waiters(locks) or not args.waiter and reads_already(locks[1])
end

-- Takes all locks and returns their fencing tokens, or takes none and returns nil.
local function take_if_free(locks)
  for _, lock in ipairs(locks) do
    if not is_free(lock, args.kind, tonumber(args.limit)) then return nil end
  end
  return take_each(locks, args.kind, args.token, wanted_lease)
end

-- Gives the caller its whole lease, and returns the reply.
local function grant(locks, fences)
  for _, lock in ipairs(locks) do
    set_lease(lock, args.kind, args.token, wanted_lease)
    dequeue(lock, args.token)
  end
  return 'held ' .. fences
end

-- Returns the reply if a lock is held as another kind. Readers and writers share a lock.
local function find_other_kind(locks)
  local function reported(kind) return kind == WRITER and READER or kind end
  for i, lock in ipairs(locks) do
    local found = reported(held_kind(lock))
    if found and found ~= reported(args.kind) then return 'kind ' .. found .. ' ' .. i end
  end
  return nil
end

-- Returns the caller's ticket: the one that a queue has stored, the one that it has sent, or a new one.
local function enter_queues(locks)
  local ticket
  for _, lock in ipairs(locks) do
    ticket = ticket or tonumber(redis.call('ZSCORE', lock.queue, args.token) or nil)
    record_refresh(lock, args.waiter.channel)
  end
  ticket = ticket or args.waiter.ticket
  if ticket == 0 then ticket = next_ticket(locks) end
  local request = {kind = args.kind, limit = tonumber(args.limit), id = args.waiter.id, handed = false,
                   detects = args.waiter.detects, channel = args.waiter.channel, names = args.waiter.names}
  for _, lock in ipairs(locks) do enqueue(lock, args.token, request, ticket) end
  return ticket
end

-- Stores the caller's wait. If it closes a cycle, the caller leaves the queues, and this returns the reply.
local function find_deadlock(locks, ticket)
  remember_wait(locks, args.token, ticket)
  if args.kind == PERMIT and gets_permit(locks[1], tonumber(args.limit)) then return nil end
  local cycle = find_cycle(args.token)
  if not cycle then return nil end
  dequeue_each(locks, args.token)
  hand_over_each(locks)
  return {'deadlock', unpack(cycle)}
end

local function acquire(locks)
  local held, fences = find_held(locks, args.kind, args.token)
  if #held == #locks then return grant(locks, fences) end
  -- The leases of some locks may have ended. Release the others, to acquire all or none.
  for _, lock in ipairs(held) do remove_holder(lock, args.kind, args.token) end

  fences = may_skip_queue(locks) and take_if_free(locks)
  if fences then return grant(locks, fences) end
  local refusal = find_other_kind(locks) or not args.waiter and 'busy'
  if refusal then
    hand_over_each(held)
    return refusal
  end

  local ticket = enter_queues(locks)
  fences = hand_over(locks[1], args.token) or reads_already(locks[1]) and take_if_free(locks)
  if fences then return grant(locks, fences) end
  local deadlock = args.waiter.detects and find_deadlock(locks, ticket)
  if deadlock then return deadlock end
  hand_over_each(held)
  return 'queued ' .. integer(ticket) .. foreign_mark
end

return acquire(declared_locks())
