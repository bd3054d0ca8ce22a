# A primary, two replicas and three sentinels, which the harness starts in its container. Made by docker/write.ts; change that instead.
#   mkdir -p harness-results && export HOLDFAST_USER="$(id -u):$(id -g)"
#   docker compose -f docker/compose/sentinel.yaml run --rm harness
name: holdfast-sentinel
services:
  harness:
    image: holdfast
    build:
      context: ../..
      dockerfile: docker/Dockerfile
    command:
      - lock
      - --topology
      - sentinel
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
networks:
  default: {}
