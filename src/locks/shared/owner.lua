-- The owner of a token, and the record of what the owner waits for. Scripts include this file after the
-- definition of `args.waits_prefix`: the beginning of the keys of these records, or '' for the default.

-- Reads a list of strings, each stored as "LENGTH:STRING".
local function unpack_strings(text)
  local strings, at = {}, 1
  while at <= #text do
    local colon = string.find(text, ':', at, true)
    local length = colon and tonumber(string.sub(text, at, colon - 1))
    if not length then return strings end
    strings[#strings + 1] = string.sub(text, colon + 1, colon + length)
    at = colon + length + 1
  end
  return strings
end

-- The owner is the part of a token before the slash: "host:pid:nonce:caller". `caller` is the id of a thread,
-- greenlet or task in its process (`Caller.token_id` in Python).
-- The pattern must take linear time, because a lock's key can store a large value of another program.
local function owner_of(token) return string.match(token, '^([^/:]+:[^/]+)/') end

-- The hash with the waits of a process.
local function waits_key(process)
  return (args.waits_prefix ~= '' and args.waits_prefix or 'redislock:waits:') .. process
end

-- The hash with the waits of the owner's process, and the owner's field in it.
local function waits_of(owner)
  local process, caller = string.match(owner, '^([^:]*:[^:]*:[^:]*):(.+)$')
  return process and waits_key(process), caller
end

-- A field holds one packed string per wait (format: deadlock.lua), because a caller can wait for several locks
-- at once. Returns all waits except the one of this token, and whether there was one. Nil if there is no field.
local function other_waits(key, caller, token)
  local text = redis.pcall('HGET', key, caller)
  if type(text) ~= 'string' then return nil end
  local packed_token = ' ' .. #token .. ':' .. token
  local others, found = {}, false
  for _, wait in ipairs(unpack_strings(text)) do
    local space = string.find(wait, ' ', 1, true)
    if space and string.sub(wait, space, space + #packed_token - 1) == packed_token then found = true
    else others[#others + 1] = #wait .. ':' .. wait end
  end
  return others, found
end

local function forget_wait(token)
  local key, caller = waits_of(owner_of(token) or '')
  if not key then return end
  local others, found = other_waits(key, caller, token)
  if not found then return end
  if #others == 0 then redis.pcall('HDEL', key, caller)
  else redis.pcall('HSET', key, caller, table.concat(others)) end
end
