"""Read all keys of a server with one script, which is much quicker than three commands for each key."""

_SCRIPT = """
local read = {
  string = function(key) return redis.call('GET', key) end,
  hash = function(key) return redis.call('HGETALL', key) end,
  list = function(key) return redis.call('LRANGE', key, 0, -1) end,
  zset = function(key) return redis.call('ZRANGE', key, 0, -1, 'WITHSCORES') end,
  stream = function(key) return redis.call('XRANGE', key, '-', '+') end,
}
local found = {}
for index, key in ipairs(redis.call('KEYS', '*')) do
  local type = redis.call('TYPE', key).ok
  found[index] = {key, type, read[type](key), redis.call('PTTL', key)}
end
return found
"""


def read_all(raw):
    """Yield each key, its value and its time to live in ms. Unlike dumps, equal values compare equal."""
    for key, kind, value, ttl in raw.eval(_SCRIPT, 0):
        yield key, dict(zip(value[::2], value[1::2], strict=True)) if kind == "hash" else value, ttl
