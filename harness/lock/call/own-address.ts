import { LOCAL } from "../../core/host-names.ts";
import { DEFAULT_REDIS_VARIABLES } from "../../redis/default-address.ts";

/** Sets the usual variables that are missing, since many modules do not load without them. Returns the function that removes them. */
export function offerAddress(): () => void {
  const missing = Object.entries(DEFAULT_REDIS_VARIABLES).filter(([name]) => process.env[name] === undefined);
  for (const [name, value] of missing) process.env[name] = value;
  return () => {
    for (const [name] of missing) delete process.env[name];
  };
}

const BEYOND_HANDSHAKE = /\*\d+\r\n\$\d+\r\n(?!(hello|auth|select|client|info|ping|script|p?subscribe|quit)\r)/i;

/** False: a client only sets its connection up. A lock's module often imports idle clients of a cache or a database. */
export const usesKeys = (written: string): boolean => BEYOND_HANDSHAKE.test(written);

/**
 * Returns the function that notes each address of its own at which a module uses keys. All lead to one server, and a lock that
 * counts on several would be judged wrongly.
 * @param refuse gets a sentence without a full stop, at the second address
 */
export function watchOwnAddresses(
  file: string,
  refuse: (reason: string) => void,
): (host: string, port: number) => void {
  const seen = new Set<string>();
  return (host, port) => {
    const address = `${LOCAL.test(host) ? "localhost" : host}:${port}`;
    if (seen.has(address) || seen.add(address).size !== 2) return;
    refuse(
      `${file} connects to several addresses (${[...seen].join(", ")}), but only one can be redirected to the test server. ` +
        "Write an adapter that creates its clients from `nodes` (docs/reference/lock-adapters.md)",
    );
  };
}
