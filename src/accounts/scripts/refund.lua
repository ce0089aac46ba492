-- Gives back what a withdrawal, a move or a confirmation has charged, or a part of it. No budget gets more than it has paid.
-- The refund of a request that has added to an account is a reversal: each receiver pays back, and all budgets change or none.
--
-- The id is that of the charge. The amount of a budget is its refund, or '-' for all that is left. Options: `key` is the
-- idempotency key of the refund. `same`: as in confirm.lua. `floor`: that of the receivers; default: 0.
-- include ledger/run
-- include ledger/reservations

local MAX_PARTIAL_REFUNDS = 100  -- limits the size of the record; only the refund of the whole rest can follow

-- The field `refunds` contains the results of all refunds of the charge, separated by ';', and with '/' instead of spaces.
local function store_refund(record, result)
  local text = string.gsub(encode(result), ' ', '/')
  record.refunds = record.refunds and record.refunds .. ';' .. text or text
end

-- Returns nil if this refund is new. Then `earlier_refunds` is the number of stored refunds.
local function answer_repetition(request)
  local key = request.options.key
  request.earlier_refunds = 0
  for text in string.gmatch(request.record.refunds or '', '[^;]+') do
    local earlier = decode((string.gsub(text, '/', ' ')))
    if earlier.key == key then
      request.is_replayed = earlier.requested == request.amounts
      return request.is_replayed and earlier or {status = 'mismatch', key = key}
    end
    request.earlier_refunds = request.earlier_refunds + 1
  end
end

-- Sets the refund of each budget, and `is_complete` if nothing will be left. Returns the result if a refund is not allowed.
local function set_refunds(request, state)
  for _, budget in ipairs(request.budgets) do
    budget.size, budget.left = 0, 0
    for _, account in ipairs(budget.accounts) do
      account.left = math.abs(account.paid) - account.refunded
      budget.size, budget.left = budget.size + math.abs(account.paid), budget.left + account.left
    end
    if request.options.same and budget.size ~= request.budgets[1].size then
      return {status = request.is_reversal and 'different_sizes' or 'different_amounts'}
    end
  end
  request.is_complete = true
  for index, budget in ipairs(request.budgets) do
    budget.amount = budget.amount or budget.left
    if budget.amount > budget.left then return {status = 'insufficient', state = state, refused_by = index} end
    if budget.amount < budget.left then request.is_complete = false end
  end
  -- After `ok`, a shop returns the card payment. So only one refund may report that it has completed the charge.
  if state == 'refunded' then return {status = 'insufficient', state = state, refused_by = 1} end
  if not request.is_complete and request.earlier_refunds >= MAX_PARTIAL_REFUNDS then return {status = 'too_many_refunds'} end
end

-- Lua would round a sum beyond 2^53, so the high and the low bits are added separately.
local function sums_to_zero(numbers)
  local high, low = 0, 0
  for _, number in ipairs(numbers) do
    local rest = number % 2^26
    high, low = high + (number - rest), low + rest
  end
  return high + low == 0
end

-- A dict can reverse a part of a request that has only moved money between its budgets. The refund must do the same, so that
-- the rest sums to zero again. Stocks, and quotas outside tuples, count other units. Returns the result if it is not allowed.
local function refuse_dict(request)
  local payments, refunds = {}, {}
  for _, budget in ipairs(request.budgets) do
    local is_money = budget.is_tuple or not budget.last.kind
    if is_money then
      for _, account in ipairs(budget.accounts) do payments[#payments + 1] = account.paid end
      refunds[#refunds + 1] = budget.last.paid < 0 and -budget.amount or budget.amount
    end
  end
  if not sums_to_zero(payments) then return {status = 'unbalanced_request'} end
  if not sums_to_zero(refunds) then return {status = 'unbalanced_refund'} end
end

local function check_record(request)
  local refusal = require_record(request)
  if refusal then return refusal end
  local state = state_of(request)
  if not is_charged(state) then return {status = 'missing', state = state} end
  read_payments(request)
  for _, account in ipairs(request.accounts) do
    if account.paid < 0 and account.kind == 'stock' then return {status = 'added_to_stock'} end
    if account.paid < 0 then request.is_reversal, account.floor = true, tonumber(request.options.floor or 0) end
  end
  if has_other_amounts(request) then return {status = 'other_amounts'} end
  if has_one_amount_for_several_stocks(request) then return {status = 'several_stocks'} end
  local is_dict = request.budgets[1].amount and not request.options.same
  return is_dict and request.is_reversal and refuse_dict(request) or answer_repetition(request) or set_refunds(request, state)
end

-- Sets the `part` of each account. The last account that has paid is refunded first. The budget's `shortfall` is what is meant
-- for accounts that have expired or were deleted. A quota whose period is over needs nothing.
local function split_refund(budget)
  local rest = budget.amount
  budget.shortfall = 0
  for index = #budget.accounts, 1, -1 do
    local account = budget.accounts[index]
    account.part = math.min(rest, account.left)
    rest = rest - account.part
    if not account.balance and not account.is_quota then budget.shortfall = budget.shortfall + account.part end
  end
end

-- Returns the result if a budget cannot do its part of a reversal. A receiver is never in a tuple.
local function refuse_reversal(request, budget, index)
  local cannot_pay = budget.last.paid < 0 and available(budget.last) < budget.amount
  local status = budget.shortfall > 0 and 'missing' or cannot_pay and 'insufficient'
  return status and {status = status, state = 'confirmed', balances = list_balances(request), refused_by = index, unstored = 'yes'}
end

local function give_back(account)
  account.refunded = account.refunded + account.part
  if not account.balance then return end
  if account.is_quota then  -- it may have been reset, and its usage never falls below 0
    add(account, math.min(account.part, math.max(0, -account.balance)))
  else
    add(account, account.paid < 0 and -account.part or account.part)
  end
end

local function refund(request)
  local record, status, is_complete = request.record, 'ok', request.is_complete
  for index, budget in ipairs(request.budgets) do
    split_refund(budget)
    local refusal = request.is_reversal and refuse_reversal(request, budget, index)
    if refusal then return refusal end
    if budget.shortfall > 0 then status = 'partial' end
  end
  for _, account in ipairs(request.accounts) do give_back(account) end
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

return (run({load = load_reservation, from_record = check_record, from_balances = refund}))
