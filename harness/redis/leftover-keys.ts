import { rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { Redis } from "ioredis";
import { resolveDistFile } from "../core/folders.ts";
import type { RedisNodeAddress } from "../core/redis-url.ts";
import type { Supervisor } from "../core/supervisor/parent.ts";

/** A Holdfast run that has keys on a server. It may still be running. */
interface LeftoverRun {
  /** The run's id, such as `lock-20260131T120005Z-3f9a1c`. */
  run: string;
  keys: number;
}

export interface LeftoverSearch {
  runs: readonly LeftoverRun[];
  /** Whether the scan saw every key. False if it reached its time limit first. */
  isWhole: boolean;
}

const RUN = /^[a-z]+-\d{8}T\d{6}Z-[0-9a-z]+$/;
const BATCH = 1_000;

/** The prefix of every key of a run. */
export const keyPrefixOf = (run: string) => `holdfast:${run}:`;

export const isRunName = (text: string): boolean => RUN.test(text);

/** Scans the client's database for the keys of Holdfast runs, and lists the oldest run first. */
export async function findLeftoverRuns(
  client: Pick<Redis, "scan">,
  limitMs = Number.POSITIVE_INFINITY,
): Promise<LeftoverSearch> {
  const endsAtMs = performance.now() + limitMs;
  const counts = new Map<string, number>();
  let cursor = "0";
  do {
    const [next, keys] = await client.scan(cursor, "MATCH", "*holdfast:*", "COUNT", BATCH);
    cursor = next;
    for (const key of keys) {
      const run = /holdfast:([^:]+):/.exec(key)?.[1] ?? "";
      if (isRunName(run) && hasPrefix(key, keyPrefixOf(run))) counts.set(run, (counts.get(run) ?? 0) + 1);
    }
  } while (cursor !== "0" && performance.now() < endsAtMs);
  const runs = [...counts].map(([run, keys]): LeftoverRun => ({ run, keys }));
  return { runs: runs.sort((a, b) => startOf(a).localeCompare(startOf(b))), isWhole: cursor === "0" };
}

/** Removes the keys of one run, and no others. @returns how many there were */
export function removeLeftoverRun(client: Redis, run: string): Promise<number> {
  if (!isRunName(run)) throw new Error(`"${run}" is not the name of a run`);
  return deleteOwnKeys(client, keyPrefixOf(run));
}

const startOf = ({ run }: LeftoverRun): string => run.split("-")[1] ?? "";

/**
 * Removes the keys with the prefix of a run, from the client's database. Others may use the server, so it is never
 * flushed.
 * @returns how many were removed
 */
export async function deleteOwnKeys(client: Redis, prefix: string): Promise<number> {
  if (prefix.length < 4) throw new Error(`"${prefix}" is too short to be a run's key prefix, so no keys were deleted`);
  let removed = 0;
  let cursor = "0";
  do {
    const [next, keys] = await client.scan(cursor, "MATCH", `*${escapePattern(prefix)}*`, "COUNT", BATCH);
    cursor = next;
    // Check the prefix again, because a mistake in the SCAN pattern would delete other people's keys.
    const own = keys.filter((key) => hasPrefix(key, prefix));
    if (own.length > 0) removed += await client.unlink(...own);
  } while (cursor !== "0");
  return removed;
}

/** Whether a key has the run's prefix. A library may prepend its own, as in `mutex:holdfast:…`. */
function hasPrefix(key: string, prefix: string): boolean {
  const at = key.indexOf(prefix);
  return at >= 0 && !/[a-z0-9]/i.test(key.charAt(at - 1));
}

/** Escapes glob characters, so that SCAN matches the text literally. */
export function escapePattern(text: string): string {
  return text.replace(/[\\*?[\]^-]/g, "\\$&");
}

export interface LeftoverKeys {
  addresses: readonly RedisNodeAddress[];
  keyPrefix: string;
  /**
   * The folder for the file that passes the addresses to the cleanup process. They may contain passwords, which must
   * stay off its command line.
   */
  folder: string;
  supervisor: Supervisor;
}

/**
 * Makes the supervisor remove the run's keys from the user's servers if this process is killed. Returns a function that
 * cancels this.
 */
export function removeKeysAfterDeath({ addresses, keyPrefix, folder, supervisor }: LeftoverKeys): () => void {
  const file = join(folder, "external-servers.json");
  writeFileSync(file, JSON.stringify({ addresses, keyPrefix }), { mode: 0o600 });
  const command = [process.execPath, resolveDistFile("harness/redis/leftover-keys/entry.js"), file];
  supervisor.ownCommand(command);
  return () => {
    supervisor.disownCommand(command);
    rmSync(file, { force: true });
  };
}
