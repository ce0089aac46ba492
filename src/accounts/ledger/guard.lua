-- This file matters only with recovery. Then a relay, which is another process, copies all writes to a SQL database, and
-- restores them after a loss. It keeps a recovery hash on the server. The field `layout` has patterns of the keys to restore.
-- The field `guard` says whether the data of this server are complete: `open:TOKEN:REPLID`. Only a relay opens it.
-- REPLID is the `master_replid` of the server that the relay has checked. Redis gives itself a new one when it starts and
-- when it becomes the master. So after any loss, the guard is missing or names another server.

-- Returns the guard if it is open for this server. Otherwise returns nil and the reply for the client.
local function compare_guard(recovery_key, layout)
  local server = redis.pcall('INFO', 'replication')
  local replid = type(server) == 'string' and string.match(server, 'master_replid:(%x+)')
  if not replid then return nil, 'status=no_info' end
  if not string.find(server, 'role:master', 1, true) then return nil, {err = 'READONLY this server is a replica'} end
  local guard, stored_layout = unpack(redis.call('HMGET', recovery_key, 'guard', 'layout'))
  if string.match(guard or '', '^open:%x+:(%x+)$') ~= replid then return nil, {ok = 'recovering'} end
  if stored_layout ~= layout then return nil, 'status=other_layout' end
  return guard
end
