-- Tests whether this server lets a script write to a key that is not in KEYS. Changes nothing.
--
-- KEYS  1 `waiters` of any lock (shared/keys.lua)
-- ARGV  1 a key that does not exist
-- reply 1: it does | an error: it does not | 0: unknown, because the server refuses other writes, too
local declared_key, undeclared_key = KEYS[1], ARGV[1]

if type(redis.pcall('HDEL', declared_key, '')) == 'table' then return 0 end
redis.call('HDEL', undeclared_key, '')
return 1
