-- Reserves an amount in each budget, or in none: subtracts it from the balances until the request is confirmed or
-- cancelled, or expires. If the id is reserved already, returns the first result. Only extend.lua prolongs a reservation.
--
-- Options: `hold` in ms; the `token` of this call, which may undo it. The client omits the token only if it asks about the
-- accounts in the record instead of the caller's; see "Reserving an id again" in protocols.md. Then nothing new is reserved.
-- include ledger/run
-- include ledger/reservations

local function repeat_open_reservation(request)
  local record = request.record
  if record.token and record.token == request.options.token then return record end  -- its reply was lost
  record.token = nil  -- two callers share the reservation now, so neither may undo it
  request.new_record, request.is_replayed = record, true
  return record
end

-- Returns nil if the id is new, or can be used again.
local function answer_repetition(request)
  local record = request.record
  if not record then return nil end
  if record.operation ~= 'reserve' or not has_same_budgets(request) or has_other_buyer(request) then
    return {status = 'mismatch'}
  end
  if record.status == 'insufficient' then  -- `confirm` has cancelled this order for good
    request.is_replayed = true
    return record
  end
  local refusal = (record.state == 'reserved' or record.budgets == request.names) and require_record(request)
  if refusal then return refusal end
  local is_in_use = is_charged(record.state) or is_open(request)
  -- An order keeps its amounts even after its end. Otherwise a late webhook for the old amounts would confirm the new ones.
  if record.requested ~= request.amounts and (is_in_use or request.has_stock) then return {status = 'mismatch'} end
  local is_cancelled_order = request.has_stock and record.state == 'cancelled' and not record.token  -- see `forbid_reuse`
  if is_cancelled_order then return {status = 'missing', state = 'cancelled'} end
  if not is_in_use then return nil end  -- it was cancelled or has expired
  if record.state == 'reserved' then return repeat_open_reservation(request) end
  request.is_replayed = true
  return {status = record.status, state = record.state, budgets = record.budgets, balances = record.reserve_balances,
          amounts = record.reserved, shortfalls = record.status == 'partial' and record.shortfalls}
end

-- For a call without a token: the reservation is over. The client will now reserve with the caller's accounts. That call
-- does not have the keys of these sorted sets, so the record must tell it that no part is open. The expired members stay
-- until a script loads their account.
local function report_end(request)
  local record = request.record
  if record and record.state == 'reserved' then record.state, request.new_record = 'expired', record end
  return {status = 'ended'}
end

local function reserve_in(request, budget)
  take(budget.accounts, budget.amount)
  for _, account in ipairs(budget.accounts) do
    account.reserved = -account.added  -- what `take` has subtracted from the balance
    account.added = 0                  -- reserved money still belongs to the total
    account.reserved_until = nil       -- an earlier reservation with this id is over
    account.member = member_of(request, budget, account, account.reserved)
    if account.reserved > 0 then account.new_until = request.now + request.options.hold end
  end
end

-- A full change stream refuses `reserve`. It never refuses `confirm`, because by then the work that is paid for is done.
local function reserve(request)
  local has_open_part = request.reserved_until > request.now  -- of an order that lacks another part
  if has_open_part then end_reservation(request, split(request.floors)) end
  if not request.options.token then return report_end(request) end
  local refusal = find_refusal(request)
  if refusal then return refusal end
  for _, budget in ipairs(request.budgets) do reserve_in(request, budget) end
  local reserved = join(request.accounts, 'reserved')
  request.new_record = {
    status = 'ok', state = 'reserved', operation = 'reserve', budgets = request.names, floors = request.floors,
    requested = request.amounts, reserved = reserved, token = request.options.token, balances = list_balances(request),
    amounts = reserved, memo = request.memo, buyer = request.buyer or request.record and request.record.buyer,
  }
  return request.new_record
end

local function decide_with_record(request)
  local answer = answer_repetition(request)
  if answer then return answer end
  if not request.options.token and request.reserved_until <= request.now then return report_end(request) end
end

return (run({load = load_reservation, from_record = decide_with_record, from_balances = reserve}))
