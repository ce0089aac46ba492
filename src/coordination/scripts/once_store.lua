-- Stores the result of a function that must run only once, unless another caller has acquired the lock since. Replaces
-- an older result, which was stale.
--
-- KEYS  1 record, 2 the read-write lock under which the function ran, 3 the lock's last fencing token
-- ARGV  1 the caller's token, 2 its fencing token, 3 ttl of the record in ms or 0, 4 record
-- reply 'ok' | 'lost': another caller has the lock or has stored a result; nothing was changed
--       or 'wrongtype' or an error
local token, fence, ttl = ARGV[1], ARGV[2], ARGV[3]

local function failed(failure)
  return string.sub(failure.err, 1, 9) == 'WRONGTYPE' and 'wrongtype' or failure
end

local record = redis.pcall('GET', KEYS[1])
if type(record) == 'table' then return failed(record) end
if record then
  local stored = string.match(record, '^(%d+) ')
  if stored == fence then return 'ok' end  -- stored by this request, whose reply was lost
  if not stored or tonumber(stored) > tonumber(fence) then return 'lost' end
end
local last = redis.pcall('GET', KEYS[3])
if type(last) == 'table' then return failed(last) end
-- If the last fencing token has expired, the caller must still hold the lock.
if last ~= fence and (last or type(redis.pcall('ZSCORE', KEYS[2], token)) ~= 'string') then return 'lost' end

local stored
if ttl == '0' then stored = redis.pcall('SET', KEYS[1], ARGV[4])
else stored = redis.pcall('SET', KEYS[1], ARGV[4], 'PX', ttl) end
return stored.err and stored or 'ok'
