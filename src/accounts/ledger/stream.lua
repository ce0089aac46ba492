-- The entry of the change stream. It describes the changes for people. With recovery, it also lists the writes, which the
-- relay stores without understanding them.

-- Describes one write by its result: {KIND, KEY, EXPIRY, ...}; see "Recovery in the ledger" in protocols.md. The relay
-- remembers a deleted key until this expiry, because an old snapshot could bring the key back until then.
local function log_write(request, log, command, key, ...)
  local expiry = expiry_of(request, key)
  if command == 'DEL' or not expiry then
    -- A missing key has no expiry. With '0', the relay remembers the deletion until the latest expiry that it has seen for
    -- the key. It has seen none for a history, so `delete` sends '' for all its missing keys, which means "for ever".
    -- Otherwise an old snapshot could bring back the history of a deleted account.
    local if_missing = request.action == 'delete' and '' or '0'
    log[#log + 1] = {'delete', key, expiry or if_missing}
  elseif command == 'SET' or command == 'INCRBY' then
    log[#log + 1] = {'set', key, expiry, call('GET', key)}
  elseif command == 'ZADD' then
    local score, member = ...
    -- A set with one member may be new, after the old one has expired. The log does not show expiries, so it gets a
    -- deletion first. Otherwise a restore would bring back the old members.
    if call('ZCARD', key) == 1 then log[#log + 1] = {'delete', key, '0'} end
    log[#log + 1] = {'add', key, expiry, member, score}
  elseif command == 'ZREM' then
    log[#log + 1] = {'remove', key, expiry, (...)}
  elseif command == 'PEXPIREAT' or command == 'PERSIST' then
    log[#log + 1] = {'expire', key, expiry}
  end
end

-- Histories are not restored, so only their deletion is logged.
local function list_writes(request)
  local log = {}
  for _, command in ipairs(request.writes) do
    if command[1] ~= 'LPUSH' then log_write(request, log, unpack(command)) end
  end
  for _, command in ipairs(request.last_writes or {}) do
    if command[1] == 'DEL' then log_write(request, log, unpack(command)) end
  end
  return #log > 0 and cjson.encode(log)
end

-- The buyer of an item is the `user` of the order, or else the user of the item's limit, 'SKU~limit:PER:USER'.
local function buyer_of(request, stock)
  if request.new_record and request.new_record.buyer then return request.new_record.buyer end
  local sku = string.match(stock.name, '^[^~]*')
  for _, account in ipairs(request.accounts) do
    local item, user = string.match(account.name, '^([^~]*)~limit:[^:]*:([^~]*)')
    if item == sku then return user end
  end
end

-- Quotas and reservations appear only with recovery.
local function describe_change(request, account, entry)
  local is_changed = account.added ~= 0 or account.has_new_expiry or account.is_replaced and (account.existed or account.balance)
  if request.guard then is_changed = is_changed or request.new_record and account.member end
  if not is_changed or account.is_quota and not request.guard then return end
  local user, kind = percent_decode(string.match(account.name, '^[^~]*')), account.kind and percent_decode(account.kind)
  local balance = account.balance and digits(account.balance) or account.is_replaced and '0' or ''
  local buyer = kind == 'stock' and buyer_of(request, account)
  local fields = {'user', user, 'amount', digits(account.added), 'balance', balance, 'kind', kind or false,
                  'expires_at', account.ends_at or account.expires_at or false, 'buyer', buyer and percent_decode(buyer) or false}
  for i = 1, #fields, 2 do
    if fields[i + 1] then entry[#entry + 1], entry[#entry + 2] = fields[i], fields[i + 1] end
  end
end

-- Appends one entry for the whole request, so that a relay never restores half of it. Returns its id, or nil if there is
-- nothing to append and the entry is not `required`.
local function append_entry(request, required)
  local entry = {}
  for _, account in ipairs(request.accounts) do describe_change(request, account, entry) end
  local writes = request.guard and list_writes(request)
  if writes then entry[#entry + 1], entry[#entry + 2] = 'writes', writes end
  if #entry == 0 and not required then return nil end
  if request.memo then entry = {'memo', percent_decode(request.memo), unpack(entry)} end
  return call('XADD', request.stream_key, '*', 'strategy', request.action, 'id', request.id or '', 'at', request.now_text,
              unpack(entry))
end
