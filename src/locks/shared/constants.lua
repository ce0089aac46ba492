-- The constants that several scripts of locks use.

-- The kinds of lock, as requests and stored data name them.
local MUTEX = 'm'
local PERMIT = 'p'  -- of a semaphore
local READER = 'r'
local WRITER = 'w'

local KEYS_PER_LOCK = 7  -- see keys.lua
local NO_LEASE = 0       -- as a lease: the lock never expires

-- Durations in milliseconds. timing.hpp reads them from this text.
local HANDED_LEASE = 300         -- after a hand-over, the waiter must claim the lock within this time. It starts its
                                 -- work only after the claim
local ALIVE_WITHIN = 750         -- no lock is handed over to a process whose last refresh (refresh.lua) is older
local FORGOTTEN_AFTER = 3000     -- without a refresh for this time, the waiters of a process are removed. They may
                                 -- return with their old tickets
local WAITS_LIFETIME = 3500      -- until the waits of a silent process expire (deadlock.lua). Its waiters are removed
                                 -- before that, so they store their waits again when they return
local QUEUE_LIFETIME = 60000     -- until the keys of a queue expire if all its waiters are dead
local FENCE_AFTER_LEASE = 60000  -- how long the last fencing token is stored after a release has left the lock without
                                 -- a holder, or after the lease of a mutex has ended
local FENCE_LIFETIME = 86400000  -- how long other kinds store it without a release; longer if the lease is longer
