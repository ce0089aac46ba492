-- Lets a reservation last for at least `hold` ms from now, which is an option. Never shortens it.
-- include ledger/run
-- include ledger/reservations

local function extend(request)
  local record, refusal = request.record, require_reservation(request)
  if refusal then return refusal end
  if not is_open(request) then return {status = 'missing', state = record.state == 'reserved' and 'expired' or record.state} end
  prolong(request, request.now + request.options.hold)
  return {status = 'ok', state = 'reserved', amounts = record.reserved}
end

return (run({load = load_reservation, from_record = extend}))
