-- The formats in which the three phases store their data, for the short paths of withdrawals, deposits and orders. The arguments
-- are texts, because Lua would round a number to 14 digits. `memo` and `id` may be nil or ''.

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
