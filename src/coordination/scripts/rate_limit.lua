-- Rate limit by the generic cell rate algorithm in its virtual scheduling form: ITU-T Recommendation I.371; ATM
-- Forum, Traffic Management Specification Version 4.1 (af-tm-0121.000). Each allowed call advances the theoretical
-- arrival time (tat) by the emission interval times its cost.
--
-- Clients can use different limits for one key, for example while a new configuration is deployed. So the state
-- contains the last four limits, each with its own theoretical arrival time, and a call counts for all of them.
--
-- Once a call has to wait, the calls of its limit are numbered. A number stands for one interval before the theoretical
-- arrival time, and so for a start time. If a caller stops waiting, it gives its numbers back: the last ones are
-- uncounted, all others become free, and the next calls use them first. A free number expires when its interval begins:
-- then the calls of any period fit into disjoint intervals, and so the limit holds for every period.
--
-- A new limit continues the numbers of the limit whose callers wait. These give their numbers back to both limits. So
-- from then on, each has a new id for new calls, and remembers the previous one.
--
-- KEYS  1 state: the server's time when it was written, and for each limit its theoretical arrival time and the
--       arguments 1 to 4, the latest limit first; if calls are numbered, also ';' and separated by ';': an id, the
--       previous id or 0, the last number, and for each range of free numbers the first and the last one. It expires
--       when the theoretical arrival times have passed
-- ARGV  1 emission interval in whole microseconds, 2 numerator and 3 denominator of the remaining fraction, 4 burst,
--       5 cost, 6 how long the caller would wait (us), 7 '1' to count the call, '0' to only return the state, or to
--       give back the numbers of a call: 8 their id, 9 the last one
-- reply a list: 1 allowed or 0, number of further calls that would be allowed now, and in microseconds: time until
--       this call would be allowed, time until the full burst is available, how long the caller must wait, the
--       server's time; if the caller must wait, the arguments 8 and 9 to give its numbers back, otherwise 0 and 0;
--       or 'wrongtype' or an error. After numbers were given back: 'ok'
--
-- Times are whole microseconds plus a fraction (part / parts), so they are exact.
local max_ranges = 1000  -- of free numbers; more would make each call slow
local text = table.concat(ARGV, ' ', 1, 4)
local cost, max_wait = tonumber(ARGV[5]), tonumber(ARGV[6])
local time = redis.call('TIME')
local now = time[1] * 1000000 + time[2]

local function make_limit(arguments, tat, tat_part)
  local whole, part, parts, burst = string.match(arguments, '(%d+) (%d+) (%d+) (%d+)')
  return {text = arguments, whole = tonumber(whole), part = tonumber(part), parts = tonumber(parts),
      capacity = tonumber(burst) + 1, tat = tat, tat_part = tat_part, last = 0, free = {}}
end

-- The theoretical arrival time after n more calls. n may be negative; then the fraction may be negative, too.
local function advance(limit, n)
  local rest = limit.tat_part + n * limit.part
  local left = math.fmod(rest, limit.parts) + 0  -- not -0, which could not be read again
  return limit.tat + n * limit.whole + (rest - left) / limit.parts, left
end

local function count(limit, n)
  limit.tat, limit.tat_part = advance(limit, n)
  if limit.tat_part < 0 then limit.tat, limit.tat_part = limit.tat - 1, limit.tat_part + limit.parts end
  limit.last = limit.last + n
end

local function rounded_up(a, a_part) return a_part > 0 and a + 1 or a end

-- How many calls the theoretical arrival time is ahead of a time, rounded up.
local function calls_after(limit, start)
  local function reach(n) return rounded_up(advance(limit, -n)) <= start end
  local ahead = limit.tat - start + limit.tat_part / limit.parts
  local n = math.max(0, math.ceil(ahead / (limit.whole + limit.part / limit.parts)))
  if not reach(n) then return n + 1 end  -- doubles are rounded, so the quotient can differ by one
  return n > 0 and reach(n - 1) and n - 1 or n
end

