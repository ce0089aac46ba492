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
INSERT INTO "redislock_account_changes" VALUES('bank:changes','0001781524800005-0000000000000000','637274057b4264e6a3edcc3a7dec1ec86a563132',0,1781524800005,'account','eve',500,500,NULL,'init',NULL,NULL,NULL);
CREATE TABLE redislock_accounts (
	user_id TEXT NOT NULL, 
	balance BIGINT NOT NULL, 
	version BIGINT DEFAULT '0' NOT NULL, 
	PRIMARY KEY (user_id)
);
INSERT INTO "redislock_accounts" VALUES('ann',870,2);
INSERT INTO "redislock_accounts" VALUES('bob',107,2);
CREATE TABLE redislock_history (
	user_id TEXT NOT NULL, 
	version BIGINT NOT NULL, 
	amount BIGINT NOT NULL, 
	balance BIGINT NOT NULL, 
	time_ms BIGINT NOT NULL, 
	strategy TEXT NOT NULL, 
	idempotency_key TEXT, 
	PRIMARY KEY (user_id, version)
);
INSERT INTO "redislock_history" VALUES('ann',1,-30,970,1799142142102,'atomic','book');
INSERT INTO "redislock_history" VALUES('ann',2,-100,870,1799142142105,'transfer','rent');
INSERT INTO "redislock_history" VALUES('bob',1,100,100,1799142142105,'transfer','rent');
INSERT INTO "redislock_history" VALUES('bob',2,7,107,1799142142107,'deposit','gift');
CREATE TABLE redislock_requests (
	user_id TEXT NOT NULL, 
	idempotency_key TEXT NOT NULL, 
	operation TEXT NOT NULL, 
	amount BIGINT NOT NULL, 
	status TEXT NOT NULL, 
	balance BIGINT NOT NULL, 
	expires_ms BIGINT NOT NULL, 
	PRIMARY KEY (user_id, idempotency_key)
);
INSERT INTO "redislock_requests" VALUES('ann','book','withdraw',30,'ok',970,1799228542103);
INSERT INTO "redislock_requests" VALUES('bob','refused','withdraw',5,'insufficient',0,1799228542104);
INSERT INTO "redislock_requests" VALUES('ann','rent','transfer ["ann", "bob"]',100,'ok',870,1799228542106);
INSERT INTO "redislock_requests" VALUES('bob','rent','transfer ["ann", "bob"]',100,'ok',100,1799228542106);
INSERT INTO "redislock_requests" VALUES('bob','gift','deposit',7,'ok',107,1799228542107);
CREATE TABLE redislock_schema (
	version INTEGER NOT NULL, 
	singleton SMALLINT DEFAULT '1' NOT NULL, 
	PRIMARY KEY (singleton), 
	CONSTRAINT redislock_schema_one_row CHECK (singleton = 1)
);
INSERT INTO "redislock_schema" VALUES(6,1);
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
        OVER (PARTITION BY stream, account, request, action = 'naive' ORDER BY entry_id) AS nth
    FROM redislock_account_changes
    WHERE kind = 'stock'
      AND (action = 'refund' OR amount < 0 AND action IN ('lua', 'lock', 'watch', 'naive', 'move', 'confirm'))
  ) AS numbered
) AS summed
WHERE amount < 0;
CREATE INDEX redislock_requests_expires_ms ON redislock_requests (expires_ms);
COMMIT;
