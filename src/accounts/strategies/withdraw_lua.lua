-- The strategy `lua`: this script withdraws. Redis runs no other command while a script runs, so nobody can change the
-- balance between the check and the subtraction. The client needs no lock and no retries. Deposits and orders use it, too.
--
-- This script handles the usual case. In any other case, it changes nothing and replies 'ask_ledger'. The client then sends the
-- request to the ledger, our general code for balances (../scripts/change.lua).
--
-- The build replaces each of the next three lines with the function in that file.
-- include ledger/apply_writes
-- include ledger/digits
-- include ledger/history

local balance_key = KEYS[1]
local history_key = KEYS[2]       -- a list of the latest changes
local reservations_key = KEYS[3]  -- a sorted set, which exists only while money is reserved
local result_key = KEYS[4]        -- the stored result of this request; without an idempotency key, it never exists
local stream_key = KEYS[5]        -- the change stream, if the client has one
-- The client always names one key that never exists, so that a cluster refuses the script while it moves the account.

local action = ARGV[1]                     -- 'lua' or 'deposit'; 'add' is a correction or delivery of a stock
local account = ARGV[2]                    -- 'ann', or 'mug~stock' for the stock 'mug'
local amount = ARGV[3]                     -- '-3' withdraws 3, and '3' deposits 3; the client allows up to 15 digits
local floor = tonumber(ARGV[4])            -- the lowest balance that a withdrawal may leave, usually 0
local history_limit = tonumber(ARGV[5])    -- 0: no history; nil: the default
-- The other arguments are optional. The client omits them, or sends '' if another one follows.
local id = ARGV[6] ~= '' and ARGV[6]       -- the idempotency key
local result_ttl = ARGV[7]                 -- for how many milliseconds its result is stored
local backlog = ARGV[8] ~= '' and ARGV[8]  -- how many entries the change stream may have
local memo = ARGV[9] ~= '' and ARGV[9]     -- the caller's note
local buyer = ARGV[10]                     -- who has ordered from the stock
-- `account`, `memo` and `buyer` are percent-encoded as in URLs, so they contain no spaces.
local has_stream = backlog

-- Step 1: read. `redis.pcall` returns an error as a table, for example if a key has a wrong type. The ledger reports it.
local stored_balance = redis.pcall('GET', balance_key)
local existing_keys = redis.pcall('EXISTS', reservations_key, result_key)  -- counts how many of the two exist; usually 0
local stream_length = has_stream and redis.pcall('XLEN', stream_key)

-- Step 2: leave unusual cases to the ledger. Lua's numbers are exact for sums of integers with up to 15 digits.
if type(stored_balance) ~= 'string' or #stored_balance > 15 then return 'ask_ledger' end
if stored_balance ~= '0' and not string.find(stored_balance, '^%-?[1-9]%d*$') then return 'ask_ledger' end
if has_stream and (type(stream_length) ~= 'number' or stream_length >= tonumber(backlog)) then return 'ask_ledger' end
local has_reservations = false
if existing_keys ~= 0 then
  local _, first_expiry = unpack(redis.pcall('ZRANGE', reservations_key, '0', '0', 'WITHSCORES'))  -- in milliseconds
  has_reservations = first_expiry ~= nil
  local has_only_reservations = has_reservations and existing_keys == 1
  if not has_only_reservations then return 'ask_ledger' end  -- a repeated request, which gets the stored result
  local seconds, microseconds = unpack(redis.call('TIME'))
  local has_expired = tonumber(first_expiry) <= seconds * 1000 + microseconds / 1000
  if has_expired then return 'ask_ledger' end  -- the money of this reservation must return first
end

-- Step 3: check the balance. With an idempotency key, the ledger stores a refusal, so that a repetition gets it, too.
local new_balance = stored_balance + amount
if new_balance < floor and tonumber(amount) < 0 then
  local refusal = 'status=insufficient balances=' .. stored_balance
  local is_order = action ~= 'add' and string.find(account, '~stock$')
  if is_order then return refusal .. ' unstored=yes' end  -- not stored: a sold-out item can get very many requests
  return id and 'ask_ledger' or refusal
end
new_balance = digits(new_balance)

-- Step 4: list the writes. The first one changes the balance; the others record the change.
local writes = {{'INCRBY', balance_key, amount}}
local seconds, microseconds = unpack(redis.call('TIME'))
local now = seconds .. string.sub('00000' .. microseconds, -6, -4)  -- in milliseconds: appends 3 of the 6 decimal places

if history_limit ~= 0 then  -- an entry is '-3 97 1732222222222 lua:MEMO ID'
  local length = redis.pcall('LLEN', history_key)
  if type(length) ~= 'number' then return 'ask_ledger' end
  local entry = amount .. ' ' .. new_balance .. ' ' .. now .. ' ' .. action
  if memo then entry = entry .. ':' .. memo end
  if id then entry = entry .. ' ' .. id end
  writes[#writes + 1] = {'LPUSH', history_key, entry}
  writes[#writes + 1] = trim_history(history_key, length, history_limit)  -- usually nil, which adds no write
end

if id then  -- the stored result, which a repetition gets
  local result = 'status=ok operation=change budgets=' .. account .. ' requested=' .. amount .. ' balances=' .. new_balance ..
      ' amounts=' .. amount
  if memo then result = result .. ' memo=' .. memo end
  if buyer then result = result .. ' buyer=' .. buyer end
  writes[#writes + 1] = {'SET', result_key, result, 'PX', result_ttl}
end

if has_stream then  -- its entry, which a relay copies to a database
  local function decode(text)
    if not string.find(text, '%', 1, true) then return text end
    return (string.gsub(text, '%%(%x%x)', function(code) return string.char(tonumber(code, 16)) end))
  end
  local sku = string.match(account, '^(.*)~stock$')
  -- The end of a reservation can change the balance without an entry. The stream's last balance would then be wrong.
  local known_balance = has_reservations and '' or new_balance
  local fields = {'user', decode(sku or account), 'amount', amount, 'balance', known_balance}
  if sku then fields[#fields + 1], fields[#fields + 2] = 'kind', 'stock' end
  if buyer then fields[#fields + 1], fields[#fields + 2] = 'buyer', decode(buyer) end
  if memo then fields = {'memo', decode(memo), unpack(fields)} end
  writes[#writes + 1] = {'XADD', stream_key, '*', 'strategy', action, 'id', id or '', 'at', now, unpack(fields)}
end

-- Step 5: write.
local failure = apply_writes(writes)
if failure then return failure end
return 'status=ok balances=' .. new_balance .. ' amounts=' .. amount
