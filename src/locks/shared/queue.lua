-- Who waits for a lock. Scripts include this file after owner.lua.
--
-- The request of a waiter is stored as "KIND LIMIT ID HANDED DETECTS CHANNEL NAMES":
--   HANDED       '1' while the lock is handed over to the waiter and not claimed yet
--   DETECTS      '1' if its wait is stored for the detection of deadlocks (deadlock.lua)
--   CHANNEL, ID  where the waiter's process listens, and the waiter's number there
--   NAMES        if it wants several locks: their names, packed (owner.lua)
-- Only for waiters with DETECTS or NAMES do the scripts use keys that are not in KEYS. A client sends such requests only
-- if the server allows this (undeclared.lua).
-- include shared/holders

local function request_of(lock, token)
  local text = redis.call('HGET', lock.waiters, token)
  if not text then return nil end
  local kind, limit, id, handed, detects, channel, names = string.match(text, '^(%a) (%d+) (%d+) (%d) (%d) (%S+) ?(.*)$')
  if not kind then return nil end
  return {kind = kind, limit = tonumber(limit), id = id, handed = handed == '1', detects = detects == '1',
          channel = channel, names = names}
end

local function store_request(lock, token, request)
  local handed, detects = request.handed and '1' or '0', request.detects and '1' or '0'
  local words = {request.kind, integer(request.limit), request.id, handed, detects, request.channel, request.names}
  redis.call('HSET', lock.waiters, token, table.concat(words, ' '))
end

local function requested_locks(lock, request)
  if request.names == '' then return {lock} end
  local locks = {}
  for i, name in ipairs(unpack_strings(request.names)) do locks[i] = lock_named(name) end
  return locks
end

local function extend_queue(lock)
  for _, key in ipairs({lock.alive, lock.queue, lock.waiters}) do redis.call('PEXPIRE', key, integer(QUEUE_LIFETIME)) end
end

-- Begins with a write that Redis allows even if it is out of memory, so that waiters keep their positions.
local function record_refresh(lock, channel)
  redis.call('ZREMRANGEBYSCORE', lock.alive, '-inf', integer(NOW - FORGOTTEN_AFTER - 1))
  redis.call('ZADD', lock.alive, integer(NOW), channel)
  extend_queue(lock)
end

-- Returns how many milliseconds ago the process with this channel has sent its last refresh.
local function silence_of(lock, channel)
  return NOW - tonumber(redis.call('ZSCORE', lock.alive, channel) or 0)
end

-- A ticket after all others, even if the clock was set back.
local function next_ticket(locks)
  local ticket = NOW_US
  for _, lock in ipairs(locks) do
    local last = redis.call('ZRANGE', lock.queue, '-1', '-1', 'WITHSCORES')[2]
    if last then ticket = math.max(ticket, tonumber(last) + 1) end
  end
  return ticket
end

-- A waiter that is already in the queue keeps its position.
local function enqueue(lock, token, request, ticket)
  redis.call('ZADD', lock.queue, 'NX', integer(ticket), token)
  store_request(lock, token, request)
  extend_queue(lock)
end

local function dequeue(lock, token)
  if redis.call('ZREM', lock.queue, token) == 0 then return end
  local request = request_of(lock, token)
  redis.call('HDEL', lock.waiters, token)
  if request and request.detects then forget_wait(token) end
end

local function dequeue_each(locks, token)
  for _, lock in ipairs(locks) do dequeue(lock, token) end
end
