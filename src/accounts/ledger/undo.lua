-- For the short scripts, which do not use the three phases. Redis does not roll a script back if it refuses one of its commands.

local function is_refused(reply)
  return type(reply) == 'table' and reply.err
end

-- Undoes a change of the balance, or a new entry of the history. Trimmed entries cannot be restored. The record must be written
-- after them: if it could not be deleted again, it would tell a repeated request that the money has moved.
-- Returns nil, or the script's error reply if the balance stays changed.
local function undo_write(command, key, value)
  if command == 'LPUSH' and is_refused(redis.pcall('LTRIM', key, '1', '-1')) then redis.pcall('LPOP', key) end
  if command ~= 'INCRBY' and command ~= 'DECRBY' then return nil end
  local reply = redis.pcall(command, key, string.format('%.0f', -value))
  if is_refused(reply) then return {err = "PARTLYAPPLIED '" .. key .. "' (" .. reply.err .. ')'} end
end
