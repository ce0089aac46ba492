-- How long a history may become. `limit` is the client's `history_limit`, or nil if the client was given none. Include
-- ledger/digits first. history.hpp has the same rule for the strategies that decide in the client.
--
-- Returns the command that must follow the LPUSH of one entry, or nil. `length` is that of the history before the LPUSH.
local function trim_history(key, length, limit)
  local kept = limit or 100
  local longest = 1.1 * kept  -- a tenth more is allowed, which saves most calls of LTRIM
  if length + 1 <= longest then return nil end
  -- A client with a higher limit has written this history, so remove only the oldest entry.
  if not limit and length > longest then return {'LTRIM', key, '0', '-2'} end
  return {'LTRIM', key, '0', digits(kept - 1)}
end
