-- Writes all or nothing, for the short scripts that do not use the three phases. Redis does not roll a script back if it
-- refuses one of its commands, for example because of an ACL.

-- If the ACL forbids the first command of a pair, the second one has the same effect.
local function undo_write(command, key, value)
  local function fails(...)
    local reply = redis.pcall(...)
    return type(reply) == 'table' and reply.err
  end
  if command == 'INCRBY' or command == 'DECRBY' then redis.pcall(command, key, string.format('%.0f', -value)) end
  if command == 'LPUSH' and fails('LTRIM', key, 1, -1) then redis.pcall('LPOP', key) end
  if command == 'SET' and fails('DEL', key) then redis.pcall('PEXPIREAT', key, 1) end
end

-- Runs a write, and returns its reply. If Redis refuses it, undoes the earlier `request.writes`, and sets `request.is_refused`.
-- From then on, it runs nothing, and returns 0. SET must create a new key. LTRIM cannot be undone, so it must come last.
local function try_write(request, command, key, value, ...)
  if request.is_refused then return 0 end
  local reply, writes = redis.pcall(command, key, value, ...), request.writes
  if type(reply) ~= 'table' or not reply.err then
    writes[#writes + 1] = {command, key, value}
    return reply
  end
  request.is_refused = true
  for i = #writes, 1, -1 do undo_write(unpack(writes[i])) end
  return 0
end
