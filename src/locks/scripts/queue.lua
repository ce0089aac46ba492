-- Shared by the scripts of locks: who holds a lock, who waits for it, and handing it over to a waiter.
-- Scripts include this file after timing.lua and owner.lua.
--
-- A lock has seven keys in one hash slot:
--   name     the lock's name, with the client's prefix if it has one.
--            Mutex: a string, the token of the holder, as in redis-py.
--            Semaphore and read-write lock: a sorted set of tokens by the time (ms) at which their leases end.
--   queue    sorted set: tokens of the waiters by ticket, the time (us) at which they entered the queue
--   waiters  hash: the request of each waiter
--   alive    sorted set: channels of the waiting processes by the time (ms) of their last refresh (refresh.lua)
--   fence    string: the last fencing token
--   holders  hash: kind and fencing token of each holder in a sorted set
--   absent   never exists, so that a cluster refuses the whole script while it moves the slot (see "Slot migration" in
--            protocols.md). renew.lua and extend.lua do not declare it: they delete nothing, and must not wait
--
-- Kinds: m mutex, p permit of a semaphore, r reader, w writer.
local keys_per_lock = 7
local waiters_per_page = 8
local forgotten_after = 3000  -- ms without a refresh until a process's waiters are removed; they may return
                              -- with their old tickets
local waits_lifetime = 3500   -- ms until the waits of a silent process expire (deadlock.lua). Its waiters are
                              -- removed before that, so they store their waits again when they return

local time = redis.call('TIME')
local now_us = time[1] * 1000000 + time[2]
local now = math.floor(now_us / 1000)

local function integer(number) return string.format('%.0f', number) end

local function keys_at(first)
  return {name = KEYS[first], queue = KEYS[first + 1], waiters = KEYS[first + 2],
          alive = KEYS[first + 3], fence = KEYS[first + 4], holders = KEYS[first + 5]}
end

-- The keys of a lock that another waiter wants, and that may be missing in KEYS. Same as `lock_keys` in target.cpp.
local function keys_of(name)
  local open = string.find(name, '{', 1, true)
  local close = open and string.find(name, '}', open + 1, true)
  local tagged = close and close > open + 1
  local prefix = tagged and name .. ':redislock:t:' or '{' .. name .. '}:redislock:'
  return {name = name, queue = prefix .. 'queue', waiters = prefix .. 'waiters', alive = prefix .. 'alive',
          fence = prefix .. 'fence', holders = prefix .. 'holders'}
end

-- ---- holders

local function remove_expired_holders(lock)
  local expired = redis.call('ZRANGEBYSCORE', lock.name, '-inf', now)
  for _, token in ipairs(expired) do redis.call('HDEL', lock.holders, token) end
  if #expired > 0 then redis.call('ZREMRANGEBYSCORE', lock.name, '-inf', now) end
end

-- The lock may be held as one of another kind. Then GET or ZSCORE is an error.
local function holds(lock, kind, token)
  if kind == 'm' then return redis.pcall('GET', lock.name) == token end
  local lease_end = redis.pcall('ZSCORE', lock.name, token)
  return type(lease_end) == 'string' and tonumber(lease_end) > now
end

-- The kind of a lock that is held, or nil. If the key belongs to other data: its type, such as 'list'.
local function held_kind(lock)
  local stored_as = redis.call('TYPE', lock.name).ok
  if stored_as == 'none' then return nil end
  if stored_as == 'string' then return 'm' end
  -- A sorted set without `holders` is no lock: nothing may be removed from it.
  if stored_as ~= 'zset' or redis.call('EXISTS', lock.holders) == 0 then return stored_as end
  remove_expired_holders(lock)
  local first = redis.call('ZRANGE', lock.name, 0, 0)[1]
  return first and string.sub(redis.call('HGET', lock.holders, first) or 'p', 1, 1)
end

local function is_free(lock, kind, limit)
  local held = held_kind(lock)
  if not held then return true end
  return held == kind and (kind == 'r' or kind == 'p' and redis.call('ZCARD', lock.name) < limit)
