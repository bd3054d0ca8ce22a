// Where programs look for Redis by default. This file imports nothing, because every worker process loads it.

export const REDIS_ADDRESS = { host: "localhost", port: 6379 } as const;
const REDIS_URL = `redis://${REDIS_ADDRESS.host}:${REDIS_ADDRESS.port}`;
/** The Redis environment variables of a simulation and its processes. */
export const DEFAULT_REDIS_VARIABLES = {
  REDIS_URL,
  REDIS_HOST: REDIS_ADDRESS.host,
  REDIS_PORT: String(REDIS_ADDRESS.port),
};

export const REDIS_PORTS = new Set([6379, 6380]);
