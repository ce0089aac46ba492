-- All that the relay does on Redis, and what the audit needs of the stream. It never reads or writes an account.
--
-- KEYS  1 the change stream or one of its parts; for `report` and `reports`, the status of the relays; for
--         `owner` and `set_owner`, the hash with the id of the stream's database
-- ARGV  1 the request as JSON: `operation`, and the fields that stand above its function
-- reply JSON
local stream, status, database = KEYS[1], KEYS[1], KEYS[1]
local request = cjson.decode(ARGV[1])

local MAX_BYTES = 2000000  -- of the entries in one reply

local function integer(number) return string.format('%.0f', number) end

local function now()
  local seconds, microseconds = unpack(redis.call('TIME'))
  return seconds * 1000 + math.floor(microseconds / 1000)
end

-- Returns the SHA-1 of an entry, or '' if it does not exist. entries.py computes the same.
local function digest_of(id)
  local entry = unpack(redis.call('XRANGE', stream, id, id))
  if not entry then return '' end
  local _, fields = unpack(entry)
  return redis.sha1hex(table.concat(fields, '\0'))
end

-- Returns the oldest entries: at most `count`, and about MAX_BYTES.
local function read_entries(count)
  local entries, bytes, start = {}, 0, '-'
  while #entries < count do
    local found = redis.call('XRANGE', stream, start, '+', 'COUNT', integer(math.min(100, count - #entries)))
    if #found == 0 then break end
    for _, entry in ipairs(found) do
      local id, fields = unpack(entry)
      for i = 2, #fields, 2 do bytes = bytes + #fields[i] end
      entries[#entries + 1], start = entry, '(' .. id
      if bytes >= MAX_BYTES then return entries end
    end
  end
  return entries
end

-- The reports of the relays that have sent one within `ttl` ms, and the names of the other relays.
local function read_reports()
  local found, reports, ended = redis.call('HGETALL', status), {}, {}
  for i = 1, #found, 2 do
    local report = cjson.decode(found[i + 1])
    if report.at > now() - request.ttl then table.insert(reports, report) else table.insert(ended, found[i]) end
  end
  return reports, ended
end

local operations = {}

-- ---- Copying

function operations.length()
  return redis.call('XLEN', stream)
end

-- Returns the oldest entries, at most `count`.
function operations.read()
  return read_entries(request.count)
end

-- Deletes the entries up to `id`, if this entry has the `digest`. Returns whether it has. After a failover, the same id can
-- belong to an entry that was not copied.
function operations.trim()
  if digest_of(request.id) ~= request.digest then return false end
  redis.call('XTRIM', stream, 'MINID', request.id)
  redis.call('XDEL', stream, request.id)
  return true
end

-- ---- The id of the stream's database

-- Returns it, or ''. The relay's user has neither GET nor HGET.
function operations.owner()
  local found = redis.call('HGETALL', database)
  for i = 1, #found, 2 do
    if found[i] == 'id' then return found[i + 1] end
  end
  return ''
end

-- Stores `id` if there is none, or if it `replaces` another. Returns the stored id.
function operations.set_owner()
  if request.replaces or operations.owner() == '' then redis.call('HSET', database, 'id', request.id) end
  return operations.owner()
end

-- ---- For `redislock health`

-- Stores the report that the `relay` runs, with its `problem`, for `ttl` ms.
function operations.report()
  redis.call('HSET', status, request.relay, cjson.encode({at = now(), problem = request.problem}))
  local _, ended = read_reports()  -- after HSET, so that HDEL never deletes the key
  for _, relay in ipairs(ended) do redis.call('HDEL', status, relay) end
  return redis.call('PEXPIRE', status, integer(request.ttl))
end

-- Returns the reports of the last `ttl` ms.
function operations.reports()
  return (read_reports())
end

-- Returns the time, and the oldest entry in a list.
function operations.oldest()
  return {now = now(), entries = read_entries(1)}
end

-- ---- For `redislock audit`

-- Returns the time, the id of the newest entry that the stream ever had, and that of its oldest one. A missing id is ''.
function operations.position()
  local position, info = {now = now(), last_id = ''}, redis.pcall('XINFO', 'STREAM', stream)
  if info.err and not string.find(info.err, 'no such key') then redis.call('XINFO', 'STREAM', stream) end  -- raises the error
  for i = 1, #info, 2 do
    if info[i] == 'last-generated-id' then position.last_id = info[i + 1] end
  end
  local oldest = unpack(redis.call('XRANGE', stream, '-', '+', 'COUNT', '1'))
  position.oldest_id = oldest and oldest[1] or ''
  return position
end

local only_reads = {reports = true, oldest = true, position = true, owner = true}
local writes_hash = {report = true, set_owner = true}

-- This write changes nothing. A replica refuses it. A full server allows it, and then all later writes of the script.
if writes_hash[request.operation] then
  redis.call('HDEL', KEYS[1], '')
elseif not only_reads[request.operation] then
  redis.call('XDEL', stream, '0-0')
end
return cjson.encode(operations[request.operation]())
