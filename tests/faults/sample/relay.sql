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
INSERT INTO "redislock_account_changes" VALUES('bank:changes','0001781524800083-0000000000000000','7b4732d4c1cd4f5d4a44b4f1bd52f9f1490c5b00',0,1781524800083,'account','eve',500,500,NULL,'init',NULL,NULL,NULL);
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
