# The whole shop in containers: docker compose up
#
# It has the same parts on the same ports as `./plumbline up`, reachable from this machine only. Passwords and the
# operator token come from the file .env and default to known values FOR DEVELOPMENT; infra/docker/README.md lists them,
# and explains how to use and audit the shop. `docker compose --profile observe up` adds Prometheus and Grafana.
name: plumbline

x-program: &program
  image: plumbline
  build:
    context: .
    dockerfile: infra/docker/Dockerfile
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-service: &service
  <<: *program
  restart: on-failure
  mem_limit: 256m
  # Longer than the ten seconds that a service takes at most to shut down.
  stop_grace_period: 15s
  healthcheck:
    test: ["CMD", "ready"]
    interval: 3s
    timeout: 3s
    retries: 10
    start_period: 60s

x-coordinator: &coordinator
  <<: *program
  restart: on-failure
  mem_limit: 128m
  stop_grace_period: 10s
  healthcheck:
    # A member is healthy if there is a leader.
    test: ["CMD", "ready", "2379", "/health"]
    interval: 3s
    timeout: 3s
    retries: 10
    start_period: 60s

x-environment: &environment
  PLUMBLINE_COORDINATORS: http://coordinator-1:2379,http://coordinator-2:2379,http://coordinator-3:2379
  PLUMBLINE_KAFKA_BOOTSTRAP: kafka:9092
  PLUMBLINE_OPERATOR_TOKEN: ${PLUMBLINE_OPERATOR_TOKEN:-development-operator-token}
  PLUMBLINE_SESSION_KEY: ${PLUMBLINE_SESSION_KEY:-development-session-key}
  PLUMBLINE_LOG: ${PLUMBLINE_LOG:-info}
  PLUMBLINE_ALLOWED_ORIGINS: ${PLUMBLINE_ALLOWED_ORIGINS:-}
  # Jaeger accepts only spans.
  OTEL_EXPORTER_OTLP_TRACES_ENDPOINT: http://jaeger:4317
  OTEL_TRACES_SAMPLER: ${OTEL_TRACES_SAMPLER:-parentbased_always_on}
  OTEL_TRACES_SAMPLER_ARG: ${OTEL_TRACES_SAMPLER_ARG:-1.0}

