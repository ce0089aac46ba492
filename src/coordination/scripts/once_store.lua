-- Stores the result of a function that must run only once, unless another caller has acquired the lock since. Replaces
-- an older result, which was stale.
--
-- KEYS  1 record, 2 the read-write lock under which the function ran, 3 the lock's last fencing token
-- ARGV  see `args`
-- reply 'ok' | 'lost': another caller has the lock or has stored a result; nothing was changed
--       or 'wrongtype' or an error
-- include shared/replies
local record_key, lock_key, fence_key = KEYS[1], KEYS[2], KEYS[3]
local args = {
  token = ARGV[1],   -- with which the caller holds the lock
  fence = ARGV[2],   -- its fencing token
  ttl = ARGV[3],     -- of the record in ms, or '0'
  record = ARGV[4],  -- it begins with the fencing token
}

-- Returns the reply if there is a record that must stay.
local function check_record()
  local record = redis.pcall('GET', record_key)
  if not record then return nil end
  if type(record) == 'table' then return reply_to_failure(record) end
  local fence = string.match(record, '^(%d+) ')
  if fence == args.fence then return 'ok' end  -- stored by this request, whose reply was lost
  if not fence or tonumber(fence) > tonumber(args.fence) then return 'lost' end
  return nil
end

-- Returns the reply if another caller may have acquired the lock since.
local function check_lock()
  local last = redis.pcall('GET', fence_key)
  if type(last) == 'table' then return reply_to_failure(last) end
  if last == args.fence then return nil end
  -- If the last fencing token has expired, the caller must still hold the lock.
  if not last and type(redis.pcall('ZSCORE', lock_key, args.token)) == 'string' then return nil end
  return 'lost'
end

local function store()
  local stored
  if args.ttl == '0' then stored = redis.pcall('SET', record_key, args.record)
  else stored = redis.pcall('SET', record_key, args.record, 'PX', args.ttl) end
  return stored.err and stored or 'ok'
end

return check_record() or check_lock() or store()
