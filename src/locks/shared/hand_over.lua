-- Hands a free lock over to the next waiters. Scripts include this file after owner.lua.
-- include shared/queue
local WAITERS_PER_PAGE = 8
local MAX_EARLIER_WAITERS = 64  -- see `is_next`
local FIRST_RESERVING = 250     -- ms, see `reserves`

local function notify(request, message)
  redis.pcall('PUBLISH', request.channel, request.id .. ' ' .. message)
end

-- ---- Waiters that want several locks

-- A waiter may want several locks of which only some are free. Returns whether these are reserved for it now.
-- Reserving alternates: on from 0.25 s to 0.5 s after the waiter came, off until 1 s, on until 2 s, and so on. Without
-- reserving, later waiters could take these locks forever. With permanent reserving, a caller that holds one of them
-- and waits for another would wait forever.
local function reserves(lock, token)
  local ticket = tonumber(redis.call('ZSCORE', lock.queue, token) or NOW_US)
  local waited = (NOW_US - ticket) / (1000 * FIRST_RESERVING)
  return waited >= 1 and math.floor(math.log(waited) / math.log(2)) % 2 == 0
end

-- Whether this free lock can go to the waiter with this token: none of the first waiters can take or reserve it.
local function is_next(lock, token)
  local earlier = math.min(redis.call('ZRANK', lock.queue, token) or 0, MAX_EARLIER_WAITERS)
  if earlier == 0 then return true end
  for _, other in ipairs(redis.call('ZRANGE', lock.queue, '0', integer(earlier - 1))) do
    local request = request_of(lock, other)
    local is_alive = request and not request.handed and silence_of(lock, request.channel) <= ALIVE_WITHIN
    if is_alive and not holds(lock, request.kind, other) and (request.names == '' or reserves(lock, other)) then
      return false
    end
  end
  return true
end

-- All queues are ordered by ticket, so of two waiters that want the same locks, the same one is next in every queue.
local function can_take_all(locks, token)
  for _, lock in ipairs(locks) do
    if not is_free(lock, MUTEX) or not is_next(lock, token) then return false end
  end
  return true
end

-- ---- One waiter

-- Removes a waiter that did not claim its lock in time, and tells it to ask again; it then returns with its old
-- ticket. If it is dead or slow, it delays the others by one short lease only, not by one for every release.
local function remove_unresponsive(lock, token, request, silence)
  dequeue_each(requested_locks(lock, request), token)
  -- Its process gets no locks until the next refresh.
  if silence <= ALIVE_WITHIN then redis.call('ZADD', lock.alive, integer(NOW - ALIVE_WITHIN - 1), request.channel) end
  notify(request, 'again')
end

local function remove_forgotten(lock, token, request)
  dequeue_each(requested_locks(lock, request), token)
  notify(request, 'again')  -- its next refresh does not show the removal if another waiter has joined before
end

-- Returns what to do with a waiter, and its request: 'removed', 'skip' (it is silent, or has the lock) or 'offer'.
local function check_waiter(lock, token)
  local request = request_of(lock, token)
  if not request then
    redis.call('ZREM', lock.queue, token)
    return 'removed'
  end
  local silence, has_lock = silence_of(lock, request.channel), holds(lock, request.kind, token)
  if request.handed and not has_lock then
    remove_unresponsive(lock, token, request, silence)
    return 'removed'
  end
  if silence > FORGOTTEN_AFTER then
    remove_forgotten(lock, token, request)
    return 'removed'
  end
  return (has_lock or silence > ALIVE_WITHIN) and 'skip' or 'offer', request
end

-- Hands the lock over to this waiter if possible. Returns whether later waiters may get the lock, too, and for the
-- script's caller the fencing tokens.
local function offer(lock, token, request, caller)
  if not is_free(lock, request.kind, request.limit) then return false end
  local locks = requested_locks(lock, request)
  if #locks > 1 and not can_take_all(locks, token) then return not reserves(lock, token) end
  local fences = #locks > 1 and take_each(locks, MUTEX, token, HANDED_LEASE) or take(lock, request.kind, token, HANDED_LEASE)
  if token == caller then return true, fences end
  request.handed = true
  for _, taken_lock in ipairs(locks) do store_request(taken_lock, token, request) end
  notify(request, 'handed')
  return true
end

-- ---- The whole queue

-- Waiters stay in the queue until they claim their permit or read lock, and there can be thousands of these. Returns the
-- first position from `offset` on that is behind them, by exponential search. It can skip a waiter that was silent or
-- slow when its turn came. That waiter gets its turn when those before it have left the queue.
local function skip_unclaimed(lock, offset)
  local function holds_at(position)
    local token = redis.call('ZRANGE', lock.queue, integer(position), integer(position))[1]
    return token and find_lease_end(lock, token)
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
  local silence = NOW - tonumber(redis.call('ZRANGE', lock.alive, '-1', '-1', 'WITHSCORES')[2] or 0)
  return silence > ALIVE_WITHIN and silence <= FORGOTTEN_AFTER
end

-- Hands a free lock over to the first waiters, for a short time in which they must claim it. Waiters whose process
-- is silent are skipped and keep their positions. `caller` is the token of the script's caller, which needs no
-- message. Returns two values: the caller's fencing tokens if it got the lock, and whether later callers must
-- queue, because the mutex is held or a living waiter still lacks the lock.
local function hand_over(lock, caller)
  if redis.call('TYPE', lock.name).ok == 'string' then return nil, true end  -- a mutex that is held
  local offset, caller_fences = 0, nil
  while true do
    if offset >= WAITERS_PER_PAGE then
      if are_all_silent(lock) then return caller_fences, false end
      offset = skip_unclaimed(lock, offset)
    end
    local tokens = redis.call('ZRANGE', lock.queue, integer(offset), integer(offset + WAITERS_PER_PAGE - 1))
    if #tokens == 0 then return caller_fences, false end
    for _, token in ipairs(tokens) do
      local action, request = check_waiter(lock, token)
      if action ~= 'removed' then offset = offset + 1 end
      if action == 'offer' then
        local may_continue, fences = offer(lock, token, request, caller)
        caller_fences = fences or caller_fences
        if not may_continue then return caller_fences, true end
      end
    end
  end
end

local function hand_over_each(locks)
  for _, lock in ipairs(locks) do hand_over(lock) end
end
