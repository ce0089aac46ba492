-- Durations in milliseconds, shared by several scripts and by timing.hpp, which reads the numbers below.
-- A refresh tells the server regularly that a waiting process is alive.
local handed_lease = 300         -- after a hand-over, the waiter must claim the lock within this time. It starts
                                 -- its work only after the claim
local alive_within = 750         -- no lock is handed over to a process whose last refresh is older
local fence_after_lease = 60000  -- how long the last fencing token is stored after a release has left the lock without a
                                 -- holder, or after the lease of a mutex has ended
local fence_lifetime = 86400000  -- how long other kinds store it without a release; longer if the lease is longer
