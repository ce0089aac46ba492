-- Changes one or more budgets: all or none. Amounts are negative for payments. It runs moves, and the unusual cases of
-- withdrawals, deposits and orders. strategies/withdraw_lua.lua handles their usual case.
--
-- With the token of the account's lock, the change is applied only if this token still holds the lock, which is then released.
-- `client.change` lets a function of the user, the rule, compute the amount from the balance. It sends the option `expected`:
-- the balance must still be this one, and the lock stays held. With the option `refusal_ttl`, a refusal is stored for these ms.
-- include ledger/run

local function operation_of(request)
  return request.options.expected and 'rule' or request.action == 'move' and 'move' or 'change'
end

local function answer_repetition(request)
  local record, operation = request.record, operation_of(request)
  if not record and request.lock_key and not request.holds_lock then return {status = 'lock_lost'} end
  if not record then return nil end
  local is_same = record.operation == operation and has_same_budgets(request) and not has_other_buyer(request) and
      (operation == 'rule' or record.requested == request.amounts)  -- a rule can return another amount each time
  request.is_replayed = is_same
  return is_same and record or {status = 'mismatch'}
end

local function apply(request)
  for _, budget in ipairs(request.budgets) do
    if budget.amount < 0 then take(budget.accounts, -budget.amount) else add(budget.last, budget.amount) end
  end
  return {status = 'ok', balances = list_balances(request), amounts = join(request.accounts, 'added')}
end

local function change(request)
  local expected, balance = request.options.expected, request.accounts[1].balance
  if expected and balance and balance ~= tonumber(expected) then return {status = 'conflict'} end
  local result = find_refusal(request) or apply(request)
  local is_final = result.status == 'ok' or result.status == 'insufficient' or result.status == 'overflow'
  if request.id and is_final and not result.unstored then
    result.operation, result.budgets, result.requested = operation_of(request), request.names, request.amounts
    result.memo, result.buyer = request.memo, request.buyer
    result.floors = result.operation == 'move' and request.floors  -- `refund` needs those of quotas
    request.new_record = result
    if result.status ~= 'ok' then request.ttl = request.options.refusal_ttl or request.ttl end
  end
  return result
end

local reply, request = run({from_record = answer_repetition, from_balances = change})
local comes_again = reply.ok == 'more'  -- then it still needs the lock
-- If an ACL forbids DEL, the lock ends with its lease.
if request.holds_lock and not request.options.expected and not comes_again then redis.pcall('DEL', request.lock_key) end
return reply
