-- Deadlock detection. Scripts include this file after queue.lua.
--
-- The wait-for graph is stored per process, in the hash "redislock:waits:PROCESS": one field per caller, with the
-- locks that it waits for. In a cluster, a script can only use keys of one hash slot, so there is one such hash
-- for each hash tag: "{TAG}:redislock:waits:PROCESS". A client's prefix comes before these names, so each prefix has its
-- own graph. The script that adds a waiter searches the graph from its owner, so only the waiter
-- that closes a cycle gets an error. If one task waits for several locks at the same time, a hand-over can close a
-- cycle, too; it is found when one of the waiters repeats its request, after 20 s.
--
-- An owner is stuck if it cannot continue even after all owners that can continue have released their locks
-- (E. W. Dijkstra's banker's algorithm; R. C. Holt, "Some deadlock properties of computer systems", 1972).
-- In a cluster, only cycles of locks with the same hash tag are found.
local MAX_BLOCKERS = 1000      -- holders to check; the search assumes that all others can continue
local SAMPLED_HOLDERS = 8      -- see `gets_permit`
local MAX_WAITS = 32           -- stored per owner; the oldest are dropped
local MAX_WRITER_SEARCH = 100  -- waiters that `writer_before` checks

-- A wait is stored as "SINCE_MS TOKEN NAMES", with token and names packed (owner.lua), because they can contain any
-- bytes. A caller that wants several locks waits for the holders of all of them.
local function remember_wait(locks, token, ticket)
  local key, caller = waits_of(owner_of(token) or '')
  if not key then return end
  local waits = other_waits(key, caller, token) or {}
  local strings = {#token .. ':' .. token}
  for i, lock in ipairs(locks) do strings[i + 1] = #lock.name .. ':' .. lock.name end
  local wait = integer(math.floor(ticket / 1000)) .. ' ' .. table.concat(strings)
  waits[#waits + 1] = #wait .. ':' .. wait
  if #waits > MAX_WAITS then table.remove(waits, 1) end
  if type(redis.pcall('HSET', key, caller, table.concat(waits))) ~= 'table' then
    redis.pcall('PEXPIRE', key, integer(WAITS_LIFETIME))
  end
end

-- Returns nothing if the waiter has left the queue or was handed the lock, or if `only` is another token.
local function read_wait(text, only)
  local since, packed = string.match(text, '^(%d+) (.*)$')
  if not since then return nil end
  local names = unpack_strings(packed)
  local token = table.remove(names, 1)
  if only and token ~= only then return nil end
  local wait = {since = since, locks = {}, positions = {}, blockers = {}, unseen = 0}
  for i, name in ipairs(names) do
    local lock = lock_named(name)
    local position = redis.pcall('ZRANK', lock.queue, token)
    wait.locks[i] = lock
    wait.positions[i] = type(position) == 'number' and position or 0
    if type(position) == 'number' then wait.request = wait.request or request_of(lock, token) end
  end
  return wait.request and not wait.request.handed and wait
end

-- All waits of an owner, or with `only` the wait of this token.
local function read_waits(owner, only)
  local key, caller = waits_of(owner)
  local text = key and redis.pcall('HGET', key, caller)
  local waits = {}
  for _, packed_wait in ipairs(type(text) == 'string' and unpack_strings(text) or {}) do
    waits[#waits + 1] = read_wait(packed_wait, only) or nil
  end
  return waits
end

-- Returns at most `most` holders, and the number of all holders.
local function holders_of(lock, most)
  local kind = redis.pcall('TYPE', lock.name).ok
  if kind == 'string' then return {redis.call('GET', lock.name)}, 1 end
  if kind ~= 'zset' then return {}, 0 end
  local holders = redis.call('ZRANGEBYSCORE', lock.name, '(' .. integer(NOW), 'inf', 'LIMIT', '0', integer(most))
  if #holders < most then return holders, #holders end
  local expired = redis.call('ZRANK', lock.name, holders[1])
  return holders, redis.call('ZCARD', lock.name) - expired
end

-- Whether one release is enough for a waiter of this semaphore, and one of its first holders waits for nothing. Then the
-- waiter is not stuck, and the search is not needed.
local function gets_permit(lock, limit)
  local holders, count = holders_of(lock, SAMPLED_HOLDERS)
  if count > limit then return false end
  for _, holder in ipairs(holders) do
    local owner = owner_of(holder)
    if not owner or #read_waits(owner) == 0 then return true end
  end
  return false
end

-- A reader waits only if a writer holds the lock or is before it.
local function writer_before(lock, position)
  if held_kind(lock) == WRITER then return true end
  if position == 0 then return false end
  for _, token in ipairs(redis.call('ZRANGE', lock.queue, '0', integer(math.min(position, MAX_WRITER_SEARCH) - 1))) do
    local request = request_of(lock, token)
    if request and request.kind == WRITER then return true end
  end
  return false
end

-- Adds the holders that block a wait, and how many of them must release: all, or for a semaphore as many as there
-- are permits missing.
local function find_blockers(owner, wait)
  local count = 0
  for i, lock in ipairs(wait.locks) do
    if wait.request.kind ~= READER or writer_before(lock, wait.positions[i]) then
      local holders, all = holders_of(lock, MAX_BLOCKERS)
      count = count + all
      wait.unseen = wait.unseen + all - #holders
      for _, token in ipairs(holders) do
        local holder = owner_of(token)
        if holder ~= owner then
          wait.blockers[#wait.blockers + 1] = {owner = holder, name = lock.name, since = wait.since}
        end
      end
    end
  end
  wait.needed = #wait.blockers + wait.unseen
  if wait.request.kind == PERMIT then wait.needed = count - wait.request.limit + 1 end
end

-- Whether an owner gets everything it waits for once the owners in `free` have released their locks.
-- Tokens of other programs have no owner and count as released.
local function can_continue(waits, free)
  for _, wait in ipairs(waits) do
    local releasing = wait.unseen
    for _, blocker in ipairs(wait.blockers) do
      if not blocker.owner or free[blocker.owner] then releasing = releasing + 1 end
    end
    if releasing < wait.needed then return false end
  end
  return true
end

-- Reads the part of the graph that can be reached from `start`, which waits with `token`. Returns the waits by
-- owner, the owners in breadth-first order, and which owners can continue (here: those that wait for nothing).
-- In this last table, false means "not known to continue", and nil "not reached".
local function read_graph(start, token)
  local waits, order, free = {}, {start}, {}
  local seen = 0
  local at = 1
  while order[at] do
    local owner = order[at]
    at = at + 1
    local found = seen < MAX_BLOCKERS and read_waits(owner, owner == start and token) or {}
    if #found > 0 then
      waits[owner] = found
      for _, wait in ipairs(found) do
        find_blockers(owner, wait)
        for _, blocker in ipairs(wait.blockers) do
          seen = seen + 1
          if blocker.owner and not waits[blocker.owner] and free[blocker.owner] == nil then
            free[blocker.owner] = false
            order[#order + 1] = blocker.owner
          end
        end
      end
    else
      free[owner] = owner ~= start
    end
  end
  return waits, order, free
end

-- The shortest cycle through `start` and owners that are stuck.
local function shortest_cycle(start, waits, free)
  local reached_from, order, at = {}, {start}, 1
  local function cycle_through(owner, blocker)
    local cycle = {owner, blocker.name, blocker.since}
    while owner ~= start do
      local step = reached_from[owner]
      owner = step.owner
      for i, value in ipairs({owner, step.name, step.since}) do table.insert(cycle, i, value) end
    end
    return cycle
  end
  while order[at] do
    local owner = order[at]
    at = at + 1
    for _, wait in ipairs(waits[owner]) do
      for _, blocker in ipairs(wait.blockers) do
        local holder = blocker.owner
        if holder == start then return cycle_through(owner, blocker) end
        if holder and not free[holder] and not reached_from[holder] and waits[holder] then
          reached_from[holder] = {owner = owner, name = blocker.name, since = blocker.since}
          order[#order + 1] = holder
        end
      end
    end
  end
  return nil
end

-- The cycle that the wait of this token closed, or nil: owner, lock and start of the wait (ms) for each member,
-- beginning with the owner of the token.
local function find_cycle(token)
  local start = owner_of(token)
  if not start then return nil end
  local waits, order, free = read_graph(start, token)
  if not waits[start] then return nil end
  local changed = true
  while changed do
    changed = false
    for i = #order, 2, -1 do  -- the farthest first, because the nearer ones depend on them
      local owner = order[i]
      if not free[owner] and can_continue(waits[owner], free) then
        free[owner] = true
        changed = true
      end
    end
  end
  if can_continue(waits[start], free) then return nil end
  return shortest_cycle(start, waits, free)
end
