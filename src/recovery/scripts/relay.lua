-- All that the relay does on Redis. It treats keys as strings and sorted sets, and does not know what they mean.
-- docs/explanation/protocols.md describes the hash and the steps.
--
-- KEYS  1 change stream, 2 its recovery hash, 3 status of the relays, 4 a key that never exists (see "Slot migration" in
--       protocols.md), then the keys that the operation reads or writes. `read`, `trim`, `report` and `status` get only 1 to 3.
-- ARGV  1 the request as JSON: `operation`, the fields that stand above its function, and `expected`: what `read` has
--       returned as `server`, `guard` and `cursor`
-- reply JSON, or null if the server, the guard or the cursor is not the expected one. Then nothing was changed.
local stream, hash, status = KEYS[1], KEYS[2], KEYS[3]
local keys = {unpack(KEYS, 5)}
local request = cjson.decode(ARGV[1])

local MAX_BYTES = 2000000  -- of the entries in one reply
local MAX_WRITES = 5000    -- in one entry of the first copy
local STATUS_TTL = 5000    -- ms

local function integer(number) return string.format('%.0f', number) end

local function now()
  local seconds, microseconds = unpack(redis.call('TIME'))
  return seconds * 1000 + math.floor(microseconds / 1000)
end

local function field(name)
  return redis.call('HGET', hash, name) or ''
end

-- Returns the `master_replid`, or '' if scripts cannot read it, and whether the server is a replica.
local function identify_server()
  local info = redis.pcall('INFO', 'replication')
  if type(info) ~= 'string' then return '', false end
  return string.match(info, 'master_replid:(%x+)') or '', not string.find(info, 'role:master', 1, true)
end

-- Returns the SHA-1 of an entry, or '' if it does not exist. entries.py computes the same.
local function digest_of(id)
  local entry = unpack(redis.call('XRANGE', stream, id, id))
  if not entry then return '' end
  local _, fields = unpack(entry)
  return redis.sha1hex(table.concat(fields, '\0'))
end

-- Returns the entries from `start` on: at most `count`, and about MAX_BYTES.
local function read_entries(start, count)
  local entries, bytes = {}, 0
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

-- Returns the id of the last entry that was appended, even if it was deleted, or '' if the stream does not exist.
local function last_id()
  local info = redis.call('EXISTS', stream) == 1 and redis.call('XINFO', 'STREAM', stream) or {}
  for i = 1, #info, 2 do
    if info[i] == 'last-generated-id' then return info[i + 1] end
  end
  return ''
end

-- Returns when a key expires (ms), or ''.
local function expiry_of(key)
  local left = redis.call('PTTL', key)
  if left < 0 then return '' end
  local exact = redis.pcall('PEXPIRETIME', key)  -- since Redis 7
  return string.format('%.0f', type(exact) == 'number' and exact or now() + left)
end

-- Adds writes that would create the key, in the format of the ledger. A sorted set can need several calls: `cursor` is
-- '' for the first one. Returns the cursor for the next call, or nil.
local function describe_key(writes, key, cursor)
  local kind = redis.call('TYPE', key).ok
  if kind == 'string' then table.insert(writes, {'set', key, expiry_of(key), redis.call('GET', key)}) end
  if kind ~= 'zset' then return nil end
  local expires = expiry_of(key)
  if cursor == '' then table.insert(writes, {'delete', key, expires}) end
  local next_cursor, found = unpack(redis.call('ZSCAN', key, cursor == '' and '0' or cursor, 'COUNT', '1000'))
  for i = 1, #found, 2 do table.insert(writes, {'add', key, expires, found[i], found[i + 1]}) end
  return next_cursor ~= '0' and next_cursor or nil
end

-- The reports of the relays that have sent one within STATUS_TTL, and the names of the other relays.
local function read_reports()
  local found, reports, ended = redis.call('HGETALL', status), {}, {}
  for i = 1, #found, 2 do
    local report = cjson.decode(found[i + 1])
    if report.at > now() - STATUS_TTL then table.insert(reports, report) else table.insert(ended, found[i]) end
  end
  return reports, ended
end

local operations = {}

-- ---- Copying

-- `id`: the database's position, or '' if it has none; `count`: maximum number of entries; optionally `after`, an id.
-- The entries are the oldest ones, or those after this id. During a restore, they are those that it has not handled yet.
function operations.read()
  local view = {
    has_hash = redis.call('EXISTS', hash) == 1, last = field('copied') ~= '' and last_id() or '',
    guard = field('guard'), copied = field('copied'), cursor = field('cursor'), restoring = field('restoring'),
    digest = request.id ~= '' and digest_of(request.id) or '', server = '', is_replica = false, entries = {},
    format = field('format'),
  }
  if view.has_hash or request.id ~= '' then view.server, view.is_replica = identify_server() end
  local handled = request.after or string.match(view.cursor, '^entries (.*)')
  if handled or view.cursor == '' then view.entries = read_entries(handled and '(' .. handled or '-', request.count) end
  return view
end

