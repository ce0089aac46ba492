BEGIN TRANSACTION;
CREATE TABLE redislock_account_changes (
	stream TEXT NOT NULL, 
	entry_id TEXT NOT NULL, 
	digest TEXT NOT NULL, 
	n BIGINT NOT NULL, 
	at BIGINT, 
	kind TEXT, 
	account TEXT, 
	amount BIGINT, 
	balance BIGINT, 
	expires_at BIGINT, 
	action TEXT, 
	request TEXT, 
	memo TEXT, 
	buyer TEXT, 
	PRIMARY KEY (stream, entry_id, digest, n)
);
INSERT INTO "redislock_account_changes" VALUES('bank:changes','1000000000000001-0000000000000002','4f3afabaaf7c0567eb1968763de8b8f0f593f671',0,1781524800062,'account','eve',500,500,NULL,'init',NULL,NULL,NULL);
CREATE TABLE redislock_late_changes (
	stream TEXT NOT NULL, 
	entry_id TEXT NOT NULL, 
	digest TEXT NOT NULL, 
	n BIGINT NOT NULL, 
	at BIGINT, 
	kind TEXT, 
	account TEXT, 
	amount BIGINT, 
	balance BIGINT, 
	expires_at BIGINT, 
	action TEXT, 
	request TEXT, 
	memo TEXT, 
	buyer TEXT, 
	handled TEXT, 
	PRIMARY KEY (stream, entry_id, digest, n)
);
CREATE TABLE redislock_redis_keys (
	stream TEXT NOT NULL, 
	id BLOB NOT NULL, 
	name BLOB NOT NULL, 
	value BLOB, 
	expires BIGINT, 
	keep BIGINT NOT NULL, 
	position TEXT NOT NULL, 
	PRIMARY KEY (id)
);
INSERT INTO "redislock_redis_keys" VALUES('bank:changes',X'03D432F626028FCD8A7EFB0AF828A2705C180113DAD3944DEE967BE124177B0A',X'62616E6B3A7B6576657D3A62616C616E6365',X'353030',NULL,9223372036854775807,'1000000000000001-0000000000000002');
CREATE TABLE redislock_redis_members (
	stream TEXT NOT NULL, 
	key_id BLOB NOT NULL, 
	id BLOB NOT NULL, 
	member BLOB NOT NULL, 
	score TEXT NOT NULL, 
	PRIMARY KEY (key_id, id)
);
CREATE TABLE redislock_relay_epochs (
	stream TEXT NOT NULL, 
	token TEXT NOT NULL, 
	position TEXT NOT NULL, 
	PRIMARY KEY (token)
);
CREATE TABLE redislock_relay_state (
	stream TEXT NOT NULL, 
	prefix TEXT NOT NULL, 
	address TEXT NOT NULL, 
	layout TEXT NOT NULL, 
	token TEXT NOT NULL, 
	position TEXT NOT NULL, 
	digest TEXT NOT NULL, 
	complete TEXT NOT NULL, 
	stale TEXT NOT NULL, 
	format TEXT NOT NULL, 
	PRIMARY KEY (stream)
);
INSERT INTO "redislock_relay_state" VALUES('bank:changes','bank','127.0.0.1:36671/0','bank:{*}:balance,bank:\[*\]:balance,bank:{*}:stock,bank:\[*\]:stock,bank:{*}:quota:*,bank:\[*\]:quota:*,bank:{*}:reservations,bank:{*}:once:*,bank:\[*\]:reservations,bank:\[*\]:once:*,bank:{*}:stock:reservations,bank:{*}:stock:once:*,bank:{*}:stock:delivery:*,bank:{*}:stock:limit:*,bank:\[*\]:stock:reservations,bank:\[*\]:stock:once:*,bank:\[*\]:stock:delivery:*,bank:\[*\]:stock:limit:*','c24c1089d7eb6d9f7c1609b665c43295','1000000000000001-0000000000000002','4f3afabaaf7c0567eb1968763de8b8f0f593f671','1000000000000001-0000000000000001','','1');
CREATE INDEX redislock_redis_keys_keep ON redislock_redis_keys (stream, keep);
CREATE INDEX redislock_redis_keys_position ON redislock_redis_keys (stream, position, id);
CREATE VIEW redislock_orders AS 
SELECT order_id, sku, -amount AS qty, user_id, created_at, returned_qty
FROM (
  SELECT *,
    CAST(sum(refund) OVER (PARTITION BY stream, sku, order_id, is_naive, nth) AS bigint) AS returned_qty
  FROM (
    SELECT stream, request AS order_id, account AS sku, buyer AS user_id, at AS created_at, amount,
      action = 'naive' AS is_naive,
      CASE WHEN action = 'refund' THEN amount ELSE 0 END AS refund,
      count(nullif(action, 'refund'))
        OVER (PARTITION BY stream, account, request, action = 'naive' ORDER BY at, entry_id) AS nth
    FROM redislock_account_changes
    WHERE kind = 'stock'
      AND (action = 'refund' OR amount < 0 AND action IN ('lua', 'lock', 'watch', 'naive', 'move', 'confirm'))
  ) AS numbered
) AS summed
WHERE amount < 0;
COMMIT;
