-- Returns the money of a reservation. Afterwards it cannot be confirmed, even if it had expired.
--
-- With the option `token`, only if this call of `reserve` has made the reservation, and no other call has repeated it.
-- include ledger/run
-- include ledger/reservations

local function check_record(request)
  local record, token, refusal = request.record, request.options.token, require_reservation(request)
  if refusal then return refusal end
  if token and token ~= record.token or is_charged(record.state) then return {status = 'missing', state = record.state} end
  if record.state ~= 'cancelled' then return nil end
  if record.status ~= 'ok' then return {status = 'missing', state = state_of(request)} end  -- it had ended otherwise
  request.is_replayed = true
  return record
end

local function cancel(request)
  if not end_reservation(request) then  -- the caller learns that it had expired; the record forbids a late `confirm`
    store_settlement(request, {status = 'missing', state = 'cancelled'})
    return {status = 'missing', state = 'expired'}
  end
  return store_settlement(request, {status = 'ok', state = 'cancelled', balances = list_balances(request),
                                    amounts = join(request.accounts, 'reserved')})
end

return (run({load = load_reservation, from_record = check_record, from_balances = cancel}))
