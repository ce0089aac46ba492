-- The commit of the strategy `lock`: applies the writes that the client has listed, and releases the lock. The client has
-- decided already. This script only checks that what the client has read is still true.
--
-- KEYS  1 balance, 2 history, 3 lock, then the keys that did not exist: reservations, the record, the hashes of recovery
-- ARGV  1 the lock's token, 2 the balance that the client has read, then for each write: the number of its words, and the words
-- reply 'ok' | otherwise nothing was changed, the lock was not released, and the client asks the ledger:
--       'lock_lost' | 'changed' | 'refused': Redis has refused a write
-- include ledger/undo

local function read_commit()
  local commands, at = {}, 3
  while ARGV[at] do
    local last = at + ARGV[at]
    commands[#commands + 1], at = {unpack(ARGV, at + 1, last)}, last + 1
  end
  return {
    balance_key = KEYS[1], lock_key = KEYS[3], unusual_keys = {unpack(KEYS, 4)},
    token = ARGV[1], balance = ARGV[2], commands = commands,
    writes = {}, is_refused = false,  -- for `try_write`
  }
end

local commit = read_commit()
if redis.pcall('GET', commit.lock_key) ~= commit.token then return 'lock_lost' end
if redis.pcall('GET', commit.balance_key) ~= commit.balance then return 'changed' end
if redis.pcall('EXISTS', unpack(commit.unusual_keys)) ~= 0 then return 'changed' end
for _, command in ipairs(commit.commands) do try_write(commit, unpack(command)) end
if commit.is_refused then return 'refused' end
redis.pcall('DEL', commit.lock_key)  -- if an ACL forbids DEL, the lock ends with its lease
return 'ok'
