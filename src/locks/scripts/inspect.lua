-- Lists the holders and waiters of locks. Changes nothing.
--
-- KEYS  the seven keys of each lock (shared/keys.lua)
-- ARGV  see `args`
-- reply for each lock a list: server time (ms), last fencing token, number of all holders, number of all waiters, then
--       three strings for each listed holder and waiter:
--       'holder', token, 'KIND FENCE LEASE_MS', where the lease is the remaining one, or -1 without a lease
--       'waiter', token, 'KIND TICKET'
-- include shared/constants
-- include shared/clock
-- include shared/keys
local args = {
  max_holders = tonumber(ARGV[1]),  -- how many of each lock to list; -1: all. The holder of a mutex is always listed
  max_waiters = tonumber(ARGV[2]),
  tokens = {},                      -- all other arguments. They are listed, too, if they hold the lock
}
for i = 3, #ARGV do args.tokens[#args.tokens + 1] = ARGV[i] end

local function add(reply, role, token, details)
  reply[#reply + 1], reply[#reply + 2], reply[#reply + 3] = role, token, details
end

-- Adds holders of a semaphore or read-write lock. Returns the number of all holders.
local function add_holders(reply, lock)
  local is_listed = {}
  local function add_holder(token, score)
    local lease_end = score == 'inf' and math.huge or tonumber(score)
    if is_listed[token] or lease_end <= NOW then return end
    is_listed[token] = true
    local kind_and_fence = redis.pcall('HGET', lock.holders, token)
    if type(kind_and_fence) ~= 'string' then kind_and_fence = PERMIT .. ' 0' end
    add(reply, 'holder', token, kind_and_fence .. ' ' .. integer(score == 'inf' and -1 or lease_end - NOW))
  end
  local count = args.max_holders == 0 and 1 or args.max_holders  -- counting needs the first holder
  local held = redis.pcall('ZRANGEBYSCORE', lock.name, '(' .. integer(NOW), 'inf', 'WITHSCORES', 'LIMIT', '0', integer(count))
  if held.err or #held == 0 then return 0 end
  for i = 1, args.max_holders == 0 and 0 or #held, 2 do add_holder(held[i], held[i + 1]) end
  for _, token in ipairs(args.tokens) do
    local score = redis.call('ZSCORE', lock.name, token)
    if score then add_holder(token, score) end
  end
  -- The leases before the first holder have ended. The ACL rule for locks does not allow ZCOUNT.
  return redis.call('ZCARD', lock.name) - redis.call('ZRANK', lock.name, held[1])
end

-- The same for a lock of any kind. GET is an error unless the lock is a mutex.
local function add_holders_of_any_kind(reply, lock, fence)
  local holder = redis.pcall('GET', lock.name)
  if not holder then return 0 end
  if type(holder) ~= 'string' then return add_holders(reply, lock) end
  add(reply, 'holder', holder, MUTEX .. ' ' .. fence .. ' ' .. integer(redis.call('PTTL', lock.name)))
  return 1
end

-- Adds the first waiters. Returns the number of all waiters.
local function add_waiters(reply, lock)
  local last = integer(args.max_waiters - 1)
  local queued = args.max_waiters > 0 and redis.pcall('ZRANGE', lock.queue, '0', last, 'WITHSCORES') or {}
  for i = 1, queued.err and 0 or #queued, 2 do
    local token, ticket = queued[i], queued[i + 1]
    local request = redis.pcall('HGET', lock.waiters, token)
    local kind = type(request) == 'string' and string.sub(request, 1, 1) or MUTEX
    add(reply, 'waiter', token, kind .. ' ' .. ticket)
  end
  local waiting = redis.pcall('ZCARD', lock.queue)
  return type(waiting) == 'number' and waiting or 0
end

local function inspect(lock)
  local fence = redis.pcall('GET', lock.fence)
  if type(fence) ~= 'string' then fence = '0' end
  local reply = {integer(NOW), fence, '', ''}  -- the two numbers are known only afterwards
  local holders = add_holders_of_any_kind(reply, lock, fence)
  local waiters = add_waiters(reply, lock)
  reply[3], reply[4] = integer(holders), integer(waiters)
  return reply
end

local replies = {}
for i, lock in ipairs(declared_locks()) do replies[i] = inspect(lock) end
return replies
