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
-- A `lock` is a table with the names of the first six keys. renew.lua and extend.lua have only two (leases.lua).

-- Returns the locks of a script that has all keys of each lock in KEYS.
local function declared_locks()
  local locks = {}
  for first = 1, #KEYS, KEYS_PER_LOCK do
    local name, queue, waiters, alive, fence, holders = unpack(KEYS, first, first + 5)
    locks[#locks + 1] = {name = name, queue = queue, waiters = waiters, alive = alive, fence = fence, holders = holders}
  end
  return locks
end

-- A lock that another waiter wants, and that may be missing in KEYS. Same as `lock_keys` in target.cpp.
local function lock_named(name)
  local open = string.find(name, '{', 1, true)
  local close = open and string.find(name, '}', open + 1, true)
  local tagged = close and close > open + 1
  local prefix = tagged and name .. ':redislock:t:' or '{' .. name .. '}:redislock:'
  return {name = name, queue = prefix .. 'queue', waiters = prefix .. 'waiters', alive = prefix .. 'alive',
          fence = prefix .. 'fence', holders = prefix .. 'holders'}
end
