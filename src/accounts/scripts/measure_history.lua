-- Finds out whether the newest entries of a history fit into one reply. Changes nothing.
--
-- KEYS  1 the history
-- ARGV  1 the maximum number of entries, 2 the maximum of their total size in bytes
-- reply -1 if they fit, otherwise the number of entries that fit
-- include ledger/digits

local PAGE_SIZE = 1000  -- with all entries at once, the script would need as much memory as the reply

local limit, bytes_left = tonumber(ARGV[1]), tonumber(ARGV[2])
for first = 0, limit - 1, PAGE_SIZE do
  local last = math.min(first + PAGE_SIZE, limit) - 1
  local page = redis.call('LRANGE', KEYS[1], digits(first), digits(last))
  for i = 1, #page do
    bytes_left = bytes_left - #page[i]
    if bytes_left < 0 then return first + i - 1 end
  end
  if #page < PAGE_SIZE then break end
end
return -1
