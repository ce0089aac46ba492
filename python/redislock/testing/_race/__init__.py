"""`Race`: searches the orders of commands, and the faults, for which the user's code is wrong.

`search` chooses the runs, `runner` prepares one, `scheduler` executes it, `verdict` judges it, and `report`
describes it. `doubts` has the warnings. `database` reads Redis. `postgres`, `postgres_wire`, `statements` and
`tables` add PostgreSQL. `own_data`, `own_scripts` and `cleanups` recognize what comes from redislock itself.
"""
