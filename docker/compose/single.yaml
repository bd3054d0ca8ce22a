# One Redis server, and the harness beside them. Made by docker/write.ts; change that instead.
#   mkdir -p harness-results && export HOLDFAST_USER="$(id -u):$(id -g)"
#   docker compose -f docker/compose/single.yaml up --detach --wait
#   docker compose -f docker/compose/single.yaml run --rm harness
name: holdfast-single
services:
  node-1:
    image: docker.io/library/redis:8
    environment:
      REDIS_CONF: |
        port 6379
        protected-mode no
        bind 0.0.0.0
        daemonize no
        dir "/data"
        logfile ""
        set-proc-title no
        save ""
        appendonly no
        appendfsync everysec
        enable-debug-command local
        repl-diskless-sync-delay 0
    entrypoint:
      - sh
      - -c
      - printf '%s' "$$REDIS_CONF" > /data/redis.conf && exec redis-server /data/redis.conf
    init: true
    user: redis
    tmpfs:
      - /data:mode=0777
    read_only: true
    ports:
      - 127.0.0.1:7001:6379
    healthcheck:
      test:
        - CMD
        - redis-cli
        - -p
        - "6379"
        - ping
      interval: 1s
      timeout: 2s
      retries: 30
  harness:
    image: holdfast
    build:
      context: ../..
      dockerfile: docker/Dockerfile
    command:
      - lock
      - --redis
      - redis://node-1:6379
      - --faults
      - jitter(base=0.2ms, p99=1.5ms), worker-stop(at=2s, for=3s)
    user: ${HOLDFAST_USER:-1000:1000}
    volumes:
      - type: bind
        source: ../../harness-results
        target: /work/harness-results
        bind:
          create_host_path: false
    profiles:
      - run
    depends_on:
      node-1:
        condition: service_healthy
networks:
  default: {}
