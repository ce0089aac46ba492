-- Acquires a lock, or several mutexes at once, or enters the queue.
--
-- KEYS  the seven keys of each lock (queue.lua)
-- ARGV  1 token, 2 lease in ms or 0 for none, 3 kind, 4 limit of a semaphore, 5 '1' to ignore the queue, 6 '1' to
--       enter the queue if the lock is busy, 7 '1' to look for a deadlock. For the queue: 8 the process's channel,
--       9 the waiter's number in messages, 10 its ticket or 0, 11 names of the locks if there are several, packed,
--       12 prefix of the waits (owner.lua)
-- reply 'held FENCE[,FENCE...]' | 'busy' | 'queued TICKET' | a list: 'deadlock', then owner, lock and start of the
--       wait (ms) for each member of the cycle | 'kind KIND INDEX': the lock with this index, from 1, is held as one
--       of another kind, or its key belongs to other data (`held_kind` in queue.lua)
--
-- Repeating a call with the same token is harmless: the reply is 'held' again, or the waiter keeps its position.
-- include scripts/timing
local token, lease, kind = ARGV[1], tonumber(ARGV[2]), ARGV[3]
local barging, waiting = ARGV[5] == '1', ARGV[6] == '1'

if kind == 'm' and #KEYS == 7 then  -- fast path for one mutex, without the definitions below
  local holder = redis.pcall('GET', KEYS[1])
  local is_string = type(holder) ~= 'table'
  if is_string and not holder and (barging and not waiting or redis.call('ZCARD', KEYS[2]) == 0) then
    local time = redis.call('TIME')
    local last = tonumber(redis.call('GET', KEYS[5]) or 0) or 0
    local fence = string.format('%.0f', math.max(last + 1, time[1] * 1000000 + time[2]))
    if lease == 0 then
      redis.call('SET', KEYS[5], fence)
      redis.call('SET', KEYS[1], token)
    else
      redis.call('SET', KEYS[5], fence, 'PX', string.format('%.0f', lease + fence_after_lease))
      redis.call('SET', KEYS[1], token, 'PX', ARGV[2])
    end
    return 'held ' .. fence
  end
  if is_string and holder and holder ~= token and not waiting then return 'busy' end
end
local waits_prefix = ARGV[12]
-- include scripts/owner
-- include scripts/queue
-- include scripts/deadlock

local limit = tonumber(ARGV[4])
local locks = {}
for first = 1, #KEYS, keys_per_lock do locks[#locks + 1] = keys_at(first) end

local function reply_held(fences)
  for _, lock in ipairs(locks) do
    set_lease(lock, kind, token, lease)
    dequeue(lock, token)
  end
  return 'held ' .. fences
end

local held, fences = 0, {}
for i, lock in ipairs(locks) do
  if holds(lock, kind, token) then
    held = held + 1
    fences[i] = fence_of(lock, kind, token)
  end
end
if held == #locks then return reply_held(table.concat(fences, ',')) end
local released = {}
if held > 0 then  -- the lease of some has ended: release the others, to acquire all or none
  for i, lock in ipairs(locks) do
    if fences[i] then
      remove_holder(lock, kind, token)
      released[#released + 1] = lock
    end
  end
end
local function reply_not_held(reply)
  for _, lock in ipairs(released) do hand_over(lock) end
  return reply
end

-- An owner that already reads may read again although a writer waits. The writer waits for this owner, so queueing
-- behind it would be a deadlock. This reads all holders, so call it only if the reader would have to wait.
local function reads_already()
  local owner = owner_of(token)
  if kind ~= 'r' or not owner or not is_free(locks[1], 'r', 0) then return false end
  for _, holder in ipairs(redis.call('ZRANGE', locks[1].name, 0, -1)) do
    if owner_of(holder) == owner then return true end
  end
  return false
end

local function take_all()
  for i, lock in ipairs(locks) do
    if not is_free(lock, kind, limit) then return nil end
    fences[i] = ''
  end
  for i, lock in ipairs(locks) do fences[i] = take(lock, kind, token, lease) end
  return table.concat(fences, ',')
end

local may_take = barging
if not may_take then
  may_take = true
  for _, lock in ipairs(locks) do
    local queued = redis.call('ZCARD', lock.queue) > 0
    if queued and not waiting then  -- the waiters may all be dead
      local _, alive = hand_over(lock)
      queued = alive
    end
    may_take = may_take and not queued
  end
end
if may_take or not waiting and reads_already() then
  local taken = take_all()
  if taken then return reply_held(taken) end
end
for i, lock in ipairs(locks) do
  local found = held_kind(lock)
  if found == 'w' then found = 'r' end  -- readers and writers share a lock
  if found and found ~= (kind == 'w' and 'r' or kind) then return reply_not_held('kind ' .. found .. ' ' .. i) end
end
if not waiting then return reply_not_held('busy') end

local request = {kind = kind, limit = limit, id = ARGV[9], handed = false, detects = ARGV[7] == '1', channel = ARGV[8],
                 names = ARGV[11]}
local ticket
for _, lock in ipairs(locks) do
  ticket = ticket or tonumber(redis.call('ZSCORE', lock.queue, token) or nil)
  record_refresh(lock, request.channel)
end
ticket = ticket or tonumber(ARGV[10])
if ticket == 0 then ticket = next_ticket(locks) end
for _, lock in ipairs(locks) do enqueue(lock, token, request, ticket) end
local handed_over = hand_over(locks[1], token) or reads_already() and take_all()
if handed_over then return reply_held(handed_over) end

if request.detects then
  remember_wait(locks, token, ticket)
  local may_be_stuck = kind ~= 'p' or not gets_permit(locks[1], limit)
  local cycle = may_be_stuck and find_cycle(token)
  if cycle then
    for _, lock in ipairs(locks) do dequeue(lock, token) end
    for _, lock in ipairs(locks) do hand_over(lock) end
    return {'deadlock', unpack(cycle)}
  end
end
return reply_not_held('queued ' .. integer(ticket))
