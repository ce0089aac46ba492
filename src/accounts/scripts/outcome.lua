-- Returns the present state of any request, with `replayed`; or only the status `missing` if it is not known. The status of a
-- reservation that was cancelled or has expired is `missing`, too. Changes nothing.
-- include ledger/run
-- include ledger/reservations

local function describe(request)
  local record, refusal = request.record, require_record(request)
  if refusal then return refusal end
  local state = state_of(request)
  local result = {status = record.status, state = state, balances = record.balances, amounts = record.amounts or record.reserved,
                  shortfalls = record.shortfalls, refused_by = record.refused_by}
  if state == 'reserved' then
    result.expires_in = digits(request.reserved_until - request.now)
  elseif is_charged(state) then
    read_payments(request)
    for _, account in ipairs(request.accounts) do account.paid = math.max(0, account.paid) end
    result.paid, result.refunded = join(request.accounts, 'paid'), join(request.accounts, 'refunded')
  elseif record.status == 'ok' then
    result.status = 'missing'
  end
  request.is_replayed = true
  return result
end

return (run({load = load_reservation, from_record = describe}))
