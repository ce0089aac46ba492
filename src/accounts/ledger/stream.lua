-- The entry of the change stream, which a relay copies to the table of changes.

-- The buyer of an item is the `user` of the order, or else the user of the item's limit, 'SKU~limit:PER:USER'.
local function buyer_of(request, stock)
  if request.new_record and request.new_record.buyer then return request.new_record.buyer end
  local sku = string.match(stock.name, '^[^~]*')
  for _, account in ipairs(request.accounts) do
    local item, user = string.match(account.name, '^([^~]*)~limit:[^:]*:([^~]*)')
    if item == sku then return user end
  end
end

-- Empty if the account keeps reservations: their money can return without an entry, and the balance would then be wrong.
local function known_balance(account)
  if account.is_replaced then return digits(account.balance or 0) end  -- this ends its reservations
  local is_total = account.balance and call('ZCOUNT', account.reservations_key, '-inf', '+inf') == #account.removed
  return is_total and digits(account.balance) or ''
end

-- Quotas do not appear. Neither do reservations, because they do not change the total.
local function describe_change(request, account, entry)
  local is_changed = account.added ~= 0 or account.has_new_expiry or account.is_replaced and (account.existed or account.balance)
  if not (is_changed or account.is_recorded) or account.is_quota then return end
  local user, kind = percent_decode(string.match(account.name, '^[^~]*')), account.kind and percent_decode(account.kind)
  local buyer = kind == 'stock' and buyer_of(request, account)
  local fields = {'user', user, 'amount', digits(account.added), 'balance', known_balance(account), 'kind', kind or false,
                  'expires_at', account.expires_at or false, 'buyer', buyer and percent_decode(buyer) or false}
  for i = 1, #fields, 2 do
    if fields[i + 1] then entry[#entry + 1], entry[#entry + 2] = fields[i], fields[i + 1] end
  end
end

-- Returns the fields of one entry for the whole request, so that a relay never copies half of it. Nil if no total changes.
local function make_stream_entry(request)
  local entry = {}
  for _, account in ipairs(request.accounts) do describe_change(request, account, entry) end
  if #entry == 0 then return nil end
  if request.memo then entry = {'memo', percent_decode(request.memo), unpack(entry)} end
  return {'strategy', request.action, 'id', request.id or '', 'at', request.now_text, unpack(entry)}
end