end

-- The last fencing token plus one, or the server's time if that is larger. So the tokens keep growing after the
-- key was lost, and after a failover, unless the clocks of the servers differ by more than the failover took.
local function next_fence(lock, kind, lease)
  local last = tonumber(redis.call('GET', lock.fence) or 0) or 0
  local fence = integer(math.max(last + 1, now_us))
  local lifetime = kind == 'm' and lease + fence_after_lease or math.max(lease, fence_lifetime)
  if lease == 0 then redis.call('SET', lock.fence, fence)
  else redis.call('SET', lock.fence, fence, 'PX', integer(lifetime)) end
  return fence
end

-- The keys of a semaphore or read-write lock expire no earlier than its longest lease.
local function extend_expiry(lock, lease)
  if lease == 0 then
    redis.call('PERSIST', lock.name)
    redis.call('PERSIST', lock.holders)
  else
    local left = redis.call('PTTL', lock.name)
    if left >= 0 and left < lease then redis.call('PEXPIRE', lock.name, lease) end
    left = redis.call('PTTL', lock.holders)
    if left >= 0 and left < lease then redis.call('PEXPIRE', lock.holders, lease) end
  end
end

local function set_lease(lock, kind, token, lease)
  if kind == 'm' then
    if lease == 0 then
      redis.call('PERSIST', lock.name)
      redis.call('PERSIST', lock.fence)
    else
      redis.call('PEXPIRE', lock.name, lease)
      redis.call('PEXPIRE', lock.fence, lease + fence_after_lease)
    end
  else
    redis.call('ZREM', lock.name, '')  -- removes nothing; after a write like this, a full server allows ZADD
    redis.call('ZADD', lock.name, 'XX', lease == 0 and 'inf' or integer(now + lease), token)
    extend_expiry(lock, lease)
  end
end

-- Acquires a free lock and returns its fencing token.
local function take(lock, kind, token, lease)
  local fence = next_fence(lock, kind, lease)
  if kind == 'm' then
    if lease == 0 then redis.call('SET', lock.name, token)
    else redis.call('SET', lock.name, token, 'PX', integer(lease)) end
  else
    local created = redis.call('EXISTS', lock.name) == 0
    if created then redis.call('DEL', lock.holders) end  -- left over from expired leases or a lost key
    redis.call('ZADD', lock.name, lease == 0 and 'inf' or integer(now + lease), token)
    redis.call('HSET', lock.holders, token, kind .. ' ' .. fence)
    if created and lease > 0 then
      redis.call('PEXPIRE', lock.name, lease)
      redis.call('PEXPIRE', lock.holders, lease)
    else
      extend_expiry(lock, lease)
    end
  end
  return fence
end

local function fence_of(lock, kind, token)
  if kind == 'm' then return redis.call('GET', lock.fence) or '0' end
  return string.sub(redis.call('HGET', lock.holders, token) or 'm 0', 3)
end

local function remove_holder(lock, kind, token)
  if kind == 'm' then
    redis.call('DEL', lock.name)
    redis.call('PEXPIRE', lock.fence, fence_after_lease)
  else
    redis.call('ZREM', lock.name, token)
    redis.call('HDEL', lock.holders, token)
    local last_end = redis.call('ZRANGE', lock.name, -1, -1, 'WITHSCORES')[2]
    if last_end and last_end ~= 'inf' and redis.call('PTTL', lock.name) == -1 then
      -- No holder without a lease is left, so the keys may expire again.
      for _, key in ipairs({lock.name, lock.holders}) do redis.call('PEXPIRE', key, integer(last_end - now)) end
    end
    if redis.call('PTTL', lock.fence) == -1 then redis.call('PEXPIRE', lock.fence, fence_lifetime) end
  end
end

-- ---- waiters

