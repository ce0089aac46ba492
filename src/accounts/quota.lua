-- Uses one quota, or corrects its usage. The amount is negative for a use. Each reply contains the server's time.
--
-- The option `mode` is `use`; `peek`, which changes nothing; or `adjust`, which may exceed the limit.
-- include ledger/run

-- Load: the sum of all open reservations.
local function load_reserved(request)
  local quota = request.accounts[1]
  request.all_reserved = 0
  if request.budgets[1].amount <= 0 then return end
  for _, member in ipairs(call('ZRANGEBYSCORE', quota.reservations_key, '(' .. request.now_text, '+inf')) do
    request.all_reserved = request.all_reserved + string.match(member, '^%d+')
  end
end

local function decide(request)
  local record, quota, amount, mode = request.record, request.accounts[1], request.budgets[1].amount, request.options.mode
  if record then
    request.is_replayed = record.operation == 'quota' and record.requested == request.amounts
    return request.is_replayed and 'ok' or 'mismatch'
  end
  if request.has_other_period then return 'other_period' end
  if mode ~= 'adjust' and available(quota) < -amount then return 'insufficient' end
  if mode == 'peek' then return 'ok' end
  add(quota, math.min(amount, -quota.balance - request.all_reserved))  -- the usage never falls below what is reserved
  request.new_record = {status = 'ok', operation = 'quota', requested = request.amounts}
  return 'ok'
end

local function change_quota(request)
  local status = decide(request)
  return {status = status, balances = list_balances(request), now = request.now_text}
end

return (run({load = load_reserved, from_balances = change_quota}))
