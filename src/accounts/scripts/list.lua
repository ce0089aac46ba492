-- Lists the history of one account, or a page of its open reservations. The action says which.
--
-- A page has two items for each reservation: the member, and the ms from the first page until it expires. A full page has
-- one more item, the options for the next page:
--   score, member  of the last reservation so far, which may be gone by then. The member is percent-encoded
--   began_at       the time (ms) of the first page
-- include ledger/run

local PAGE_SIZE = 1000

-- Compares bytes, as a sorted set does for equal scores. Lua's `>` depends on the server's locale.
local function sorts_after(member, other)
  for i = 1, math.min(#member, #other) do
    local byte, other_byte = string.byte(member, i), string.byte(other, i)
    if byte ~= other_byte then return byte > other_byte end
  end
  return #member > #other
end

-- The rank of the first reservation after this one: a binary search among those with the same score.
local function rank_after(key, score, member)
  local low, high = call('ZCOUNT', key, '-inf', '(' .. score), call('ZCOUNT', key, '-inf', score)
  while low < high do
    local middle = math.floor((low + high) / 2)
    if sorts_after(call('ZRANGE', key, digits(middle), digits(middle))[1], member) then high = middle else low = middle + 1 end
  end
  return low
end

local function load_page(request, key)
  local options = request.options
  local began_at = tonumber(options.began_at or request.now)
  local first = call('ZCOUNT', key, '-inf', request.now_text)  -- those before it have expired
  if options.score then first = math.max(first, rank_after(key, options.score, percent_decode(options.member))) end
  local items = call('ZRANGE', key, digits(first), digits(first + PAGE_SIZE - 1), 'WITHSCORES')
  local last_member, last_score = items[#items - 1], items[#items]
  for i = 2, #items, 2 do items[i] = digits(items[i] - began_at) end
  if #items == 2 * PAGE_SIZE then
    items[#items + 1] = 'score=' .. last_score .. ' member=' .. percent_encode(last_member) .. ' began_at=' .. digits(began_at)
  end
  return items
end

local function load_items(request)
  local account = request.accounts[1]
  if request.action == 'history' then
    request.items = call('LRANGE', account.history_key, '0', digits(request.history_limit - 1))
  else
    request.items = load_page(request, account.reservations_key)
  end
end

local function report(request)
  return {items = request.items}
end

return (run({load = load_items, from_record = report, only_reads = true}))
