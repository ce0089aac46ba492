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
-- KEYS  1 state: the server's time when it was written, and for each limit its theoretical arrival time and its
--       `args.limit`, the latest limit first; if calls are numbered, also ';' and separated by ';': an id, the
--       previous id or 0, the last number, and for each range of free numbers the first and the last one. It expires
--       when the theoretical arrival times have passed
-- ARGV  see `args`
-- reply a list: 1 allowed or 0, number of further calls that would be allowed now, and in microseconds: time until
--       this call would be allowed, time until the full burst is available, how long the caller must wait, the
--       server's time; if the caller must wait, `returned_id` and `returned_last` for its numbers, otherwise 0 and 0;
--       or 'wrongtype' or an error. After numbers were given back: 'ok'
--
-- Times are whole microseconds plus a fraction (part / parts), so they are exact.
-- include shared/replies
local state_key = KEYS[1]
local args = {
  -- The emission interval in whole microseconds, numerator and denominator of the remaining fraction, and the burst.
  limit = table.concat(ARGV, ' ', 1, 4),
  cost = tonumber(ARGV[5]),
  max_wait = tonumber(ARGV[6]),  -- how long the caller would wait (us)
  counts = ARGV[7] == '1',       -- whether to count the call, instead of only returning the state
  returned_id = ARGV[8],         -- only to give back the numbers of a call: their id,
  returned_last = ARGV[9],       -- and the last one
}
local MAX_LIMITS = 4
local MAX_RANGES = 1000  -- of free numbers; more would make each call slow
local TIME = redis.call('TIME')
local NOW = TIME[1] * 1000000 + TIME[2]

-- ---- One limit

local function make_limit(text, tat, tat_part)
  local whole, part, parts, burst = string.match(text, '(%d+) (%d+) (%d+) (%d+)')
  return {text = text, whole = tonumber(whole), part = tonumber(part), parts = tonumber(parts),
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
  local running = limit.last - calls_after(limit, NOW) + 1  -- the number whose interval has begun
  local first_valid = running + 1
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
local function room(limit) return limit.capacity - calls_after(limit, NOW) end

local function remaining(limit)
  local n = room(limit)
  return math.max(0, n) + count_free(limit, limit.last + n)
end

-- Makes the numbers of a call free, and uncounts the last ones.
local function give_back(limit, last)
  local first, free, at = last - args.cost + 1, limit.free, 1
  while free[at] and free[at].last < first - 1 do at = at + 1 end
  if free[at] and free[at].last == first - 1 then first = table.remove(free, at).first end
  if free[at] and free[at].first == last + 1 then last = table.remove(free, at).last end
  if last == limit.last then count(limit, first - 1 - last)
  elseif #free < MAX_RANGES then table.insert(free, at, {first = first, last = last}) end
end

-- ---- The state: the `own` limit of the caller if it is stored, the `others`, and when they were `written`

local function write(limits)
  local state, last = string.format('%.0f', NOW), NOW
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
  redis.call('SET', state_key, state, 'PX', string.format('%.0f', math.ceil((last - NOW) / 1000) + 1000))
end

-- Returns nil if the text is no state.
local function parse_state(text)
  local written, stored = string.match(text, '^(%d+)( [%d ;]+)$')
  local state, limits = {others = {}, written = tonumber(written)}, {}
  for tat, tat_part, limit_text, numbers in string.gmatch(stored or '', ' (%d+) (%d+) (%d+ %d+ %d+ %d+)([%d;]*)') do
    -- If the clock was set back, assume that no time has passed. Then numbers stand for other times.
    local limit = make_limit(limit_text, tat - math.max(0, state.written - NOW), tonumber(tat_part))
    if numbers ~= '' and state.written <= NOW then read_numbers(limit, numbers) end
    limits[#limits + 1] = limit
    if limit_text == args.limit then state.own = limit else state.others[#state.others + 1] = limit end
  end
  if #limits == 0 then return nil end
  -- Even if no call is counted. Otherwise no time would pass for later calls, either.
  if state.written > NOW then write(limits) end
  return state
end

-- Returns the state, or nil and the reply.
local function load_state()
  local text = redis.pcall('GET', state_key)
  if not text then return {others = {}} end
  if type(text) == 'table' then return nil, reply_to_failure(text) end
  local state = parse_state(text)
  if not state then return nil, 'wrongtype' end
  return state
end

-- ---- The two kinds of request

local function return_numbers(state)
  local id, last = tonumber(args.returned_id), tonumber(args.returned_last)
  local limits, is_known = state.others, false
  if state.own then table.insert(limits, 1, state.own) end
  for _, limit in ipairs(limits) do
    if last <= limit.last and (limit.previous_id == id or limit == state.own and limit.id == id) then
      give_back(limit, last)
      is_known = true
    end
  end
  if is_known then write(limits) end
  return 'ok'
end

-- Returns the caller's limit if only others are stored. The calls that another one counts use up as much of it as if they
-- had been made when the state was written, at most all of it. Calls that had to wait at that time are counted in addition.
local function begin_limit(state)
  local own = make_limit(args.limit, math.min(state.written, NOW), 0)
  local used, source = 0, nil
  for _, other in ipairs(state.others) do
    if other.tat >= NOW then
      local counted = calls_after(other, own.tat)
      local waiting = math.max(0, counted - other.capacity)
      local needed = math.min(counted - waiting, own.capacity) + waiting
      if needed > used then used, source = needed, other end
    end
  end
  count(own, used)
  if source and source.id then
    own.last, own.previous_id, own.id = source.last, source.id, math.max(NOW, source.id + 1)
    source.previous_id, source.id = source.id, own.id + 1
    set_free(own, source.free)
  end
  return own
end

-- Returns the last number of the call, and the index of its range: the first free numbers that are enough. Without an
-- index, the numbers are new.
local function choose_numbers(limit)
  for index, range in ipairs(limit.free) do
    if range.last - range.first + 1 >= args.cost then return range.first + args.cost - 1, index end
  end
  return limit.last + args.cost, nil
end

-- Counts the call for the caller's limit and the latest other ones, and writes the state.
local function count_call(own, others, number, index)
  if not index then count(own, args.cost)
  elseif number == own.free[index].last then table.remove(own.free, index)
  else own.free[index].first = number + 1 end
  local limits = {own}
  for i = 1, math.min(#others, MAX_LIMITS - 1) do
    local other = others[i]
    if other.tat < NOW then other = make_limit(other.text, NOW, 0) end
    count(other, math.max(0, math.min(args.cost, room(other))))
    limits[i + 1] = other
  end
  write(limits)
end

local function check_call(state)
  local own = state.own or #state.others > 0 and begin_limit(state)
  if not own or own.tat < NOW then own = make_limit(args.limit, NOW, 0) end
  local number, index = choose_numbers(own)
  local wait = math.max(0, rounded_up(advance(own, number - own.last - own.capacity)) - NOW)
  local allowed = wait <= args.max_wait
  local waits = allowed and wait > 0
  if allowed and args.counts then
    if waits then own.id = own.id or NOW end
    count_call(own, state.others, number, index)
  end
  return {allowed and 1 or 0, remaining(own), allowed and 0 or wait, rounded_up(own.tat, own.tat_part) - NOW,
          allowed and wait or 0, NOW, waits and own.id or 0, waits and number or 0}
end

local loaded, failure = load_state()
if failure then return failure end
return args.returned_id and return_numbers(loaded) or check_call(loaded)
