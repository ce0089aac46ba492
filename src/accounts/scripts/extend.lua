-- Lets a reservation last for at least `hold` ms from now, which is an option. Never shortens it.
-- include ledger/run
-- include ledger/reservations

local function extend(request)
  local record, refusal = request.record, require_reservation(request)
  if refusal then return refusal end
  if not is_open(request) then return {status = 'missing', state = state_of(request)} end
  local time = request.now + request.options.hold
  for _, account in ipairs(request.accounts) do
    local old = account.reserved_until
    if old and old > request.now and old < time then account.new_until = time end
  end
  request.new_record = record  -- it must outlive the reservation
  return {status = 'ok', state = 'reserved', amounts = record.reserved}
end

return (run({load = load_reservation, from_record = extend}))
