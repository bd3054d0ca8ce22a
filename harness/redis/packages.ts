import { inspectServer, isAccepted, OLDEST_VERSION, type RedisInstallation, versionOfPackage } from "./find-system.ts";
import type { Recipe } from "./private-copy.ts";

const FAMILIES = ["redis", "valkey"];
/**
 * The Debian packages to download for Redis or Valkey. `-tools` is needed too, because the server's binary may be a
 * link into it.
 */
const listPackages = (family: string): [string, string] => [`${family}-server`, `${family}-tools`];

/** How to download Redis or Valkey from Debian's packages. */
export const REDIS_PACKAGES: Recipe<RedisInstallation> = {
  name: "redis",
  inspect: inspectServer,
  async choose(apt) {
    const candidates = await apt.candidates(FAMILIES.flatMap(listPackages));
    const offered = FAMILIES.flatMap((family) => {
      const [server, tools] = listPackages(family);
      const version = versionOfPackage(candidates.get(server) ?? "");
      return version && candidates.has(tools) ? [{ family, server, version }] : [];
    });
    if (offered.length === 0) return undefined;
    const family = offered.find(({ version }) => isAccepted(version))?.family;
    if (family === undefined)
      return `${offered.map(({ server, version }) => `${server} ${version}`).join(" and ")}; ${OLDEST_VERSION} or later is needed`;
    const programs = ["server", "cli", "benchmark"].map((program) => `usr/bin/${family}-${program}`);
    return { packages: listPackages(family), programs };
  },
};
