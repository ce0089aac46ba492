-- Runs a list of commands, such as {{'INCRBY', key, '-3'}}. Returns nil, or an error reply.
--
-- Redis does not roll a script back. If it refuses the first write, as a full server or a replica does, nothing has changed.
-- But a later write must not fail. So the script has read its keys to find wrong types, and this function checks the permissions.
-- Redis 6.2, Dragonfly and Kvrocks lack this check. If a later write fails all the same, the reply is PARTLYAPPLIED.
local function apply_writes(writes)
  if redis.acl_check_cmd then
    for i = 2, #writes do
      if not redis.acl_check_cmd(unpack(writes[i])) then
        -- The text names no key, because the client searches errors for words such as READONLY.
        return {err = 'NOPERM the user may not run ' .. writes[i][1] .. ', or not on this key'}
      end
    end
  end
  for i = 1, #writes do
    local reply = redis.pcall(unpack(writes[i]))
    if type(reply) == 'table' and reply.err then return i == 1 and reply or {err = 'PARTLYAPPLIED ' .. reply.err} end
  end
end
