-- The rules of budgets, for the second phase. These functions change only Lua tables.

local MAX_SUM = 9e15  -- the largest sum that is reported for a tuple; larger sums would not be exact

local function available(account)
  return account.balance and math.max(0, account.balance - account.floor) or 0
end

-- What a budget can pay, or nil if none of its accounts exists.
local function can_pay(budget)
  local sum
  for _, account in ipairs(budget.accounts) do
    if account.balance then sum = math.min(MAX_SUM, (sum or 0) + available(account)) end
  end
  return sum
end

local function add(account, amount)
  account.balance = account.balance and account.balance + amount
  account.added = account.added + amount
end

-- Takes `amount` from the accounts in their order. Returns what they could not pay.
local function take(accounts, amount)
  for _, account in ipairs(accounts) do
    local part = math.min(amount, available(account))
    add(account, -part)
    amount = amount - part
  end
  return amount
end

-- The field `balances`. For a quota or a tuple, it contains what the budget can still pay.
local function list_balances(request)
  for _, budget in ipairs(request.budgets) do
    budget.balance = budget.last.balance
    if budget.is_tuple or budget.last.is_quota then budget.balance = can_pay(budget) end
  end
  return join(request.budgets, 'balance')
end

-- The amounts of `reserve` are payments. Those of change.lua are changes already.
local function change_of(request, budget)
  return request.action == 'reserve' and -budget.amount or budget.amount
end

-- Whether a change or `reserve` takes from a stock. `move` never adds to one, and `Stock.add` never counts.
local function is_order(request)
  local is_deposit = #request.budgets == 1 and change_of(request, request.budgets[1]) > 0
  return request.has_stock and request.action ~= 'add' and not is_deposit
end

-- Refused orders are not stored, because a sold-out item gets far more requests than orders.
local function refuse(request, status, index)
  return {status = status, balances = list_balances(request), refused_by = index, unstored = is_order(request) and 'yes'}
end

-- Returns the result if a budget cannot pay its amount, or cannot receive it.
local function find_refusal(request)
  if request.has_other_period then return {status = 'other_period', now = request.now_text} end
  for index, budget in ipairs(request.budgets) do
    local change, limit = change_of(request, budget), can_pay(budget)
    local status
    if not limit then status = 'missing'
    elseif limit < -change then status = 'insufficient'
    elseif change > 0 and budget.last.balance + change > MAX_BALANCE then status = 'overflow'
    end
    if status then return refuse(request, status, index) end
  end
  if request.is_stream_full then return refuse(request, 'retry_later') end
end

-- What identifies budgets: of a tuple, only the last account; of a quota, not the period. For example,
-- 'free,paid;calls~quota:day~0~86400000' becomes 'paid;calls~quota:day'.
local function identity_of(names)
  local kept = {}
  for name, separator in string.gmatch(names, '([^,;]+)([,;]?)') do
    if separator ~= ',' then kept[#kept + 1] = string.match(name, '^[^~]*~?[^~]*') end
  end
  return table.concat(kept, ';')
end

local function has_same_budgets(request)
  return identity_of(request.record.budgets) == identity_of(request.names) and not request.has_two_records
end

local function has_other_buyer(request)
  return request.options.buyer and request.options.buyer ~= (request.record.buyer or '')
end