-- Sets the free numbers, without those that have expired.
local function set_free(limit, ranges)
  local first_valid = limit.last - calls_after(limit, now) + 2
  limit.free = {}
  for _, range in ipairs(ranges) do
    local first = math.max(range.first, first_valid)
    if first <= range.last then limit.free[#limit.free + 1] = {first = first, last = range.last} end
  end
end

local function read_numbers(limit, numbers)
  local id, previous_id, last, rest = string.match(numbers, '^;(%d+);(%d+);(%d+)(.*)$')
  limit.id, limit.previous_id, limit.last = tonumber(id), tonumber(previous_id), tonumber(last)
  local ranges = {}
  for first, final in string.gmatch(rest, ';(%d+);(%d+)') do
    ranges[#ranges + 1] = {first = tonumber(first), last = tonumber(final)}
  end
  set_free(limit, ranges)
end

local function count_free(limit, last)
  local n = 0
  for _, range in ipairs(limit.free) do n = n + math.max(0, math.min(range.last, last) - range.first + 1) end
  return n
end

-- How many calls could be counted now without a free number; negative if callers wait.
local function room(limit) return limit.capacity - calls_after(limit, now) end

local function remaining(limit)
  local n = room(limit)
  return math.max(0, n) + count_free(limit, limit.last + n)
end

local function write(limits)
  local state, last = string.format('%.0f', now), now
  for _, limit in ipairs(limits) do
    state = string.format('%s %.0f %.0f %s', state, limit.tat, limit.tat_part, limit.text)
    if limit.id then
      local numbers = {string.format(';%.0f;%.0f;%.0f', limit.id, limit.previous_id or 0, limit.last)}
      for _, range in ipairs(limit.free) do
        numbers[#numbers + 1] = string.format(';%.0f;%.0f', range.first, range.last)
      end
      state = state .. table.concat(numbers)
    end
    last = math.max(last, rounded_up(limit.tat, limit.tat_part))
  end
  -- One second more, because the server's clock for expiry can differ slightly from TIME.
  redis.call('SET', KEYS[1], state, 'PX', string.format('%.0f', math.ceil((last - now) / 1000) + 1000))
end

-- Makes the numbers of a call free, and uncounts the last ones.
local function give_back(limit, last)
  local first, free, at = last - cost + 1, limit.free, 1
  while free[at] and free[at].last < first - 1 do at = at + 1 end
  if free[at] and free[at].last == first - 1 then first = table.remove(free, at).first end
  if free[at] and free[at].first == last + 1 then last = table.remove(free, at).last end
  if last == limit.last then count(limit, first - 1 - last)
  elseif #free < max_ranges then table.insert(free, at, {first = first, last = last}) end
end

local own, others, written
local state = redis.pcall('GET', KEYS[1])
if state then
  if type(state) == 'table' then
    return string.sub(state.err, 1, 9) == 'WRONGTYPE' and 'wrongtype' or state
  end
  local limits, moved
  written, limits = string.match(state, '^(%d+)( [%d ;]+)$')
  written = tonumber(written)
  if written and written > now then moved = {} end
  for tat, tat_part, arguments, numbers in
      string.gmatch(limits or '', ' (%d+) (%d+) (%d+ %d+ %d+ %d+)([%d;]*)') do
    -- If the clock was set back, assume that no time has passed. Then numbers stand for other times.
    local limit = make_limit(arguments, tat - math.max(0, written - now), tonumber(tat_part))
    if numbers ~= '' and written <= now then read_numbers(limit, numbers) end
    if moved then moved[#moved + 1] = limit end
    if arguments == text then
      own = limit
    else
      others = others or {}
      others[#others + 1] = limit
    end
  end
  if not own and not others then return 'wrongtype' end
  if moved then write(moved) end  -- even if no call is counted; otherwise no time would pass for later calls, either
end

if ARGV[8] then
  local id, last = tonumber(ARGV[8]), tonumber(ARGV[9])
  local limits, is_known = others or {}, false
  if own then table.insert(limits, 1, own) end
  for _, limit in ipairs(limits) do
    if last <= limit.last and (limit.previous_id == id or limit == own and limit.id == id) then
      give_back(limit, last)
      is_known = true
    end
  end
  if is_known then write(limits) end
  return 'ok'
end

if others and not own then
  -- A new limit. The calls that another one counts use up as much of it as if they had been made when the state was
  -- written, at most all of it. Calls that had to wait at that time are counted in addition.
  own = make_limit(text, math.min(written, now), 0)
  local used, source = 0, nil
  for _, other in ipairs(others) do
    if other.tat >= now then
      local counted = calls_after(other, own.tat)
      local waiting = math.max(0, counted - other.capacity)
      local needed = math.min(counted - waiting, own.capacity) + waiting
      if needed > used then used, source = needed, other end
    end
  end
  count(own, used)
  if source and source.id then
    own.last, own.previous_id, own.id = source.last, source.id, math.max(now, source.id + 1)
    source.previous_id, source.id = source.id, own.id + 1
    set_free(own, source.free)
  end
end
if not own or own.tat < now then own = make_limit(text, now, 0) end

-- Use the first free numbers that are enough, otherwise new ones.
local at, number = nil, own.last + cost
for i, range in ipairs(own.free) do
  if range.last - range.first + 1 >= cost then
    at, number = i, range.first + cost - 1
    break
  end
end
local wait = math.max(0, rounded_up(advance(own, number - own.last - own.capacity)) - now)
local allowed = wait <= max_wait
if allowed and ARGV[7] == '1' then
  if wait > 0 then own.id = own.id or now end
  if at then
    own.free[at].first = number + 1
    if number == own.free[at].last then table.remove(own.free, at) end
  else
    count(own, cost)
  end
  local limits = {own}
  for i = 1, others and math.min(#others, 3) or 0 do
    local other = others[i]
    if other.tat < now then other = make_limit(other.text, now, 0) end
    count(other, math.max(0, math.min(cost, room(other))))
    limits[i + 1] = other
  end
  write(limits)
end
local waits = allowed and wait > 0
return {allowed and 1 or 0, remaining(own), allowed and 0 or wait, rounded_up(own.tat, own.tat_part) - now,
        allowed and wait or 0, now, waits and own.id or 0, waits and number or 0}
