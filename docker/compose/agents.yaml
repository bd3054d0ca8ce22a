# A queue, and agents that take parts of campaigns from it. Three of them on this machine:
#   mkdir -p harness-results && export HOLDFAST_USER="$(id -u):$(id -g)"
#   docker compose -f docker/compose/agents.yaml up --detach --wait --scale agent=3
#   docker compose -f docker/compose/agents.yaml run --rm campaign
name: holdfast-agents
services:
  queue:
    image: docker.io/library/redis:8
    command: ["redis-server", "--save", "", "--maxmemory-policy", "noeviction", "--protected-mode", "no"]
    user: redis
    read_only: true
    tmpfs: ["/data:mode=0777"]
    healthcheck:
      test: ["CMD", "redis-cli", "ping"]
      interval: 1s
      timeout: 2s
      retries: 30
  agent:
    image: holdfast
    build: { context: ../.., dockerfile: docker/Dockerfile }
    command: ["agent", "--redis", "redis://queue:6379"]
    restart: unless-stopped
    stop_grace_period: 30s
    depends_on:
      queue: { condition: service_healthy }
  campaign:
    image: holdfast
    command:
      [
        "converge",
        "--agents",
        "redis://queue:6379",
        "--crdt",
        "document",
        "--schedules",
        "2000000",
        "--seed",
        "7",
        "--shards",
        "64",
      ]
    user: ${HOLDFAST_USER:-1000:1000}
    volumes:
      - type: bind
        source: ../../harness-results
        target: /work/harness-results
        bind: { create_host_path: false }
    profiles: ["run"]
    depends_on:
      queue: { condition: service_healthy }
