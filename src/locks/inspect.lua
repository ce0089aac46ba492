-- Lists the holders and waiters of locks. Changes nothing.
--
-- KEYS  the seven keys of each lock (queue.lua)
-- reply for each lock a list: server time (ms), last fencing token, then three strings for each holder and for each
--       of the first 100 waiters, then 'waiting' and the number of waiters:
--       'holder', token, 'KIND FENCE LEASE_MS', where the lease is the remaining one, or -1 without a lease
--       'waiter', token, 'KIND TICKET'
local time = redis.call('TIME')
local now = time[1] * 1000 + math.floor(time[2] / 1000)
local function integer(number) return string.format('%.0f', number) end

local reply = {}
for first = 1, #KEYS, 7 do
  local name, queue, waiters = KEYS[first], KEYS[first + 1], KEYS[first + 2]
  local fence = redis.pcall('GET', KEYS[first + 4])
  local lock = {integer(now), type(fence) == 'string' and fence or '0'}
  local function add(role, token, details)
    lock[#lock + 1], lock[#lock + 2], lock[#lock + 3] = role, token, details
  end
  local holder = redis.pcall('GET', name)
  if type(holder) == 'string' then
    add('holder', holder, 'm ' .. lock[2] .. ' ' .. integer(redis.call('PTTL', name)))
  elseif holder then
    local held = redis.pcall('ZRANGEBYSCORE', name, '(' .. integer(now), 'inf', 'WITHSCORES')
    for i = 1, held.err and 0 or #held, 2 do
      local kind_and_fence = redis.pcall('HGET', KEYS[first + 5], held[i])
      local left = held[i + 1] == 'inf' and -1 or tonumber(held[i + 1]) - now
      add('holder', held[i], (type(kind_and_fence) == 'string' and kind_and_fence or 'p 0') .. ' ' .. integer(left))
    end
  end
  local queued = redis.pcall('ZRANGE', queue, 0, 99, 'WITHSCORES')
  for i = 1, queued.err and 0 or #queued, 2 do
    local request = redis.pcall('HGET', waiters, queued[i])
    add('waiter', queued[i], (type(request) == 'string' and string.sub(request, 1, 1) or 'm') .. ' ' .. queued[i + 1])
  end
  local waiting = redis.pcall('ZCARD', queue)
  lock[#lock + 1], lock[#lock + 2] = 'waiting', integer(type(waiting) == 'number' and waiting or 0)
  reply[#reply + 1] = lock
end
return reply
