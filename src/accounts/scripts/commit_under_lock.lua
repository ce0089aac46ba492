-- The commit of the strategy `lock`: applies the writes that the client has listed, and releases the lock. The client has
-- decided already. This script only checks that what the client has read is still true.
--
-- KEYS  1 balance, 2 history, 3 lock, then the keys that did not exist: the reservations, and the record
-- ARGV  1 the lock's token, 2 the balance that the client has read, then for each write: the number of its words, and the words
-- reply 'ok' | the error of `undo_write` | otherwise nothing was changed, the lock was not released, and the client asks the
--       ledger: 'lock_lost' | 'changed' | 'refused': Redis has refused a write
-- include ledger/undo

local balance_key, lock_key = KEYS[1], KEYS[3]
local token, balance_read = ARGV[1], ARGV[2]

-- Applies the write whose number of words is ARGV[at], and all later ones. If one is refused, undoes them, and returns the reply.
local function write_from(at)
  if not ARGV[at] then return nil end
  local last = at + ARGV[at]
  if is_refused(redis.pcall(unpack(ARGV, at + 1, last))) then return 'refused' end
  local refusal = write_from(last + 1)
  if refusal then return undo_write(unpack(ARGV, at + 1, last)) or refusal end
end

if redis.pcall('GET', lock_key) ~= token then return 'lock_lost' end
if redis.pcall('GET', balance_key) ~= balance_read then return 'changed' end
if redis.pcall('EXISTS', unpack(KEYS, 4)) ~= 0 then return 'changed' end
local failure = write_from(3)
if failure then return failure end
redis.pcall('DEL', lock_key)  -- if an ACL forbids DEL, the lock ends with its lease
return 'ok'
