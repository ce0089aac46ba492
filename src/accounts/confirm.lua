-- Charges each budget of a reservation, and returns what is left of the reserved amounts. If these do not suffice, or have
-- expired, the balances pay the rest.
--
-- The amount of a budget is its charge, or '-' for what `reserve` has asked for. With the option `same`, the caller has
-- given one charge for all budgets, which is allowed only if they have reserved the same.
-- include ledger/run
-- include ledger/reservations

-- Sets the charge of each budget. Returns the result if nothing may be charged.
local function check_record(request)
  local record, refusal = request.record, require_record(request)
  if refusal then return refusal end
  local requested = split(record.requested)
  for index, budget in ipairs(request.budgets) do
    if request.options.same and requested[index] ~= requested[1] then return {status = 'different_amounts'} end
    budget.amount = budget.amount or requested[index]
  end
  request.charges = join(request.budgets, 'amount')
  if record.state == 'cancelled' then return {status = 'missing', state = 'cancelled'} end
  if record.state ~= 'confirmed' then return nil end
  request.is_replayed = record.charges == request.charges
  return request.is_replayed and record or {status = 'mismatch'}
end

-- `end_reservation` has returned all reserved money to the balances. The budget first pays as much as each account had
-- reserved, then the rest, both in the order of its accounts. A quota that is not in a tuple also pays beyond its limit.
-- Returns what the budget could not pay.
local function charge(budget)
  local rest = budget.amount
  for _, account in ipairs(budget.accounts) do
    local part = math.min(rest, account.reserved)
    add(account, -part)
    rest = rest - part
  end
  if budget.is_tuple or not budget.last.is_quota then return take(budget.accounts, rest) end
  add(budget.last, -rest)
  return 0
end

local function has_account(request)
  for _, account in ipairs(request.accounts) do
    if account.balance or account.is_quota or (account.reserved_until or 0) > request.now then return true end
  end
  return false
end

local function confirm(request)
  if not has_account(request) then return {status = 'missing'} end
  end_reservation(request)
  local status = 'ok'
  for _, budget in ipairs(request.budgets) do
    budget.shortfall = charge(budget)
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
