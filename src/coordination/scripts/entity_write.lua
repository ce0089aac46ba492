-- Stores or deletes an entity if a condition is met. Otherwise returns the stored entity.
--
-- KEYS  1 entity: a hash with etag and value, 2 recent writes: the tokens of the last 32 writes, newest first
-- ARGV  see `args`
-- reply 'ok' | 'missing': there was nothing to delete | if the condition is not met, a list: etag or '', value, and 1
--       if it is certain that this token was not applied earlier, else 0
--       or 'wrongtype' or an error: nothing was changed
--
-- If the token is among the recent writes, it was applied and the reply was lost. The token is stored before the
-- entity. If storing the entity then fails, for example because of an ACL, the token is removed again, because Redis
-- does not roll scripts back.
-- include shared/replies
local entity_key, recent_key = KEYS[1], KEYS[2]
local args = {
  deletes = ARGV[1] == 'delete',  -- or 'put'
  token = ARGV[2],                -- of this write; it becomes the new etag
  condition = ARGV[3],            -- '*': none, '': there is no entity, '=ETAG': the entity has this etag
  ttl = ARGV[4],                  -- of the entity in ms, or '0'
  recent_ttl = ARGV[5],           -- of the recent writes in ms
  value = ARGV[6],
}
local MAX_RECENT = 32
local RECENT_SIZE = #args.token + 1  -- of each token, with a space

-- Returns what is stored: `etag` and `value`, which are false without an entity, and `recent`. Or nil and the reply.
local function load_stored()
  local found = redis.pcall('HMGET', entity_key, 'etag', 'value')
  if found.err then return nil, reply_to_failure(found) end
  local etag, value = found[1], found[2]
  if not (etag and value) and redis.call('EXISTS', entity_key) == 1 then return nil, 'wrongtype' end
  local recent = redis.pcall('GET', recent_key) or ''
  if type(recent) == 'table' then return nil, reply_to_failure(recent) end
  return {etag = etag, value = value, recent = recent}
end

-- Returns the reply if nothing is to be written.
local function check(stored)
  local function is_recent(token) return string.find(stored.recent, token, 1, true) end
  if is_recent(args.token) then return 'ok' end
  if args.condition ~= '*' and args.condition ~= (stored.etag and '=' .. stored.etag or '') then
    -- Certain if the recent writes include every write, or at least all since the one that the caller has seen.
    local has_all = #stored.recent < MAX_RECENT * RECENT_SIZE
    local is_certain = has_all or args.condition ~= '' and is_recent(string.sub(args.condition, 2))
    return {stored.etag or '', stored.value or '', is_certain and 1 or 0}
  end
  if args.deletes and not stored.etag then return 'missing' end
  return nil
end

-- This function and the next ones return the error if the server refuses a write.
local function try(...)
  local reply = redis.pcall(...)
  return type(reply) == 'table' and reply.err and reply
end

local function record_token(stored)
  -- After a write that needs no memory, Redis allows the next ones even if it is out of memory.
  if args.deletes then redis.pcall('PEXPIRE', recent_key, args.recent_ttl) end
  local kept = string.sub(stored.recent, 1, (MAX_RECENT - 1) * RECENT_SIZE)
  return try('SET', recent_key, args.token .. ' ' .. kept, 'PX', args.recent_ttl)
end

local function put(stored)
  local refused = try('HSET', entity_key, 'etag', args.token, 'value', args.value)
  if refused then return refused end
  if args.ttl ~= '0' then refused = try('PEXPIRE', entity_key, args.ttl)
  elseif stored.etag then refused = try('PERSIST', entity_key) end
  if not refused then return nil end
  if stored.etag then redis.pcall('HSET', entity_key, 'etag', stored.etag, 'value', stored.value)
  else redis.pcall('DEL', entity_key) end
  return refused
end

local function write(stored)
  local refused = record_token(stored)
  if refused then return refused end
  if args.deletes then refused = try('DEL', entity_key) else refused = put(stored) end
  if refused then redis.pcall('SET', recent_key, stored.recent, 'PX', args.recent_ttl) end
  return refused
end

local loaded, failure = load_stored()
return failure or check(loaded) or write(loaded) or 'ok'
