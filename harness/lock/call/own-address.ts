import { onDisk } from "../../core/disk.ts";
import { LOCAL } from "../../core/host-names.ts";
import { DEFAULT_REDIS_VARIABLES } from "../../redis/default-address.ts";
import { findPackageFolder } from "../../simulation/scene/workspace-sources.ts";
import { REST_LIBRARIES, REST_VARIABLES } from "./rest/address.ts";

/** The variables that name the lock's Redis. A module that supports both protocols would switch to REST if it found those, too. */
export async function chooseVariables(file: string): Promise<NodeJS.ProcessEnv> {
  const mayUseRest = REST_LIBRARIES.some((name) => onDisk(() => findPackageFolder(name, file)));
  // Reading the imports needs the resolver, which is slow to load.
  const usesRest =
    mayUseRest && REST_LIBRARIES.includes((await import("./imports.ts")).findClientLibrary(file).specifier);
  return { ...DEFAULT_REDIS_VARIABLES, ...(usesRest && REST_VARIABLES) };
}

/** Sets the variables that are missing, since many modules do not load without them. Returns the function that removes them. */
export function offerVariables(variables: NodeJS.ProcessEnv): () => void {
  const missing = Object.entries(variables).filter(([name]) => process.env[name] === undefined);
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
