-- What the short paths of withdrawals, deposits and orders share. They store the same data as the three phases. Amounts are
-- texts, because Lua would round a number to 14 digits. `memo` and `id` may be nil or ''.

-- `existing` is how many of the account's unusual keys exist. Only the reservations may exist, and none may have expired,
-- because its money would have to return first.
local function is_usual_account(existing, reservations_key)
  if existing ~= 1 then return existing == 0 end
  local _, first_expiry = unpack(redis.pcall('ZRANGE', reservations_key, '0', '0', 'WITHSCORES'))
  if not first_expiry then return false end
  local seconds, microseconds = unpack(redis.call('TIME'))
  return tonumber(first_expiry) > seconds * 1000 + microseconds / 1000
end

-- The number in a reply to GET. Nil unless it is an integer with at most 15 characters, whose sum with any amount is exact.
local function to_balance(reply)
  if type(reply) ~= 'string' or #reply > 15 then return nil end
  return (reply == '0' or string.find(reply, '^%-?[1-9]%d*$')) and tonumber(reply)
end

-- An entry of the history, as `history_entry` in save.lua writes it. Call this before the first write, because the script ends
-- if TIME is forbidden.
local function make_entry(change, balance, action, memo, id)
  local time = redis.call('TIME')
  local entry = change .. ' ' .. balance .. ' ' .. time[1] .. string.sub('00000' .. time[2], -6, -4) .. ' ' .. action
  if memo and memo ~= '' then entry = entry .. ':' .. memo end
  return id and id ~= '' and entry .. ' ' .. id or entry
end

-- The record that a repeated request returns.
local function make_result(account, change, balance, memo)
  local result = 'status=ok operation=change budgets=' .. account .. ' requested=' .. change .. ' balances=' .. balance ..
      ' amounts=' .. change
  return memo and memo ~= '' and result .. ' memo=' .. memo or result
end

-- The next three functions write. Each returns false if Redis refuses its command. A write that is not needed counts as a success.

-- The history is a list of the account's latest changes. Returns its new length, or false.
local function record_in_history(history_key, entry)
  if not entry then return 0 end  -- a success: in Lua, 0 counts as true
  local length = redis.pcall('LPUSH', history_key, entry)
  return type(length) == 'number' and length
end

-- Trims only if the history is a tenth too long, which saves most calls of LTRIM.
local function trim_history(history_key, length, max_entries)
  if length <= 1.1 * max_entries then return true end
  return not redis.pcall('LTRIM', history_key, '0', string.format('%.0f', max_entries - 1)).err
end

-- If the request is repeated with the same idempotency key, the ledger returns this result, and changes nothing.
local function record_result(result_key, result, ttl)
  if not result then return true end
  return not redis.pcall('SET', result_key, result, 'PX', ttl).err
end
