-- Called after an entity was not found: is the key missing, or has it another type?
--
-- KEYS  1 entity
-- reply a list: etag, value, if the entity was created in the meantime | 'missing' | 'wrongtype' or an error
local found = redis.pcall('HMGET', KEYS[1], 'etag', 'value')
if found.err then return string.sub(found.err, 1, 9) == 'WRONGTYPE' and 'wrongtype' or found end
if found[1] and found[2] then return found end
return redis.call('EXISTS', KEYS[1]) == 1 and 'wrongtype' or 'missing'
