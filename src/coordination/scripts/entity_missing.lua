-- Called after an entity was not found: is the key missing, or has it another type?
--
-- KEYS  1 entity
-- reply a list: etag, value, if the entity was created in the meantime | 'missing' | 'wrongtype' or an error
-- include shared/replies
local entity_key = KEYS[1]

local found = redis.pcall('HMGET', entity_key, 'etag', 'value')
if found.err then return reply_to_failure(found) end
local etag, value = found[1], found[2]
if etag and value then return found end
return redis.call('EXISTS', entity_key) == 1 and 'wrongtype' or 'missing'