-- The request of a waiter is stored as "KIND LIMIT ID HANDED DETECTS CHANNEL NAMES":
--   HANDED       '1' while the lock is handed over to the waiter and not claimed yet
--   DETECTS      '1' if its wait is stored for the detection of deadlocks (deadlock.lua)
--   CHANNEL, ID  where the waiter's process listens, and the waiter's number there
--   NAMES        if it wants several locks: their names, packed (owner.lua)
-- Only for waiters with DETECTS or NAMES do the scripts use keys that are not in KEYS. A client sends such requests only
-- if the server allows this (undeclared.lua).
local function request_of(lock, token)
  local text = redis.call('HGET', lock.waiters, token)
  if not text then return nil end
  local kind, limit, id, handed, detects, channel, names = string.match(text, '^(%a) (%d+) (%d+) (%d) (%d) (%S+) ?(.*)$')
  if not kind then return nil end
  return {kind = kind, limit = tonumber(limit), id = id, handed = handed == '1', detects = detects == '1',
          channel = channel, names = names}
end

local function store_request(lock, token, request)
  redis.call('HSET', lock.waiters, token, request.kind .. ' ' .. integer(request.limit) .. ' ' .. request.id .. ' '
      .. (request.handed and '1 ' or '0 ') .. (request.detects and '1 ' or '0 ') .. request.channel .. ' ' .. request.names)
end

local function requested_locks(lock, request)
  if request.names == '' then return {lock} end
  local locks = {}
  for i, name in ipairs(unpack_strings(request.names)) do locks[i] = keys_of(name) end
  return locks
end

-- If all waiters are dead, the keys of the queue expire after a minute.
local function extend_queue(lock)
  for _, key in ipairs({lock.alive, lock.queue, lock.waiters}) do redis.call('PEXPIRE', key, 60000) end
end

-- Begins with a write that Redis allows even if it is out of memory, so that waiters keep their positions.
local function record_refresh(lock, channel)
  redis.call('ZREMRANGEBYSCORE', lock.alive, '-inf', integer(now - forgotten_after - 1))
  redis.call('ZADD', lock.alive, now, channel)
  extend_queue(lock)
end

-- A ticket after all others, even if the clock was set back.
local function next_ticket(locks)
  local ticket = now_us
  for _, lock in ipairs(locks) do
    local last = redis.call('ZRANGE', lock.queue, -1, -1, 'WITHSCORES')[2]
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

local function notify(request, message)
  redis.pcall('PUBLISH', request.channel, request.id .. ' ' .. message)
end

local function is_alive(lock, request)
  return now - tonumber(redis.call('ZSCORE', lock.alive, request.channel) or 0) <= alive_within
end

-- A waiter may want several locks of which only some are free. Returns whether these are reserved for it now.
-- Reserving alternates: on from 0.25 s to 0.5 s after the waiter came, off until 1 s, on until 2 s, and so on. Without
-- reserving, later waiters could take these locks forever. With permanent reserving, a caller that holds one of them
-- and waits for another would wait forever.
local function reserves(lock, token)
  local waited = (now_us - tonumber(redis.call('ZSCORE', lock.queue, token) or now_us)) / 250000
  return waited >= 1 and math.floor(math.log(waited) / math.log(2)) % 2 == 0
end

-- Whether this free lock can go to the waiter with this token: no earlier waiter can take or reserve it.
-- Checks at most 64 of them.
local function is_next(lock, token)
  local position = redis.call('ZRANK', lock.queue, token) or 0
  for _, other in ipairs(position > 0 and redis.call('ZRANGE', lock.queue, 0, math.min(position, 64) - 1) or {}) do
    local request = request_of(lock, other)
    local waits = request and not request.handed and is_alive(lock, request) and not holds(lock, request.kind, other)
    if waits and (request.names == '' or reserves(lock, other)) then return false end
  end
  return true
end

