// A sweep of the servers: `--sweep topology=LIST` and `--sweep redis-bin=LIST`.
import type { Supervisor } from "../../core/supervisor/parent.ts";
import { findRedis } from "../../redis/find.ts";
import type { RedisInstallation } from "../../redis/find-system.ts";
import { capitalizeFirstWord } from "../../results/causes.ts";
import type { LockResult, SweepPoint } from "../../results/lock-schema.ts";

/**
 * Finds every binary before the first step, so that a wrong path does not end the sweep halfway.
 * @throws UsageError or UnavailableError
 */
export async function findSweptBinaries(
  paths: readonly string[],
  supervisor: Supervisor,
): Promise<RedisInstallation[]> {
  const found: RedisInstallation[] = [];
  for (const redisBin of paths) found.push(await findRedis({ redisBin, optionName: "--sweep redis-bin", supervisor }));
  return found;
}

/** Names each binary by its product and version. Two builds of one version are numbered by their place in the list. */
export function nameBinaries(binaries: readonly Pick<RedisInstallation, "flavour" | "version">[]): string[] {
  const names = binaries.map(({ flavour, version }) => `${capitalizeFirstWord(flavour)} ${version}`);
  return names.map((name, index) =>
    names.indexOf(name) === names.lastIndexOf(name) ? name : `${name} (${index + 1})`,
  );
}

/** What the result of one step says about a lock or baseline, besides the figures of its rounds. */
export function summariseServers(name: string, result: LockResult, arm: string): SweepPoint["servers"] {
  const isOwn = (entry: { arm?: string | undefined }): boolean => entry.arm === arm;
  return {
    name,
    topology: result.topology,
    faults: result.faults.filter(isOwn),
    violated: result.properties.filter((row) => isOwn(row) && row.state === "violated").map((row) => row.name),
    latency: result.latency?.find(isOwn),
    fullLoad: result.fullLoad?.find(isOwn),
  };
}
