-- Returns the script's reply for an error that `redis.pcall` has returned.
local function reply_to_failure(failure)
  return string.sub(failure.err, 1, 9) == 'WRONGTYPE' and 'wrongtype' or failure
end
