-- Records, options and replies are text with named fields: `status=ok state=reserved budgets=ann;team reserved=4,4`.
-- docs/explanation/protocols.md explains the fields. fields.hpp reads and writes the same format.
-- include ledger/digits

local FIELDS = {'state', 'operation', 'budgets', 'floors', 'requested', 'reserved', 'reserve_balances', 'token', 'charges',
                'balances', 'amounts', 'shortfalls', 'refused_by', 'memo', 'buyer', 'paid', 'refunded', 'refunds', 'unstored',
                'used', 'created', 'expires_in', 'expires_at', 'now', 'key'}

local function encode(fields)
  local text = 'status=' .. fields.status
  for i = 1, #FIELDS do
    local value = fields[FIELDS[i]]
    if value then text = text .. ' ' .. FIELDS[i] .. '=' .. value end
  end
  return text
end

-- Without the leading space, the pattern would take quadratic time for a long word that another program has stored.
local function decode(text)
  local fields = {}
  for name, value in string.gmatch(' ' .. text, ' ([^ =]+)=([^ ]*)') do fields[name] = value end
  return fields
end

-- A value must not contain spaces.
local function percent_encode(text)
  return (string.gsub(text, '[%% ]', {['%'] = '%25', [' '] = '%20'}))
end

local function percent_decode(text)
  return (string.gsub(text, '%%(%x%x)', function(code) return string.char(tonumber(code, 16)) end))
end

-- '4,-,7' becomes {4, false, 7}.
local function split(text)
  local only = tonumber(text)
  if only then return {only} end
  local numbers = {}
  for item in string.gmatch(text, '[^,]+') do numbers[#numbers + 1] = tonumber(item) or false end
  return numbers
end

-- The reverse of `split`, for one field of each item: join(accounts, 'reserved').
local function join(items, field)
  local text
  for i = 1, #items do
    local number = items[i][field] and digits(items[i][field]) or '-'
    text = text and text .. ',' .. number or number
  end
  return text
end
