-- What the short paths of withdrawals, deposits and orders share: the formats in which the three phases store their data.

-- The number in a reply to GET. Nil unless it is an integer with at most 15 characters, whose sum with any amount is exact.
local function to_balance(reply)
  if type(reply) ~= 'string' or #reply > 15 then return nil end
  return (reply == '0' or string.find(reply, '^%-?[1-9]%d*$')) and tonumber(reply)
end

-- Lua itself would round an integer to 14 digits.
local function to_text(number)
  return string.format('%.0f', number)
end

-- An entry of the history, see `history_entry` in save.lua; nil without a history. Call this before the first write, because
-- the script ends if TIME is forbidden.
local function make_entry(request, balance)
  if request.history_limit == 0 then return nil end
  local time = redis.call('TIME')
  local now = time[1] .. string.sub('00000' .. time[2], -6, -4)  -- ms since 1970
  local action = request.memo and request.action .. ':' .. request.memo or request.action
  local entry = request.change .. ' ' .. balance .. ' ' .. now .. ' ' .. action
  return request.id and entry .. ' ' .. request.id or entry
end

-- Whether to trim the history, see `save_history` in save.lua.
local function is_too_long(request, length)
  return length > 1.1 * request.history_limit
end

-- The record that a repeated request returns.
local function make_result(request, balance)
  local result = 'status=ok operation=change budgets=' .. request.account .. ' requested=' .. request.change ..
      ' balances=' .. balance .. ' amounts=' .. request.change
  return request.memo and result .. ' memo=' .. request.memo or result
end
