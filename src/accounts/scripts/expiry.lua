-- Replies when an account expires. Changes nothing.
-- include ledger/run

local function load_expiry(request)
  request.expires_at = expiry_of(request, request.accounts[1].balance_key)
end

local function report(request)
  return {status = request.expires_at and 'ok' or 'missing', expires_at = request.expires_at}
end

return (run({load = load_expiry, from_record = report, only_reads = true}))
