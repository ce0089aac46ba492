-- Lists the holders and waiters of locks. Changes nothing.
--
-- KEYS  the seven keys of each lock (queue.lua)
-- ARGV  how many holders of each lock to list (-1: all), how many waiters, then tokens that are listed, too, if they
--       hold the lock. The holder of a mutex is always listed.
-- reply for each lock a list: server time (ms), last fencing token, number of all holders, number of all waiters, then
--       three strings for each listed holder and waiter:
--       'holder', token, 'KIND FENCE LEASE_MS', where the lease is the remaining one, or -1 without a lease
--       'waiter', token, 'KIND TICKET'
local max_holders, max_waiters, first_token = tonumber(ARGV[1]), tonumber(ARGV[2]), 3
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local function integer(number) return string.format('%.0f', number) end

local function add(lock, role, token, details)
  lock[#lock + 1], lock[#lock + 2], lock[#lock + 3] = role, token, details
end

-- Adds holders of a semaphore or read-write lock. Returns the number of all holders.
local function add_holders(lock, name, holders)
  local is_listed = {}
  local function add_holder(token, score)
    local expires_at = score == 'inf' and math.huge or tonumber(score)
    if is_listed[token] or expires_at <= now then return end
    is_listed[token] = true
    local kind_and_fence = redis.pcall('HGET', holders, token)
    local left = score == 'inf' and -1 or expires_at - now
    add(lock, 'holder', token, (type(kind_and_fence) == 'string' and kind_and_fence or 'p 0') .. ' ' .. integer(left))
  end
  local count = max_holders == 0 and 1 or max_holders  -- counting needs the first holder
  local held = redis.pcall('ZRANGEBYSCORE', name, '(' .. integer(now), 'inf', 'WITHSCORES', 'LIMIT', 0, count)
  if held.err or #held == 0 then return 0 end
  for i = 1, max_holders == 0 and 0 or #held, 2 do add_holder(held[i], held[i + 1]) end
  for i = first_token, #ARGV do
    local score = redis.call('ZSCORE', name, ARGV[i])
    if score then add_holder(ARGV[i], score) end
  end
  -- The leases before the first holder have ended. The ACL rule for locks does not allow ZCOUNT.
  return redis.call('ZCARD', name) - redis.call('ZRANK', name, held[1])
end

-- Adds the first waiters. Returns the number of all waiters.
local function add_waiters(lock, queue, waiters)
  local queued = max_waiters > 0 and redis.pcall('ZRANGE', queue, 0, max_waiters - 1, 'WITHSCORES') or {}
  for i = 1, queued.err and 0 or #queued, 2 do
    local request = redis.pcall('HGET', waiters, queued[i])
    local kind = type(request) == 'string' and string.sub(request, 1, 1) or 'm'
    add(lock, 'waiter', queued[i], kind .. ' ' .. queued[i + 1])
  end
  local waiting = redis.pcall('ZCARD', queue)
  return type(waiting) == 'number' and waiting or 0
end

local reply = {}
for first = 1, #KEYS, 7 do
  local name, queue, waiters, holders = KEYS[first], KEYS[first + 1], KEYS[first + 2], KEYS[first + 5]
  local fence = redis.pcall('GET', KEYS[first + 4])
  if type(fence) ~= 'string' then fence = '0' end
  local lock = {integer(now), fence, '0', '0'}
  local holder, holding = redis.pcall('GET', name), 0
  if type(holder) == 'string' then
    add(lock, 'holder', holder, 'm ' .. fence .. ' ' .. integer(redis.call('PTTL', name)))
    holding = 1
  elseif holder then
    holding = add_holders(lock, name, holders)
  end
  local waiting = add_waiters(lock, queue, waiters)
  lock[3], lock[4] = integer(holding), integer(waiting)
  reply[#reply + 1] = lock
end
return reply
