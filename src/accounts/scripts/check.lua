-- A connection of a client with recovery runs this script at first and twice per second. It puts the reply into its
-- next requests, which then need no INFO; see `load_guard` in ledger/load.lua.
--
-- KEYS  1 the recovery hash
-- ARGV  1 the layout of the client
-- reply 'guard=GUARD' | the status 'recovering' | nil: the requests themselves will report what is wrong
-- include ledger/guard

local guard, failure = compare_guard(KEYS[1], ARGV[1])
return guard and 'guard=' .. guard or failure.ok and failure or nil
