-- Lists a page of the open reservations of one account, together with its balance.
--
-- A page has two items for each reservation: the member, and the ms from the first page until it expires. The last item is
-- the reply of balance.lua. After a full page, it has further fields, and is passed as the options of the next page:
--   score, member  of the last reservation so far, which may be gone by then. The member is percent-encoded
--   began_at       the time (ms) of the first page
-- include ledger/run
-- include ledger/read_balance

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

local function load_page(request)
  local options, key = request.options, request.accounts[1].reservations_key
  local began_at = tonumber(options.began_at or request.now)
  local first = call('ZCOUNT', key, '-inf', request.now_text)  -- those before it have expired
  if options.score then first = math.max(first, rank_after(key, options.score, percent_decode(options.member))) end
  local items = call('ZRANGE', key, digits(first), digits(first + PAGE_SIZE - 1), 'WITHSCORES')
  local last_member, last_score = items[#items - 1], items[#items]
  for i = 2, #items, 2 do items[i] = digits(items[i] - began_at) end
  if #items == 2 * PAGE_SIZE then
    request.next_page = ' score=' .. last_score .. ' member=' .. percent_encode(last_member) .. ' began_at=' .. digits(began_at)
  end
  request.items = items
end

local reply, request = read_balance(load_page)
local status = type(reply) == 'string' and decode(reply).status
if status ~= 'ok' and status ~= 'missing' then return reply end
table.insert(request.items, reply .. (request.next_page or ''))
return request.items
