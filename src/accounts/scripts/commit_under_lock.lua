-- The commit of the strategy `lock`: applies the writes that the client has listed, and releases the lock. The client has
-- decided already. This script only checks that what the client has read is still true.
--
-- KEYS  1 balance, 2 history, 3 lock, then the keys that did not exist: the reservations, and the record
-- ARGV  1 the lock's token, 2 the balance that the client has read, then for each write: the number of its words, and the words
-- reply 'ok' | the error of `apply_writes` | 'ask_ledger': nothing was changed, and the lock was not released
-- include ledger/apply_writes

local balance_key, history_key, lock_key = KEYS[1], KEYS[2], KEYS[3]
local token, balance_read = ARGV[1], ARGV[2]

if redis.pcall('GET', lock_key) ~= token then return 'ask_ledger' end
if redis.pcall('GET', balance_key) ~= balance_read then return 'ask_ledger' end
if redis.pcall('EXISTS', unpack(KEYS, 4)) ~= 0 then return 'ask_ledger' end
if type(redis.pcall('LLEN', history_key)) ~= 'number' then return 'ask_ledger' end  -- it has a wrong type

local writes, position = {}, 3
while ARGV[position] do
  local last = position + ARGV[position]
  writes[#writes + 1] = {unpack(ARGV, position + 1, last)}
  position = last + 1
end

local failure = apply_writes(writes)
redis.pcall('DEL', lock_key)  -- if an ACL forbids DEL, the lock ends with its lease
return failure or 'ok'
