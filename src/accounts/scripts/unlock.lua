-- Releases the lock of the lock strategy if the caller still holds it.
--
-- KEYS  1 lock
-- ARGV  1 token
-- reply 1 released | 0 not held by this token
if redis.pcall('GET', KEYS[1]) == ARGV[1] then return redis.call('DEL', KEYS[1]) end
return 0