-- Deletes the entries up to `id`, if this entry has the `digest`. Stores `copied`, unless it is ''.
function operations.trim()
  if digest_of(request.id) ~= request.digest then return cjson.null end
  redis.call('XTRIM', stream, 'MINID', request.id)
  redis.call('XDEL', stream, request.id)
  if request.copied ~= '' then redis.call('HSET', hash, 'copied', request.copied) end
  return true
end

-- ---- Restoring

-- `guard`: a guard that is not open; `format`. Only this operation creates the hash.
function operations.close()
  redis.call('HSET', hash, 'guard', request.guard, 'format', request.format)
  redis.call('HDEL', hash, 'cursor')
  if field('copied') == '' then redis.call('HSET', hash, 'copied', ':0-0') end
  return true
end

-- `cursor`; `restoring`, a token; and `images`, one for each key: `value` and `expires` or null, `members`, and
-- whether it `replaces` the key or continues the previous page.
function operations.restore()
  if #keys > 0 then redis.call('HSET', hash, 'restoring', request.restoring) end
  for i, key in ipairs(keys) do
    local image = request.images[i]
    if image.replaces then redis.call('DEL', key) end
    if image.value ~= cjson.null then redis.call('SET', key, image.value) end
    for member, score in pairs(image.members) do redis.call('ZADD', key, score, member) end
    if image.expires ~= cjson.null then redis.call('PEXPIREAT', key, image.expires) end
  end
  redis.call('HSET', hash, 'cursor', request.cursor)
  return true
end

-- `id`: the first id of the epoch; `copied`, `layout` and `guard`.
function operations.open()
  redis.call('DEL', stream)
  redis.call('XADD', stream, 'MAXLEN', '0', request.id, 'begin', '')
  redis.call('HSET', hash, 'copied', request.copied, 'layout', request.layout, 'guard', request.guard)
  redis.call('HDEL', hash, 'cursor', 'restoring')
  return true
end

-- ---- Reconciling

-- `cursor` and `pattern` of SCAN. In a script, it runs on the server that has the stream.
function operations.scan()
  local cursor, found = unpack(redis.call('SCAN', request.cursor, 'MATCH', request.pattern, 'COUNT', '1000'))
  return {cursor = cursor, keys = found}
end

-- Returns writes that would create the keys, and for unfinished keys the cursors of the next call.
-- `cursors`: for each key, see `describe_key`; `append`: whether to append the writes to the stream instead.
function operations.describe()
  local writes, cursors = {}, {}
  for _, key in ipairs(keys) do
    cursors[key] = request.cursors[key]
    if #writes < MAX_WRITES then cursors[key] = describe_key(writes, key, cursors[key]) end
  end
  if not request.append or #writes == 0 then return {writes = writes, cursors = cursors} end
  redis.call('XADD', stream, '*', 'at', integer(now()), 'writes', cjson.encode(writes))
  return {writes = {}, cursors = cursors}
end

-- Appends the entry that ends the first copy.
function operations.complete()
  return redis.call('XADD', stream, '*', 'complete', '')
end

-- Deletes the hash and the stream.
function operations.forget()
  return redis.call('DEL', hash, stream)
end

-- Deletes only the hash, whatever its format. A relay can still copy the changes in the stream.
function operations.switch_off()
  return redis.call('DEL', hash)
end

-- Deletes those of the keys that a restore could write. `restoring`: a token.
function operations.erase()
  redis.call('HSET', hash, 'restoring', request.restoring)
  for _, key in ipairs(keys) do
    local kind = redis.call('TYPE', key).ok
    if kind == 'string' or kind == 'zset' then redis.call('DEL', key) end
  end
  return true
end

-- ---- For `redislock health`

-- Stores the `report` of the `relay`.
function operations.report()
  request.report.at = now()
  redis.call('HSET', status, request.relay, cjson.encode(request.report))
  local _, ended = read_reports()  -- after HSET, so that HDEL never deletes the key
  for _, relay in ipairs(ended) do redis.call('HDEL', status, relay) end
  return redis.call('PEXPIRE', status, integer(STATUS_TTL))
end

-- Returns false if recovery is off and no relay runs.
function operations.status()
  if redis.call('EXISTS', hash, status) == 0 then return false end
  local has_hash = redis.call('EXISTS', hash) == 1
  return {
    has_hash = has_hash, guard = field('guard'), server = has_hash and identify_server() or '', now = now(),
    reports = (read_reports()), length = redis.call('XLEN', stream), oldest = read_entries('-', 1),
  }
end

local function is_as_expected(expected)
  if expected.server == '' then return redis.call('EXISTS', hash) == 0 end  -- without recovery
  return identify_server() == expected.server and field('guard') == expected.guard and field('cursor') == expected.cursor
end

-- This write changes nothing. A replica refuses it. A full server allows it, and then all later writes of the script.
if request.operation ~= 'status' then redis.call('XDEL', stream, '0-0') end
if request.expected and not is_as_expected(request.expected) then return 'null' end
return cjson.encode(operations[request.operation]())
