-- Returns the state of a reservation, and what each account has reserved or, after a confirmation, paid. Changes nothing.
-- include ledger/run
-- include ledger/reservations

local function find(request)
  local record, refusal = request.record, require_record(request)
  if refusal then return refusal end
  if record.state == 'confirmed' then return {status = 'ok', state = 'confirmed', amounts = record.amounts} end
  if is_open(request) then
    local expires_in = digits(request.reserved_until - request.now)
    return {status = 'ok', state = 'reserved', amounts = record.reserved, expires_in = expires_in}
  end
  local was_cancelled = record.state == 'cancelled' and record.status == 'ok'
  return {status = 'ok', state = was_cancelled and 'cancelled' or 'expired', amounts = record.reserved}
end

return (run({load = load_reservation, from_record = find}))
