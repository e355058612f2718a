# Adds a PostgreSQL replica, which serves the reads whose consistency level it satisfies.
#
#   docker compose -f docker-compose.yml -f infra/docker/replica.yml up
services:
  order:
    environment:
      PLUMBLINE_DATABASE_REPLICA_URL: postgres://plumbline_order:${PLUMBLINE_ORDER_PASSWORD:-development-order}@replica:5432/plumbline_order

  inventory:
    environment:
      PLUMBLINE_DATABASE_REPLICA_URL: postgres://plumbline_inventory:${PLUMBLINE_INVENTORY_PASSWORD:-development-inventory}@replica:5432/plumbline_inventory

  replica:
    image: postgres:17.10-bookworm
    restart: on-failure
    mem_limit: 1g
    shm_size: 256m
    user: postgres
    entrypoint: ["/usr/local/bin/follow"]
    # The primary's settings: with fewer connections, the replica would refuse to start. There is no
    # hot_standby_feedback: the slot of a stopped replica would prevent all vacuuming on the primary.
    command:
      - --listen_addresses=*
      - --max_connections=200
      - --shared_buffers=256MB
      - --max_wal_size=4GB
      - --jit=off
      - --max_standby_streaming_delay=1s
      - --wal_receiver_status_interval=1s
      - --wal_retrieve_retry_interval=100ms
    environment:
      PGHOST: postgres
      PGUSER: plumbline_replicator
      PGPASSWORD: ${PLUMBLINE_REPLICATOR_PASSWORD:-development-replicator}
    volumes:
      - ./infra/docker/replica/follow:/usr/local/bin/follow:ro
      - replica:/var/lib/postgresql/data
    ports: ["127.0.0.1:15433:5432"]
    depends_on:
      postgres: { condition: service_healthy }
    stop_signal: SIGINT
    stop_grace_period: 30s
    healthcheck:
      test: ["CMD", "pg_isready", "--quiet", "--host=127.0.0.1", "--username=postgres"]
      interval: 2s
      timeout: 3s
      retries: 15
      start_period: 60s

volumes:
  replica:
