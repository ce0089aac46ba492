-- Tells the server that a process is alive and still waits. Also hands over locks that nobody released, because the
-- holder died or is a program that knows nothing of the queue, and repeats hand-over messages that may have got lost.
--
-- KEYS  the seven keys of each lock (shared/keys.lua)
-- ARGV  see `args`
-- reply for each lock a list: 1, or 0 if the waiters of the process were removed and must enter the queue again,
--       then the message 'NUMBER handed' for each of its waiters that may claim the lock
-- include shared/constants
local args = {
  channel = ARGV[1],       -- where the process listens
  waits_prefix = ARGV[2],  -- see shared/owner.lua
  process = ARGV[3],       -- its name in tokens, or '' if it stores no waits
}
-- include shared/owner
-- include shared/hand_over
local MAX_TOKENS = 200

-- Tokens to which the lock may have been handed over: its holders, or if these are too many, the first waiters.
local function candidates(lock)
  if redis.call('TYPE', lock.name).ok == 'string' then return {redis.call('GET', lock.name)} end
  local too_many = redis.call('ZCARD', lock.name) > MAX_TOKENS
  return redis.call('ZRANGE', too_many and lock.queue or lock.name, '0', integer(MAX_TOKENS - 1))
end

local function refresh(lock)
  local reply = {silence_of(lock, args.channel) <= FORGOTTEN_AFTER and 1 or 0}
  record_refresh(lock, args.channel)
  if redis.call('ZCARD', lock.queue) == 0 then return reply end
  hand_over(lock)
  for _, token in ipairs(candidates(lock)) do
    local request = request_of(lock, token)
    if request and request.handed and request.channel == args.channel and holds(lock, request.kind, token) then
      reply[#reply + 1] = request.id .. ' handed'
    end
  end
  return reply
end

if args.process ~= '' then redis.pcall('PEXPIRE', waits_key(args.process), integer(WAITS_LIFETIME)) end
local replies = {}
for i, lock in ipairs(declared_locks()) do
  -- A lock with corrupt keys must not affect the others. Its waiters get the error when they repeat their requests.
  local succeeded, reply = pcall(refresh, lock)
  replies[i] = succeeded and reply or {0}
end
return replies
