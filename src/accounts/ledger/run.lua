-- Runs a request in three phases: load, decide, save. Each script of the ledger includes this file, and describes its
-- operation by a table with these fields, which are all optional:
--   load           reads further data
--   from_record    decides with the record alone; returns the result, or nil if the balances are needed
--   from_balances  decides otherwise; returns the result
--   only_reads     true: do not save
--   keeps_accounts true: save only the entry of the change stream, and do not return expired reservations
-- The functions that decide never call Redis. They change the accounts, and set `request.new_record`.
-- include ledger/apply_writes
-- include ledger/fields
-- include ledger/history
-- include ledger/load
-- include ledger/budgets
-- include ledger/stream
-- include ledger/save

-- Reservations that return, or a quota that pays beyond its limit, could make a balance inexact.
local function check_overflow(request)
  for _, account in ipairs(request.accounts) do
    if account.balance and math.abs(account.balance) > MAX_BALANCE then
      for _, loaded_account in ipairs(request.accounts) do loaded_account.balance = loaded_account.stored_balance end
      stop(encode({status = 'overflow', balances = list_balances(request)}))
    end
  end
end

local function load_decide_save(request, operation)
  request.holds_lock = request.lock_key and redis.pcall('GET', request.lock_key) == request.lock_token
  load_time(request)
  if request.id then load_record(request) end
  if operation.load then operation.load(request) end
  local result = operation.from_record and operation.from_record(request)
  if not result then
    load_balances(request)
    if request.is_unfinished and not operation.keeps_accounts then  -- the client sends the same request again
      save(request, {status = 'retry_later'})  -- only returns the expired reservations; this result is not sent
      return {ok = 'more'}
    end
    result = operation.from_balances(request)
    check_overflow(request)
  end
  if operation.keeps_accounts then return save_only_stream_entry(request, result) end
  return operation.only_reads and encode(result) or save(request, result)
end

-- Returns the reply, and the request.
local function run(operation)
  local request = read_request()
  local ok, outcome = pcall(load_decide_save, request, operation)
  if ok then return outcome, request end
  local was_stopped = type(outcome) == 'table' and outcome.reply
  if not was_stopped then error(outcome, 0) end
  return outcome.reply, request
end
