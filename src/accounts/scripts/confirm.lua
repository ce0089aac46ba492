-- Charges each budget of a reservation. What is left of the reserved amounts goes back to the balances. If these amounts do not
-- suffice, or have expired, the balances pay the rest. An order, which takes from a stock, is paid completely or cancelled
-- for good.
--
-- The amount of a budget is its charge, or '-' for what `reserve` has asked for. The option `same` means that the caller has
-- given one charge for all budgets. The script refuses such a charge if the budgets have reserved different amounts, because
-- they probably count different things, such as tokens and cents.
-- The floors in the record apply, even if the limit of a quota has changed since. The option `floor` replaces those of accounts
-- outside tuples.
-- include ledger/run
-- include ledger/reservations

-- Sets the charge of each budget. Returns the result if a charge is not allowed.
local function set_charges(request)
  local requested, is_more = split(request.record.requested), false
  for index, budget in ipairs(request.budgets) do
    if request.options.same and requested[index] ~= requested[1] then return {status = 'different_amounts'} end
    budget.amount = budget.amount or requested[index]
    is_more = is_more or budget.amount > requested[index]
  end
  request.charges = join(request.budgets, 'amount')
  if is_more and request.has_stock then return {status = 'more_than_reserved'} end
end

-- Returns the result if nothing may be charged.
local function check_record(request)
  local record, refusal = request.record, require_reservation(request)
  if refusal then return refusal end
  if has_other_amounts(request) then return {status = 'other_amounts'} end
  if request.options.floor and request.has_stock then return {status = 'floor_for_order'} end
  if has_one_amount_for_several_stocks(request) then return {status = 'several_stocks'} end
  refusal = set_charges(request)
  if refusal then return refusal end
  local is_repeated = is_charged(record.state) and record.charges == request.charges
  if is_repeated or record.status == 'insufficient' then  -- see `cancel_order`
    request.is_replayed = true
    return record
  end
  if is_charged(record.state) then return {status = 'mismatch'} end
  if record.state ~= 'cancelled' then return nil end
  forbid_reuse(request)
  return {status = 'missing', state = 'cancelled'}
end

-- `end_reservation` has returned all reserved money to the balances. The budget first pays as much as each account had
-- reserved, then the rest, both in the order of its accounts. A quota also pays beyond its limit, except in a tuple or an
-- order. Returns what the budget could not pay.
local function charge(request, budget)
  local rest, floor = budget.amount, request.options.floor
  if floor and not budget.is_tuple and not budget.last.is_quota then budget.last.floor = tonumber(floor) end
  for _, account in ipairs(budget.accounts) do
    local part = math.min(rest, account.reserved)
    add(account, -part)
    rest = rest - part
  end
  local may_exceed_limit = budget.last.is_quota and not budget.is_tuple and not request.has_stock
  if not may_exceed_limit then return take(budget.accounts, rest) end
  add(budget.last, -rest)
  return 0
end

-- No budget pays, and the record refuses all later calls. The shop may now return the buyer's card payment, so a repeated
-- `confirm`, for example from the payment provider's webhook, must not succeed later.
local function cancel_order(request, refused_by)
  for _, account in ipairs(request.accounts) do add(account, -account.added) end
  local result = {status = 'insufficient', state = 'cancelled', balances = list_balances(request), refused_by = refused_by}
  return store_settlement(request, result)
end

-- Whether the request has an existing account, a quota, or an open part in an account that has expired. They may be empty.
local function has_account(request)
  for _, account in ipairs(request.accounts) do
    if account.balance or account.is_quota or (account.reserved_until or 0) > request.now then return true end
  end
  return false
end

local function confirm(request)
  if not request.has_stock and not has_account(request) then return {status = 'missing', refused_by = 1} end
  request.memo = request.memo or request.record.memo
  end_reservation(request, split(request.record.floors))
  local status = 'ok'
  for index, budget in ipairs(request.budgets) do
    budget.shortfall = charge(request, budget)
    if budget.shortfall > 0 and request.has_stock then return cancel_order(request, index) end
    if budget.shortfall > 0 then status = 'partial' end
    for _, account in ipairs(budget.accounts) do account.paid = -account.added end
  end
  return store_settlement(request, {
    status = status, state = 'confirmed', charges = request.charges, reserve_balances = request.record.balances,
    balances = list_balances(request), amounts = join(request.accounts, 'paid'),
    shortfalls = status == 'partial' and join(request.budgets, 'shortfall'),
  })
end

return (run({load = load_reservation, from_record = check_record, from_balances = confirm}))