-- Hands over several locks, or none and returns nil. All queues are ordered by ticket, so of two waiters that want
-- the same locks, the same one is next in every queue.
local function hand_over_all(locks, token)
  for _, lock in ipairs(locks) do
    if not is_free(lock, 'm', 0) or not is_next(lock, token) then return nil end
  end
  local fences = {}
  for i, lock in ipairs(locks) do fences[i] = take(lock, 'm', token, handed_lease) end
  return table.concat(fences, ',')
end

-- Removes a waiter that did not claim its lock in time, and tells it to ask again; it then returns with its old
-- ticket. If it is dead or slow, it delays the others by one short lease only, not by one for every release.
local function remove_unresponsive(lock, token, request, refreshed_at)
  for _, each in ipairs(requested_locks(lock, request)) do dequeue(each, token) end
  local too_old = now - alive_within - 1  -- its process gets no locks until the next refresh
  if refreshed_at > too_old then redis.call('ZADD', lock.alive, integer(too_old), request.channel) end
  notify(request, 'again')
end

-- Waiters stay in the queue until they claim their permit or read lock, and there can be thousands of these. Returns the
-- first position from `offset` on that is behind them, by exponential search. It can skip a waiter that was silent or
-- slow when its turn came. That waiter gets its turn when those before it have left the queue.
local function skip_unclaimed(lock, offset)
  local function holds_at(position)
    local token = redis.call('ZRANGE', lock.queue, position, position)[1]
    return token and holds(lock, 'p', token)
  end
  local step = 1
  while holds_at(offset + step - 1) do offset, step = offset + step, step * 2 end
  while step > 1 do
    step = step / 2
    if holds_at(offset + step - 1) then offset = offset + step end
  end
  return offset
end

-- Whether no waiting process can get the lock now, but it is too early to remove all waiters.
local function are_all_silent(lock)
  local silence = now - tonumber(redis.call('ZRANGE', lock.alive, -1, -1, 'WITHSCORES')[2] or 0)
  return silence > alive_within and silence <= forgotten_after
end

-- Hands a free lock over to the first waiters, for a short time in which they must claim it. Waiters whose process
-- is silent are skipped and keep their positions. `caller` is the token of the script's caller, which needs no
-- message. Returns two values: the caller's fencing token if it got the lock, and false if no living waiter is left in
-- the queue.
local function hand_over(lock, caller)
  local caller_fence
  local offset = 0
  if redis.call('TYPE', lock.name).ok == 'string' then return nil, true end  -- a mutex that is held
  while true do
    if offset >= waiters_per_page then
      if are_all_silent(lock) then return caller_fence, false end
      offset = skip_unclaimed(lock, offset)
    end
    local tokens = redis.call('ZRANGE', lock.queue, offset, offset + waiters_per_page - 1)
    if #tokens == 0 then return caller_fence, false end
    offset = offset + #tokens
    for _, token in ipairs(tokens) do
      local request = request_of(lock, token)
      if not request then
        redis.call('ZREM', lock.queue, token)
        offset = offset - 1
      else
        local refreshed_at = tonumber(redis.call('ZSCORE', lock.alive, request.channel) or 0)
        local held = holds(lock, request.kind, token)
        if request.handed and not held then
          remove_unresponsive(lock, token, request, refreshed_at)
          offset = offset - 1
        elseif now - refreshed_at > forgotten_after then
          for _, each in ipairs(requested_locks(lock, request)) do dequeue(each, token) end
          notify(request, 'again')  -- its next refresh does not show the removal if another waiter has joined before
          offset = offset - 1
        elseif now - refreshed_at <= alive_within and not held then
          if not is_free(lock, request.kind, request.limit) then return caller_fence, true end
          local locks = requested_locks(lock, request)
          local fence
          if #locks > 1 then fence = hand_over_all(locks, token)
          else fence = take(lock, request.kind, token, handed_lease) end
          if not fence then
            if reserves(lock, token) then return caller_fence, true end
          elseif token == caller then caller_fence = fence
          else
            request.handed = true
            for _, each in ipairs(locks) do store_request(each, token, request) end
            notify(request, 'handed')
          end
        end
      end
    end
  end
end
