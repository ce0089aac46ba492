CREATE TABLE public.redislock_account_changes (
    stream text NOT NULL COLLATE pg_catalog."C",
    entry_id text NOT NULL COLLATE pg_catalog."C",
    digest text NOT NULL COLLATE pg_catalog."C",
    n bigint NOT NULL,
    at bigint,
    kind text,
    account text,
    amount bigint,
    balance bigint,
    expires_at bigint,
    action text,
    request text,
    memo text,
    buyer text
);
CREATE TABLE public.redislock_accounts (
    user_id text NOT NULL,
    balance bigint NOT NULL,
    version bigint DEFAULT '0'::bigint NOT NULL
)
WITH (fillfactor='50');
CREATE TABLE public.redislock_history (
    user_id text NOT NULL,
    version bigint NOT NULL,
    amount bigint NOT NULL,
    balance bigint NOT NULL,
    time_ms bigint NOT NULL,
    strategy text NOT NULL,
    idempotency_key text
);
CREATE VIEW public.redislock_orders AS
 SELECT summed.order_id,
    summed.sku,
    (- summed.amount) AS qty,
    summed.user_id,
    summed.created_at,
    summed.returned_qty
   FROM ( SELECT numbered.stream,
            numbered.order_id,
            numbered.sku,
            numbered.user_id,
            numbered.created_at,
            numbered.amount,
            numbered.is_naive,
            numbered.refund,
            numbered.nth,
            (sum(numbered.refund) OVER (PARTITION BY numbered.stream, numbered.sku, numbered.order_id, numbered.is_naive, numbered.nth))::bigint AS returned_qty
           FROM ( SELECT redislock_account_changes.stream,
                    redislock_account_changes.request AS order_id,
                    redislock_account_changes.account AS sku,
                    redislock_account_changes.buyer AS user_id,
                    redislock_account_changes.at AS created_at,
                    redislock_account_changes.amount,
                    (redislock_account_changes.action = 'naive'::text) AS is_naive,
                        CASE
                            WHEN (redislock_account_changes.action = 'refund'::text) THEN redislock_account_changes.amount
                            ELSE (0)::bigint
                        END AS refund,
                    count(NULLIF(redislock_account_changes.action, 'refund'::text)) OVER (PARTITION BY redislock_account_changes.stream, redislock_account_changes.account, redislock_account_changes.request, (redislock_account_changes.action = 'naive'::text) ORDER BY redislock_account_changes.entry_id) AS nth
                   FROM public.redislock_account_changes
                  WHERE ((redislock_account_changes.kind = 'stock'::text) AND ((redislock_account_changes.action = 'refund'::text) OR ((redislock_account_changes.amount < 0) AND (redislock_account_changes.action = ANY (ARRAY['lua'::text, 'lock'::text, 'watch'::text, 'naive'::text, 'move'::text, 'confirm'::text])))))) numbered) summed
  WHERE (summed.amount < 0);
CREATE TABLE public.redislock_requests (
    user_id text NOT NULL,
    idempotency_key text NOT NULL,
    operation text NOT NULL,
    amount bigint NOT NULL,
    status text NOT NULL,
    balance bigint NOT NULL,
    expires_ms bigint NOT NULL
);
CREATE TABLE public.redislock_schema (
    version integer NOT NULL,
    singleton smallint DEFAULT '1'::smallint NOT NULL,
    CONSTRAINT redislock_schema_one_row CHECK ((singleton = 1))
);
INSERT INTO public.redislock_account_changes VALUES ('bank:changes', '0001781524800005-0000000000000000', '637274057b4264e6a3edcc3a7dec1ec86a563132', 0, 1781524800005, 'account', 'eve', 500, 500, NULL, 'init', NULL, NULL, NULL);
INSERT INTO public.redislock_accounts VALUES ('ann', 870, 2);
INSERT INTO public.redislock_accounts VALUES ('bob', 107, 2);
INSERT INTO public.redislock_history VALUES ('ann', 1, -30, 970, 1799142140774, 'atomic', 'book');
INSERT INTO public.redislock_history VALUES ('ann', 2, -100, 870, 1799142140780, 'transfer', 'rent');
INSERT INTO public.redislock_history VALUES ('bob', 1, 100, 100, 1799142140780, 'transfer', 'rent');
INSERT INTO public.redislock_history VALUES ('bob', 2, 7, 107, 1799142140782, 'deposit', 'gift');
INSERT INTO public.redislock_requests VALUES ('ann', 'book', 'withdraw', 30, 'ok', 970, 1799228540775);
INSERT INTO public.redislock_requests VALUES ('bob', 'refused', 'withdraw', 5, 'insufficient', 0, 1799228540777);
INSERT INTO public.redislock_requests VALUES ('ann', 'rent', 'transfer ["ann", "bob"]', 100, 'ok', 870, 1799228540781);
INSERT INTO public.redislock_requests VALUES ('bob', 'rent', 'transfer ["ann", "bob"]', 100, 'ok', 100, 1799228540781);
INSERT INTO public.redislock_requests VALUES ('bob', 'gift', 'deposit', 7, 'ok', 107, 1799228540783);
INSERT INTO public.redislock_schema VALUES (6, 1);
ALTER TABLE ONLY public.redislock_account_changes
    ADD CONSTRAINT redislock_account_changes_pkey PRIMARY KEY (stream, entry_id, digest, n);
ALTER TABLE ONLY public.redislock_accounts
    ADD CONSTRAINT redislock_accounts_pkey PRIMARY KEY (user_id);
ALTER TABLE ONLY public.redislock_history
    ADD CONSTRAINT redislock_history_pkey PRIMARY KEY (user_id, version);
ALTER TABLE ONLY public.redislock_requests
    ADD CONSTRAINT redislock_requests_pkey PRIMARY KEY (user_id, idempotency_key);
ALTER TABLE ONLY public.redislock_schema
    ADD CONSTRAINT redislock_schema_pkey PRIMARY KEY (singleton);
CREATE INDEX redislock_requests_expires_ms ON public.redislock_requests USING btree (expires_ms);
