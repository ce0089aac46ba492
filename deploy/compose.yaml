---
# A flash sale on one machine: three processes sell, and a relay moves the orders to PostgreSQL.
#
#   cd deploy
#   docker compose up --build
#   docker compose run --rm redislock redislock stock level lamp --prefix redislock:flash-sale:lamp
#   docker compose --profile locust up --build --scale locust-worker=4
#   docker compose --profile bank up --build bank
#   docker compose --profile '*' down --volumes
#
# `STRATEGY=naive docker compose up` oversells. To sell again, first add lamps:
#
#   docker compose run --rm redislock redislock stock set lamp 10 --force --prefix redislock:flash-sale:lamp
#
# Locust's web UI is at http://localhost:8089, and the bank at http://localhost:8000/docs.
# Only the other containers can reach Valkey and PostgreSQL.
# The default password is not secret: set POSTGRES_PASSWORD.
name: redislock

# Without `image`, each service gets its own tag: Compose fails if several build the same one. They share all layers.
x-redislock: &redislock
  build:
    context: ..
    dockerfile: deploy/Dockerfile
  environment:
    REDIS_CONN: redis://valkey:6379/0
  read_only: true
  tmpfs: [/tmp]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

# The sale begins when all three processes have joined. The first one creates a stock of ten lamps.
x-sale: &sale
  <<: *redislock
  depends_on:
    valkey: {condition: service_healthy}

services:
  valkey:
    image: valkey/valkey:9.2-alpine
    # These settings keep acknowledged changes after a crash: see docs/reference/guarantees-servers.md.
    # If the server does not start after a power failure, see README.md.
    command:
      [valkey-server, --appendonly, "yes", --appendfsync, always, --aof-load-truncated, "no",
       --save, "", --maxmemory, "256000000", --maxmemory-policy, noeviction]
    volumes: ["valkey:/data"]
    healthcheck:
      test: [CMD, valkey-cli, ping]
      interval: 2s
      timeout: 2s
      retries: 15

  postgres:
    image: postgres:17-alpine
    environment:
      POSTGRES_USER: redislock
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:-for-trying-out}
      POSTGRES_DB: redislock
    volumes: ["postgres:/var/lib/postgresql/data"]
    healthcheck:
      # Over TCP, because a temporary server listens on the Unix socket while the database is created.
      test: [CMD, pg_isready, --host, 127.0.0.1, --username, redislock]
      interval: 2s
      timeout: 2s
      retries: 15

  # For commands of your own: docker compose run --rm redislock redislock ...
  redislock:
    <<: *redislock
    profiles: [tools]
    depends_on:
      valkey: {condition: service_healthy}
      postgres: {condition: service_healthy}

  # --- The sale -------------------------------------------------------------------------------

  sale-a:
    <<: *sale
    command:
      [redislock, flash-sale, --strategy, "${STRATEGY:-lua}", --sku, lamp,
       --process, A, --join, "redis://valkey:6379/0"]

  sale-b:
    <<: *sale
    command:
      [redislock, flash-sale, --strategy, "${STRATEGY:-lua}", --sku, lamp,
       --process, B, --join, "redis://valkey:6379/0"]

  sale-c:
    <<: *sale
    command:
      [redislock, flash-sale, --strategy, "${STRATEGY:-lua}", --sku, lamp,
       --process, C, --join, "redis://valkey:6379/0"]

  relay:
    <<: *redislock
    # To monitor it, run: redislock health --json --prefix redislock:flash-sale:lamp
    command:
      [redislock, relay, --prefix, "redislock:flash-sale:lamp",
       --database, "postgresql://redislock@postgres:5432/redislock"]
    environment:
      REDIS_CONN: redis://valkey:6379/0
      PGPASSWORD: ${POSTGRES_PASSWORD:-for-trying-out}
    restart: unless-stopped
    depends_on:
      valkey: {condition: service_healthy}
      postgres: {condition: service_healthy}

  # --- The bank: the example application, with its accounts in PostgreSQL ----------------------

  bank:
    <<: *redislock
    profiles: [bank]
    command: [uvicorn, --app-dir, /srv/examples, "bank_app:app", --host, 0.0.0.0, --port, "8000"]
    environment:
      DATABASE_URL: postgresql://redislock@postgres:5432/redislock
      PGPASSWORD: ${POSTGRES_PASSWORD:-for-trying-out}
    ports: ["127.0.0.1:8000:8000"]
    restart: unless-stopped
    depends_on:
      postgres: {condition: service_healthy}

  # --- Locust ---------------------------------------------------------------------------------

  locust-master:
    <<: *redislock
    profiles: [locust]
    command: [locust, -f, /srv/locust/locustfile.py, --master]
    ports: ["127.0.0.1:8089:8089"]
    depends_on:
      valkey: {condition: service_healthy}

  locust-worker:
    <<: *redislock
    profiles: [locust]
    command: [locust, -f, /srv/locust/locustfile.py, --worker, --master-host, locust-master]
    deploy:
      replicas: 2
    depends_on: [locust-master]

volumes:
  valkey:
  postgres:
