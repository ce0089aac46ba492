-- Returns the record of a request, or the status `missing`. Changes nothing.
-- include ledger/run

local function check_record(request)
  if request.record and not request.record.operation then stop_at_key('wrong_type', request.record_key) end
end

local function find_record(request)
  request.is_replayed = request.record ~= nil
  return request.record or {status = 'missing'}
end

return (run({load = check_record, from_record = find_record}))
