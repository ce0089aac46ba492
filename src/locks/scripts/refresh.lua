-- Tells the server that a process is alive and still waits. Also hands over locks that nobody released, because the
-- holder died or is a program that knows nothing of the queue, and repeats hand-over messages that may have got lost.
--
-- KEYS  the seven keys of each lock (queue.lua)
-- ARGV  1 the process's channel, 2 prefix of the waits (owner.lua), 3 the process, or '' if it stores no waits
-- reply for each lock a list: 1, or 0 if the waiters of the process were removed and must enter the queue again,
--       then the message 'NUMBER handed' for each of its waiters that may claim the lock
-- include scripts/timing
local waits_prefix = ARGV[2] ~= '' and ARGV[2] or 'redislock:waits:'
-- include scripts/owner
-- include scripts/queue

local max_tokens = 200
local channel = ARGV[1]
if ARGV[3] ~= '' then redis.pcall('PEXPIRE', waits_prefix .. ARGV[3], waits_lifetime) end

-- Tokens to which the lock may have been handed over: its holders, or if these are too many, the first waiters.
local function candidates(lock)
  if redis.call('TYPE', lock.name).ok == 'string' then return {redis.call('GET', lock.name)} end
  local too_many = redis.call('ZCARD', lock.name) > max_tokens
  return redis.call('ZRANGE', too_many and lock.queue or lock.name, 0, max_tokens - 1)
end

local function refresh(lock)
  local refreshed_at = tonumber(redis.call('ZSCORE', lock.alive, channel) or 0)
  record_refresh(lock, channel)
  local reply = {now - refreshed_at <= forgotten_after and 1 or 0}
  if redis.call('ZCARD', lock.queue) == 0 then return reply end
  hand_over(lock)
  for _, token in ipairs(candidates(lock)) do
    local request = request_of(lock, token)
    if request and request.handed and request.channel == channel and holds(lock, request.kind, token) then
      reply[#reply + 1] = request.id .. ' handed'
    end
  end
  return reply
end

local replies = {}
for first = 1, #KEYS, keys_per_lock do
  -- A lock with corrupt keys must not affect the others. Its waiters get the error when they repeat their requests.
  local succeeded, reply = pcall(refresh, keys_at(first))
  replies[#replies + 1] = succeeded and reply or {0}
end
return replies
