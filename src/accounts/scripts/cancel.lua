-- Returns the money of a reservation. Afterwards it cannot be confirmed, even if it had expired. An order cannot be reserved again.
--
-- With the option `token`, only if this call of `reserve` has made the reservation, and no other call has repeated it. Then the
-- id of an order stays usable; see `forbid_reuse`.
--
-- The option `own_token` is weaker: it only protects a reservation that another call of `reserve` has made with this id, and
-- has for itself.
-- include ledger/run
-- include ledger/reservations

-- An order is cancelled all the same, because its caller may now return the buyer's card payment.
local function belongs_to_other_call(request)
  local own_token, token = request.options.own_token, request.record.token
  return own_token and token and token ~= own_token and not request.has_stock
end

local function check_record(request)
  local record, token, refusal = request.record, request.options.token, require_reservation(request)
  if refusal then return refusal end
  if has_other_amounts(request) then return {status = 'other_amounts'} end
  if token and token ~= record.token or is_charged(record.state) then return {status = 'missing', state = record.state} end
  if belongs_to_other_call(request) then return {status = 'missing', state = record.state} end
  if record.state ~= 'cancelled' then return nil end
  if not token then forbid_reuse(request) end
  if record.status == 'missing' then return {status = 'missing', state = 'expired'} end  -- as the first `cancel` did
  if record.status ~= 'ok' then return {status = 'missing', state = 'cancelled'} end  -- `confirm` has cancelled it
  request.is_replayed = true
  return record
end

local function cancel(request)
  local token = request.has_stock and request.options.token
  if not end_reservation(request, split(request.record.floors)) then  -- the caller learns that it had expired
    store_settlement(request, {status = 'missing', state = 'cancelled', token = token})
    return {status = 'missing', state = 'expired'}
  end
  return store_settlement(request, {status = 'ok', state = 'cancelled', token = token, balances = list_balances(request),
                                    amounts = join(request.accounts, 'reserved')})
end

return (run({load = load_reservation, from_record = check_record, from_balances = cancel}))
