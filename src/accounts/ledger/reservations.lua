-- What the scripts for reservations and refunds share. protocols.md explains the states that a record can have.

-- 'AMOUNT ID'. The record of a tuple is at its last account, so the others name it: 'AMOUNT@LAST ID'.
local function member_of(request, budget, account, amount)
  return digits(amount) .. (account == budget.last and ' ' or '@' .. budget.last.name .. ' ') .. request.id
end

-- Load: finds the part of the reservation in each account's sorted set. If a part has expired, `load_expired` later moves it
-- from `account.reserved` to the balance. `request.reserved_until` is when the last part expires.
-- `request.lacks_part`: a part is gone, for example because `Stock.set` has discarded it.
local function load_reservation(request)
  local record, index = request.record, 0
  request.reserved_until = 0
  if not record or record.budgets ~= request.names then return end
  -- Only in these two states can members be in the sets.
  if record.state ~= 'reserved' and record.state ~= 'expired' then return end
  local amounts = split(record.reserved)
  for _, budget in ipairs(request.budgets) do
    for _, account in ipairs(budget.accounts) do
      index = index + 1
      account.member = member_of(request, budget, account, amounts[index])
      local score = amounts[index] > 0 and call('ZSCORE', account.reservations_key, account.member)
      if score then
        account.reserved, account.reserved_until = amounts[index], tonumber(score)
        request.reserved_until = math.max(request.reserved_until, account.reserved_until)
      elseif amounts[index] > 0 then
        request.lacks_part = true
      end
    end
  end
end

-- An order is sold completely or not at all, so it is open only while all its parts are.
local function is_open(request)
  local is_incomplete_order = request.has_stock and request.lacks_part
  return request.record.state == 'reserved' and request.reserved_until > request.now and not is_incomplete_order
end

-- The state that callers see, for any request. A change that was applied is `confirmed`, and a refused one has no state.
local function state_of(request)
  local record = request.record
  if record.state == 'reserved' then return is_open(request) and 'reserved' or 'expired' end
  return record.state or record.status == 'ok' and 'confirmed'
end

local function is_charged(state)
  return state == 'confirmed' or state == 'refunded'
end

-- Sets what each account of a charge has `paid`, and how much of it was `refunded`. `paid` is negative if it has received money;
-- then `refunded` is what it has paid back.
local function read_payments(request)
  local record = request.record
  local amounts, refunded = split(record.amounts), split(record.refunded or '')
  for index, account in ipairs(request.accounts) do
    account.paid, account.refunded = record.operation == 'reserve' and amounts[index] or -amounts[index], refunded[index] or 0
  end
end

-- Each budget of a request has its record. If one has neither this nor its reservation, the client has other key patterns than
-- the one that made the request. A deleted account keeps its records. If the server may have evicted the record, an
-- existing balance has to do. Returns the refusal, or nil.
local function refuse_other_keys(request)
  for _, budget in ipairs(request.budgets) do
    local account = budget.last
    if not account.is_quota and not account.has_record and not account.reserved_until and not account.was_evicted then
      return {status = account.kind and 'other_stock_key' or 'other_balance_key', key = percent_encode(account.balance_key)}
    end
  end
end

-- Returns nil if the request has one record, and the client has sent the keys of its accounts. Otherwise returns the refusal.
local function require_record(request)
  local record = request.record
  if not record then return {status = 'missing'} end
  if request.has_two_records then return {status = 'mismatch'} end
  if record.budgets == request.names then return refuse_other_keys(request) end
  return {status = 'other_budgets', budgets = record.budgets, floors = record.floors}
end

local function require_reservation(request)
  if request.record and request.record.operation ~= 'reserve' then return {status = 'mismatch'} end
  return require_record(request)
end

-- The option `requested` has the amounts in a call like `confirm({"ann": 30}, id)`. They only identify the request. If it had
-- other amounts, the script refuses, because the caller may have meant them as the amounts to charge, refund or cancel.
local function has_other_amounts(request)
  local named, requested = request.options.requested, request.record.requested
  return named and named ~= requested and named ~= string.gsub(requested, '%-', '')
end

-- The option `same` means that the caller has given one number for all budgets. In a call like `confirm(caps, id, 1)`, the
-- caller probably means only one stock, so the script refuses.
local function has_one_amount_for_several_stocks(request)
  if not request.options.same then return false end
  local stocks = 0
  for _, account in ipairs(request.accounts) do
    if account.kind == 'stock' then stocks = stocks + 1 end
  end
  return stocks > 1
end

-- If the `reserve` of an order has undone itself, the record keeps its token, and the id can be used again. `cancel` and
-- `confirm` end this, because their caller may now return the buyer's card payment.
local function forbid_reuse(request)
  if not request.record.token then return end
  request.record.token, request.new_record = nil, request.record
  request.ends_reservation = true
end

-- Ends the reservation in all accounts: they get these floors, and their money back, which does not count as `added`.
-- `account.reserved` still says how much it was. Returns whether anything was reserved.
local function end_reservation(request, floors)
  local was_reserved = false
  request.ends_reservation = true
  for index, account in ipairs(request.accounts) do
    account.floor = floors[index]
    -- If the account is gone, `load_expired` has not run, so an expired part still seems reserved.
    if not account.balance and (account.reserved_until or 0) <= request.now then account.reserved = 0 end
    if account.balance then return_reserved(account, account.reserved) end
    if account.reserved_until then account.removed[#account.removed + 1] = account.member end
    was_reserved = was_reserved or account.reserved > 0
  end
  return was_reserved
end

-- Makes `result` the new record of the reservation.
local function store_settlement(request, result)
  local record = request.record
  result.operation, result.budgets, result.floors = 'reserve', record.budgets, record.floors
  result.requested, result.reserved, result.memo, result.buyer = record.requested, record.reserved, record.memo, record.buyer
  request.new_record = result
  return result
end
