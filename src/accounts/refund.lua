-- Gives back what a withdrawal, a move or a confirmation has charged, or a part of it. No budget gets more than it has paid.
--
-- The id is that of the charge. The amount of a budget is its refund, or '-' for all that is left. Options: `key` is the
-- idempotency key of the refund, and only a refund of all that is left has none. `same`: as in confirm.lua.
-- `requested`: the amounts in a call like `refund({"ann": 30}, id)`. They only identify the charge. If the charge had other
-- amounts, the script refuses, because the caller may have meant them as the amounts to refund.
-- include ledger/run
-- include ledger/reservations

local MAX_KEYS = 100  -- limits the size of the record

-- Load: for each quota, the sum of its open reservations.
local function load_charge(request)
  load_reservation(request)
  for _, account in ipairs(request.accounts) do
    if account.is_quota then
      account.all_reserved = 0
      for _, member in ipairs(call('ZRANGEBYSCORE', account.reservations_key, '(' .. request.now_text, '+inf')) do
        local amount = string.match(member, '^%d+') or stop_at_key('wrong_type', account.reservations_key)
        account.all_reserved = account.all_reserved + amount
      end
    end
  end
end

-- The field `refunds` contains the results of all refunds of the charge, separated by ';', and with '/' instead of spaces.
local function store_refund(record, result)
  local text = string.gsub(encode(result), ' ', '/')
  record.refunds = record.refunds and record.refunds .. ';' .. text or text
end

-- Returns nil if this refund is new, and there is room for its key.
local function answer_repetition(request)
  local key, keys = request.options.key, 0
  for text in string.gmatch(request.record.refunds or '', '[^;]+') do
    local earlier = decode((string.gsub(text, '/', ' ')))
    if earlier.key == key then
      request.is_replayed = earlier.requested == request.amounts
      return request.is_replayed and earlier or {status = 'mismatch', key = key}
    end
    if earlier.key then keys = keys + 1 end
  end
  if key and keys >= MAX_KEYS then return {status = 'too_many_refunds'} end
end

-- Sets the refund of each budget. Returns the result if a refund is not allowed.
local function set_refunds(request)
  for _, budget in ipairs(request.budgets) do
    budget.paid, budget.left = 0, 0
    for _, account in ipairs(budget.accounts) do
      budget.paid, budget.left = budget.paid + account.paid, budget.left + account.paid - account.refunded
    end
    if request.options.same and budget.paid ~= request.budgets[1].paid then return {status = 'different_amounts'} end
  end
  for index, budget in ipairs(request.budgets) do
    budget.amount = budget.amount or budget.left
    if budget.amount > budget.left then return {status = 'insufficient', state = state_of(request), refused_by = index} end
  end
end

local function check_record(request)
  local refusal = require_record(request)
  if refusal then return refusal end
  local state = state_of(request)
  if not is_charged(state) then return {status = 'missing', state = state} end
  read_payments(request)
  for _, account in ipairs(request.accounts) do
    if account.paid < 0 then return {status = 'no_charge'} end
  end
  local named, requested = request.options.requested, string.gsub(request.record.requested, '%-', '')
  if named and named ~= requested then return {status = 'other_amounts'} end
  return answer_repetition(request) or set_refunds(request)
end

-- The last account that has paid is refunded first. Returns what was meant for accounts that do not exist any more.
local function give_back(budget)
  local rest, shortfall = budget.amount, 0
  for index = #budget.accounts, 1, -1 do
    local account = budget.accounts[index]
    local part = math.min(rest, account.paid - account.refunded)
    rest, account.refunded = rest - part, account.refunded + part
    if not account.balance then  -- it has expired or was deleted, or it is a quota whose period is over
      shortfall = shortfall + (account.is_quota and 0 or part)
    elseif account.is_quota then  -- it may have been reset; its usage never falls below what is reserved
      local used = -account.balance
      add(account, math.min(part, math.max(0, used - account.all_reserved)))
    else
      add(account, part)
    end
  end
  return shortfall
end

local function refund(request)
  local record, status, is_complete = request.record, 'ok', true
  for _, budget in ipairs(request.budgets) do
    budget.shortfall = give_back(budget)
    if budget.shortfall > 0 then status = 'partial' end
    is_complete = is_complete and budget.amount == budget.left
  end
  local result = {
    status = status, state = is_complete and 'refunded' or 'confirmed', key = request.options.key, requested = request.amounts,
    balances = list_balances(request), amounts = join(request.accounts, 'added'),
    shortfalls = status == 'partial' and join(request.budgets, 'shortfall'),
  }
  store_refund(record, result)
  record.refunded = join(request.accounts, 'refunded')
  if is_complete then record.status, record.state = 'refunded', 'refunded' end
  request.new_record, request.memo = record, request.memo or record.memo
  return result
end

return (run({load = load_charge, from_record = check_record, from_balances = refund}))