services:
  order:
    <<: *service
    command: ["plumbline-order"]
    environment:
      <<: *environment
      PLUMBLINE_LISTEN: 0.0.0.0:8081
      PLUMBLINE_INSTANCE: order-1
      PLUMBLINE_DATABASE_URL: postgres://plumbline_order:${PLUMBLINE_ORDER_PASSWORD:-development-order}@postgres:5432/plumbline_order
      PLUMBLINE_MEMCACHED: memcached:11211
    ports: ["127.0.0.1:8081:8081"]
    depends_on:
      postgres: { condition: service_healthy }
      kafka: { condition: service_healthy }
      # Optional: without it nothing is cached.
      memcached: { condition: service_started }
      jaeger: { condition: service_started }
      # Services start without coordinators and connect to them later.
      coordinator-1: { condition: service_started }
      coordinator-2: { condition: service_started }
      coordinator-3: { condition: service_started }

  inventory:
    <<: *service
    command: ["plumbline-inventory"]
    environment:
      <<: *environment
      PLUMBLINE_LISTEN: 0.0.0.0:8082
      PLUMBLINE_INSTANCE: inventory-1
      PLUMBLINE_DATABASE_URL: postgres://plumbline_inventory:${PLUMBLINE_INVENTORY_PASSWORD:-development-inventory}@postgres:5432/plumbline_inventory
      PLUMBLINE_REDIS_URL: redis://:${PLUMBLINE_REDIS_PASSWORD:-development-redis}@redis:6379/0
      PLUMBLINE_MEMCACHED: memcached:11211
    ports: ["127.0.0.1:8082:8082"]
    depends_on:
      postgres: { condition: service_healthy }
      kafka: { condition: service_healthy }
      redis: { condition: service_started }
      # Optional: without it nothing is cached.
      memcached: { condition: service_started }
      jaeger: { condition: service_started }
      coordinator-1: { condition: service_started }
      coordinator-2: { condition: service_started }
      coordinator-3: { condition: service_started }

  recommendation:
    <<: *service
    command: ["plumbline-recommendation"]
    environment:
      <<: *environment
      PLUMBLINE_LISTEN: 0.0.0.0:8083
      PLUMBLINE_INSTANCE: recommendation-1
    ports: ["127.0.0.1:8083:8083"]
    depends_on:
      kafka: { condition: service_healthy }
      jaeger: { condition: service_started }
      coordinator-1: { condition: service_started }
      coordinator-2: { condition: service_started }
      coordinator-3: { condition: service_started }

  coordinator-1:
    <<: *coordinator
    command:
      - plumbline-coordinator
      - --name=coordinator-1
      - --data-dir=/var/lib/plumbline/coordinator
      - --listen-client-urls=http://0.0.0.0:2379
      - --advertise-client-urls=http://coordinator-1:2379
      - --listen-peer-urls=http://0.0.0.0:2380
      - --initial-advertise-peer-urls=http://coordinator-1:2380
      - --initial-cluster=coordinator-1=http://coordinator-1:2380,coordinator-2=http://coordinator-2:2380,coordinator-3=http://coordinator-3:2380
      - --initial-cluster-state=new
      - --initial-cluster-token=plumbline
    volumes: ["coordinator-1:/var/lib/plumbline"]
    ports: ["127.0.0.1:8091:2379"]

  coordinator-2:
    <<: *coordinator
    command:
      - plumbline-coordinator
      - --name=coordinator-2
      - --data-dir=/var/lib/plumbline/coordinator
      - --listen-client-urls=http://0.0.0.0:2379
      - --advertise-client-urls=http://coordinator-2:2379
      - --listen-peer-urls=http://0.0.0.0:2380
      - --initial-advertise-peer-urls=http://coordinator-2:2380
      - --initial-cluster=coordinator-1=http://coordinator-1:2380,coordinator-2=http://coordinator-2:2380,coordinator-3=http://coordinator-3:2380
      - --initial-cluster-state=new
      - --initial-cluster-token=plumbline
    volumes: ["coordinator-2:/var/lib/plumbline"]
    ports: ["127.0.0.1:8092:2379"]

  coordinator-3:
    <<: *coordinator
    command:
      - plumbline-coordinator
      - --name=coordinator-3
      - --data-dir=/var/lib/plumbline/coordinator
      - --listen-client-urls=http://0.0.0.0:2379
      - --advertise-client-urls=http://coordinator-3:2379
      - --listen-peer-urls=http://0.0.0.0:2380
      - --initial-advertise-peer-urls=http://coordinator-3:2380
      - --initial-cluster=coordinator-1=http://coordinator-1:2380,coordinator-2=http://coordinator-2:2380,coordinator-3=http://coordinator-3:2380
      - --initial-cluster-state=new
      - --initial-cluster-token=plumbline
    volumes: ["coordinator-3:/var/lib/plumbline"]
    ports: ["127.0.0.1:8093:2379"]

  # The command line, to seed, load, configure and audit the shop: docker compose run --rm plumbline --help
  plumbline:
    <<: *program
    # `up` doesn't start it, but `down --volumes` removes its volume together with the databases, unlike with a profile.
    scale: 0
    # Load generators accept only loopback addresses.
    network_mode: host
    entrypoint: ["plumbline"]
    environment:
      PLUMBLINE_ORDER_URL: http://127.0.0.1:8081
      PLUMBLINE_INVENTORY_URL: http://127.0.0.1:8082
      PLUMBLINE_COORDINATORS: http://127.0.0.1:8091,http://127.0.0.1:8092,http://127.0.0.1:8093
      PLUMBLINE_OPERATOR_TOKEN: ${PLUMBLINE_OPERATOR_TOKEN:-development-operator-token}
      PLUMBLINE_AUDIT_ORDER_DATABASE: postgres://plumbline_audit:${PLUMBLINE_AUDIT_PASSWORD:-development-audit}@127.0.0.1:15432/plumbline_order
      PLUMBLINE_AUDIT_INVENTORY_DATABASE: postgres://plumbline_audit:${PLUMBLINE_AUDIT_PASSWORD:-development-audit}@127.0.0.1:15432/plumbline_inventory
      PLUMBLINE_AUDIT_KAFKA: 127.0.0.1:19092
      PLUMBLINE_DATA_DIR: /var/lib/plumbline
    volumes:
      - ./data:/data:ro
      - runs:/var/lib/plumbline

  postgres:
    image: postgres:17.10-bookworm
    restart: on-failure
    mem_limit: 1g
    shm_size: 256m
    # The settings of `./plumbline up`: enough connections for a load, and frequent vacuums of the outbox tables.
    command:
      - postgres
      - --max_connections=200
      - --shared_buffers=256MB
      - --max_wal_size=4GB
      - --checkpoint_timeout=15min
      - --autovacuum_naptime=5s
      - --jit=off
      # Limits the WAL kept for an unavailable replica, see infra/docker/replica.yml.
      - --max_slot_wal_keep_size=2GB
    environment:
      POSTGRES_PASSWORD: ${PLUMBLINE_POSTGRES_PASSWORD:-development-postgres}
      POSTGRES_INITDB_ARGS: --locale=C.UTF-8
      # Only infra/docker/postgres/databases.sh reads these.
      PLUMBLINE_ORDER_PASSWORD: ${PLUMBLINE_ORDER_PASSWORD:-development-order}
      PLUMBLINE_INVENTORY_PASSWORD: ${PLUMBLINE_INVENTORY_PASSWORD:-development-inventory}
      PLUMBLINE_AUDIT_PASSWORD: ${PLUMBLINE_AUDIT_PASSWORD:-development-audit}
      PLUMBLINE_REPLICATOR_PASSWORD: ${PLUMBLINE_REPLICATOR_PASSWORD:-development-replicator}
    volumes:
      - ./infra/docker/postgres:/docker-entrypoint-initdb.d:ro
      - postgres:/var/lib/postgresql/data
    ports: ["127.0.0.1:15432:5432"]
    # The image's fast shutdown can take a while after a load.
    stop_grace_period: 30s
    healthcheck:
      # Over TCP, because during the init script the server only listens on its Unix socket. The image never repeats
      # an init script that was interrupted, so the check does.
      test:
        - CMD-SHELL
        - pg_isready --quiet --host=127.0.0.1 --username=postgres && bash /docker-entrypoint-initdb.d/databases.sh
      interval: 2s
      timeout: 30s
      retries: 15
      start_period: 60s

  kafka:
    image: apache/kafka:4.3.1
    restart: on-failure
    mem_limit: 768m
    environment:
      # For the JVM: leaves room for the page cache, which counts towards the memory limit.
      KAFKA_HEAP_OPTS: -Xms256m -Xmx256m
      KAFKA_NODE_ID: 1
      KAFKA_PROCESS_ROLES: broker,controller
      KAFKA_CONTROLLER_QUORUM_VOTERS: 1@kafka:9093
      KAFKA_CONTROLLER_LISTENER_NAMES: CONTROLLER
      KAFKA_INTER_BROKER_LISTENER_NAME: INTERNAL
      # Clients connect to the advertised address, so containers and this machine need separate listeners.
      KAFKA_LISTENERS: INTERNAL://:9092,CONTROLLER://:9093,EXTERNAL://:19092
      KAFKA_ADVERTISED_LISTENERS: INTERNAL://kafka:9092,EXTERNAL://127.0.0.1:19092
      KAFKA_LISTENER_SECURITY_PROTOCOL_MAP: INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT,EXTERNAL:PLAINTEXT
      KAFKA_LOG_DIRS: /var/lib/kafka/data
      KAFKA_NUM_PARTITIONS: 6
      # Services create their topics. Messages don't expire by default, and the largest possible order fits.
      KAFKA_AUTO_CREATE_TOPICS_ENABLE: "false"
      KAFKA_LOG_RETENTION_MS: -1
      KAFKA_MESSAGE_MAX_BYTES: 4194304
      KAFKA_REPLICA_FETCH_MAX_BYTES: 4194304
      KAFKA_GROUP_INITIAL_REBALANCE_DELAY_MS: 0
      KAFKA_LOG_CLEANER_DEDUPE_BUFFER_SIZE: 2097152
      # There is only one broker, so messages are synced before they are acknowledged.
      KAFKA_LOG_FLUSH_INTERVAL_MESSAGES: 1
      KAFKA_OFFSETS_TOPIC_NUM_PARTITIONS: 4
      KAFKA_OFFSETS_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_REPLICATION_FACTOR: 1
      KAFKA_TRANSACTION_STATE_LOG_MIN_ISR: 1
      KAFKA_SHARE_COORDINATOR_STATE_TOPIC_REPLICATION_FACTOR: 1
      KAFKA_SHARE_COORDINATOR_STATE_TOPIC_MIN_ISR: 1
    volumes: ["kafka:/var/lib/kafka/data"]
    ports: ["127.0.0.1:19092:19092"]
    stop_grace_period: 30s
    healthcheck:
      # The broker opens its listeners when it is ready. Kafka's own tools would start a JVM for each check.
      test: ["CMD", "bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/9092"]
      interval: 2s
      timeout: 3s
      retries: 15
      start_period: 60s

  redis:
    image: redis:7.2.16-bookworm
    restart: on-failure
    mem_limit: 128m
    command: ["redis-server", "--requirepass", "${PLUMBLINE_REDIS_PASSWORD:-development-redis}"]
    environment:
      # For redis-cli in the health check.
      REDISCLI_AUTH: ${PLUMBLINE_REDIS_PASSWORD:-development-redis}
    volumes: ["redis:/data"]
    ports: ["127.0.0.1:16379:6379"]
    healthcheck:
      test: ["CMD-SHELL", "redis-cli ping | grep -q PONG"]
      interval: 3s
      timeout: 3s
      retries: 10
      start_period: 30s

  memcached:
    image: memcached:1.6.45
    restart: on-failure
    mem_limit: 128m
    command: ["memcached", "--memory-limit=64"]
    ports: ["127.0.0.1:21211:11211"]
    healthcheck:
      test: ["CMD", "bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/11211; printf 'version\\r\\n' >&3; read -r answer _ <&3; [ $$answer = VERSION ]"]
      interval: 3s
      timeout: 3s
      retries: 10
      start_period: 30s

  jaeger:
    image: jaegertracing/jaeger:2.13.0
    restart: on-failure
    mem_limit: 768m
    command: ["--config", "/etc/jaeger/config.yaml"]
    environment:
      GOMEMLIMIT: 600MiB
    volumes: ["./infra/docker/jaeger.yaml:/etc/jaeger/config.yaml:ro"]
    ports: ["127.0.0.1:16686:16686", "127.0.0.1:4317:4317"]
    healthcheck:
      test: ["CMD", "wget", "-q", "-O", "/dev/null", "http://127.0.0.1:13133/status"]
      interval: 3s
      timeout: 3s
      retries: 10
      start_period: 30s

  # Scrapes the services and coordinators; the configuration is in infra/prometheus.
  prometheus:
    image: prom/prometheus:v3.5.0
    profiles: [observe]
    restart: on-failure
    mem_limit: 512m
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.path=/prometheus
      - --storage.tsdb.retention.time=2d
      - --enable-feature=exemplar-storage
    # Its data are deleted with the container.
    volumes: ["./infra/prometheus:/etc/prometheus:ro"]
    ports: ["127.0.0.1:9090:9090"]
    healthcheck:
      test: ["CMD", "wget", "-q", "-O", "/dev/null", "http://127.0.0.1:9090/-/ready"]
      interval: 3s
      timeout: 3s
      retries: 10
      start_period: 30s

  # Shows the dashboards in infra/grafana/dashboards. Needs no login, because only this machine can reach it.
  grafana:
    image: grafana/grafana:12.1.0
    profiles: [observe]
    restart: on-failure
    mem_limit: 512m
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      # Viewers can't open the trace of an exemplar. Editors can't change provisioned dashboards either.
      GF_AUTH_ANONYMOUS_ORG_ROLE: Editor
      GF_AUTH_DISABLE_LOGIN_FORM: "true"
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
      GF_ANALYTICS_CHECK_FOR_PLUGIN_UPDATES: "false"
      GF_PLUGINS_PREINSTALL_DISABLED: "true"
    volumes:
      - ./infra/grafana/provisioning:/etc/grafana/provisioning:ro
      - ./infra/grafana/dashboards:/etc/plumbline/dashboards:ro
    ports: ["127.0.0.1:3000:3000"]
    depends_on:
      prometheus: { condition: service_started }
      jaeger: { condition: service_started }
    healthcheck:
      test: ["CMD", "wget", "-q", "-O", "/dev/null", "http://127.0.0.1:3000/api/health"]
      interval: 3s
      timeout: 3s
      retries: 10
      start_period: 60s

volumes:
  postgres:
  kafka:
  redis:
  coordinator-1:
  coordinator-2:
  coordinator-3:
  # Acknowledgement logs of load runs, which the audit compares with the databases.
  runs:
