-- For the short scripts, which do not use the three phases. Redis does not roll a script back if it refuses one of its commands.

local function is_refused(reply)
  return type(reply) == 'table' and reply.err
end

-- Undoes a write. A SET must have created its key. If an ACL forbids the usual command, another one has the same effect.
local function undo_write(command, key, value)
  if command == 'INCRBY' or command == 'DECRBY' then redis.pcall(command, key, string.format('%.0f', -value)) end
  if command == 'LPUSH' and is_refused(redis.pcall('LTRIM', key, 1, -1)) then redis.pcall('LPOP', key) end
  if command == 'SET' and is_refused(redis.pcall('DEL', key)) then redis.pcall('PEXPIREAT', key, 1) end
end
