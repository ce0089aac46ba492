-- An integer as text. Lua itself would round it to 14 digits. '%d' is faster, but has only 32 bits on some servers.
local function digits(number)
  return string.format(number > -2e9 and number < 2e9 and '%d' or '%.0f', number)
end
