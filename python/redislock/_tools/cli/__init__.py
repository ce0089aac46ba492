"""The commands. Each module adds its commands to its own ``app``; `redislock._commands` joins them.

`_common` has shared options and output functions, `_group` the error handling.
"""
