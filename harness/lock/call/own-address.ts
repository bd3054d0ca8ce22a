import { withRealFileSystem } from "../../core/disk.ts";
import { LOOPBACK_HOST } from "../../core/host-names.ts";
import { DEFAULT_REDIS_VARIABLES } from "../../redis/default-address.ts";
import { findPackageFolder } from "../../simulation/scene/workspace-sources.ts";
import { REDIS_REST_ENV, REDIS_REST_LIBRARIES } from "./rest/address.ts";

/**
 * Chooses the environment variables that point a lock at Redis. Only REST clients get the REST variables, because a
 * module that supports both protocols would switch to REST.
 */
export async function chooseRedisEnv(file: string): Promise<NodeJS.ProcessEnv> {
  const mayUseRest = REDIS_REST_LIBRARIES.some((name) => withRealFileSystem(() => findPackageFolder(name, file)));
  // Analyze the lock's imports only if a Redis REST client is installed, because the module resolver is slow to load.
  const usesRest =
    mayUseRest && REDIS_REST_LIBRARIES.includes((await import("./imports.ts")).findClientLibrary(file).specifier);
  return { ...DEFAULT_REDIS_VARIABLES, ...(usesRest && REDIS_REST_ENV) };
}

/**
 * Sets any of these environment variables that are unset, since many modules need them to load. Returns a function that
 * undoes this.
 */
export function setMissingEnv(variables: NodeJS.ProcessEnv): () => void {
  const missing = Object.entries(variables).filter(([name]) => process.env[name] === undefined);
  for (const [name, value] of missing) process.env[name] = value;
  return () => {
    for (const [name] of missing) delete process.env[name];
  };
}

const BEYOND_HANDSHAKE = /\*\d+\r\n\$\d+\r\n(?!(hello|auth|select|client|info|ping|script|p?subscribe|quit)\r)/i;

/**
 * True if the written bytes contain a Redis command beyond the connection handshake. A lock's module often imports idle
 * cache or database clients.
 */
export const hasNonHandshakeCommand = (written: string): boolean => BEYOND_HANDSHAKE.test(written);

/**
 * Returns a function that records each Redis address at which a module uses keys. All addresses are redirected to one
 * server, so a lock that needs several would be judged wrongly.
 * @param refuse is called at the second address, with a sentence that has no full stop
 */
export function watchRedisAddresses(
  file: string,
  refuse: (reason: string) => void,
): (host: string, port: number) => void {
  const seen = new Set<string>();
  return (host, port) => {
    const address = `${LOOPBACK_HOST.test(host) ? "localhost" : host}:${port}`;
    if (seen.has(address) || seen.add(address).size !== 2) return;
    refuse(
      `${file} connects to several addresses (${[...seen].join(", ")}), but only one can be redirected to the test server. ` +
        "Write an adapter that creates its clients from `nodes` (docs/reference/lock-adapters.md)",
    );
  };
}
