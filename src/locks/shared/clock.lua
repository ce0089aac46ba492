-- The server's time. It is read once, so it is the same in all steps of a script.
local TIME = redis.call('TIME')
local NOW_US = TIME[1] * 1000000 + TIME[2]
local NOW = math.floor(NOW_US / 1000)  -- ms

-- Lua, and some versions of Redis, would write a large number with an exponent.
local function integer(number) return string.format('%.0f', number) end
