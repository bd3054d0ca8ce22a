import { UsageError } from "../../core/errors.ts";
import type { ServerVariant } from "../../postgres/data-folder.ts";
import { loadSqlParser } from "../../postgres/parser.ts";
import { ClockFile, formatTime } from "./clock.ts";
import { rewriteForVirtualTime } from "./rewrite.ts";
import { CLOCK_FILE, VIRTUAL_TIME_SQL } from "./shadows.ts";
import { DEFAULT_DEADLOCK_MS, formatTimeout, TIMEOUT_NAMES } from "./timeouts.ts";

/** Server settings for determinism: no autovacuum, no parallel workers, and no timeouts on the real clock. */
const SETTINGS = [
  ..."autovacuum=off max_parallel_workers_per_gather=0 max_parallel_maintenance_workers=0".split(" "),
  ..."synchronize_seqscans=off deadlock_timeout=1d".split(" "),
  ...TIMEOUT_NAMES.map(
    (name) => `holdfast.${name}=${formatTimeout(name === "deadlock_timeout" ? DEFAULT_DEADLOCK_MS : 0)}`,
  ),
];

export const IN_LOCKSTEP: ServerVariant = { settings: SETTINGS, templateSql: VIRTUAL_TIME_SQL, emptyFile: CLOCK_FILE };

/**
 * Freezes PostgreSQL's clock at `startMs` while the database setup of the simulation in `file` runs. Returns a function
 * that rewrites the setup's statements to use that time.
 */
export async function stopClockForSetup(
  folder: string,
  startMs: number,
  file: string,
): Promise<(sql: string) => string> {
  await loadSqlParser();
  const now = formatTime(startMs);
  const clock = new ClockFile(folder);
  clock.set(now, now, now, 0);
  clock.close();
  const refuse = (what: string) => {
    throw new UsageError(`The PostgreSQL setup of ${file} uses a feature that cannot be simulated: ${what}.`);
  };
  return (sql) => rewriteForVirtualTime(sql, { now: () => now, refuse });
}
