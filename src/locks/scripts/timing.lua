-- Durations in milliseconds, shared by several scripts and by timing.hpp, which reads the numbers below.
-- A refresh tells the server regularly that a waiting process is alive.
local handed_lease = 300         -- after a hand-over, the waiter must claim the lock within this time. It starts
                                 -- its work only after the claim
local alive_within = 750         -- no lock is handed over to a process whose last refresh is older
local fence_lifetime = 86400000  -- how long the last fencing token is stored; longer if the lease is longer
local fence_after_release = 60000  -- how long it is stored after a release has left the lock without a holder
