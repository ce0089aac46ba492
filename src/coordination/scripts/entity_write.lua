-- Stores or deletes an entity if a condition is met. Otherwise returns the stored entity.
--
-- KEYS  1 entity: a hash with etag and value, 2 recent writes: the tokens of the last 32 writes, newest first
-- ARGV  1 'put' or 'delete', 2 the caller's token, which becomes the new etag, 3 condition: '*' none, '' if there is
--       no entity, '=ETAG' if the entity has this etag, 4 ttl of the entity in ms or 0, 5 ttl of the recent writes in
--       ms, 6 value
-- reply 'ok' | 'missing': there was nothing to delete | if the condition is not met, a list: etag or '', value, and 1
--       if it is certain that this token was not applied earlier, else 0
--       or 'wrongtype' or an error: nothing was changed
--
-- If the token is among the recent writes, it was applied and the reply was lost. The token is stored before the
-- entity. If storing the entity then fails, for example because of an ACL, the token is removed again, because Redis
-- does not roll scripts back.
local deleting, token, condition, ttl = ARGV[1] == 'delete', ARGV[2], ARGV[3], ARGV[4]
local entry_size = #token + 1

local function failed(failure)
  return string.sub(failure.err, 1, 9) == 'WRONGTYPE' and 'wrongtype' or failure
end

local found = redis.pcall('HMGET', KEYS[1], 'etag', 'value')
if found.err then return failed(found) end
local etag, value = found[1], found[2]
if not (etag and value) and redis.call('EXISTS', KEYS[1]) == 1 then return 'wrongtype' end
local recent = redis.pcall('GET', KEYS[2]) or ''
if type(recent) == 'table' then return failed(recent) end

if string.find(recent, token, 1, true) then return 'ok' end
if condition ~= '*' and condition ~= (etag and '=' .. etag or '') then
  -- Certain if the recent writes include every write, or at least all since the one that the caller has seen.
  local certain = #recent < 32 * entry_size
      or (condition ~= '' and string.find(recent, string.sub(condition, 2), 1, true))
  return {etag or '', value or '', certain and 1 or 0}
end
if deleting and not etag then return 'missing' end

local refused
local function try(...)
  if refused then return end
  local reply = redis.pcall(...)
  refused = type(reply) == 'table' and reply.err and reply
end
-- After a write that needs no memory, Redis allows the next ones even if it is out of memory.
if deleting then redis.pcall('PEXPIRE', KEYS[2], ARGV[5]) end
try('SET', KEYS[2], token .. ' ' .. string.sub(recent, 1, 31 * entry_size), 'PX', ARGV[5])
if refused then return refused end
if deleting then
  try('DEL', KEYS[1])
else
  try('HSET', KEYS[1], 'etag', token, 'value', ARGV[6])
  local written = not refused
  if ttl ~= '0' then try('PEXPIRE', KEYS[1], ttl) elseif etag then try('PERSIST', KEYS[1]) end
  if refused and written then
    if etag then redis.pcall('HSET', KEYS[1], 'etag', etag, 'value', value) else redis.pcall('DEL', KEYS[1]) end
  end
end
if refused then redis.pcall('SET', KEYS[2], recent, 'PX', ARGV[5]) end
return refused or 'ok'
