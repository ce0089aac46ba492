-- Tests whether this server lets a script write to a key that is not in KEYS. Changes nothing.
--
-- KEYS  1 `waiters` of any lock (queue.lua)
-- ARGV  1 a key that does not exist
-- reply 1: it does | an error: it does not | 0: unknown, because the server refuses other writes, too
if type(redis.pcall('HDEL', KEYS[1], '')) == 'table' then return 0 end
redis.call('HDEL', ARGV[1], '')
return 1
