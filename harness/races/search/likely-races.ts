// Guesses where a race condition is most likely, so that those places are tested first. The guess never affects the
// verdict.

import type { SeenCommand } from "../../search/strategy.ts";
import { analyzeDataAccess, LOCKING_READ, shareAnyResource, toTableId } from "../../service/data/access.ts";
import { type Catalog, NO_CATALOG } from "../../service/data/outcome.ts";
import { findLock } from "../../service/queues/job-commands.ts";
import { PAUSE, type ScenarioOutline } from "../../service/scenario/trial.ts";
import type { SearchTask } from "./schedules.ts";

/**
 * The writes to a table or key that the same request has read before, unless a lock, a serializable transaction or a
 * unique index protects them.
 */
export function listUnlockedReadModifyWrites<Command extends SeenCommand>(
  commands: readonly Command[],
  catalog = NO_CATALOG,
): Command[] {
  const lock = findLock(commands);
  const unguardedReads: string[] = [];
  const found: Command[] = [];
  let holdsRowLock = false;
  for (const [index, command] of commands.entries()) {
    const { reads, writes, isWrite } = analyzeDataAccess(command, NO_CATALOG);
    if (command.sql !== undefined)
      holdsRowLock = command.isInTransaction === true && (holdsRowLock || LOCKING_READ.test(command.sql));
    const isLocked = holdsRowLock || (lock !== undefined && index >= lock.takenAt && index <= lock.releasedAt);
    // A Redis DEL after a read is usually cache invalidation, so it does not count as a read-modify-write.
    const isInvalidation = /^(del|unlink)$/i.test(command.words?.[0] ?? "");
    if (
      shareAnyResource(writes, unguardedReads) &&
      !isInvalidation &&
      !insertsCheckedUniqueKey(command, commands.slice(0, index), catalog)
    )
      found.push(command);
    if (!isWrite && !isLocked && !command.isSerializable) unguardedReads.push(...reads);
  }
  return found;
}

/**
 * Whether a plain INSERT follows only lookups of its table by a unique key. In a race, PostgreSQL then rejects the
 * second row, and the data stays correct.
 */
function insertsCheckedUniqueKey(insert: SeenCommand, earlier: readonly SeenCommand[], { tables }: Catalog): boolean {
  if (!/^\s*INSERT\b(?!.*\bON\s+CONFLICT\b)/is.test(insert.sql ?? "")) return false;
  const { writes } = analyzeDataAccess(insert, NO_CATALOG);
  const keys = Object.entries(tables).flatMap(([name, { uniqueKeys = [] }]) =>
    writes.includes(toTableId(name)) ? uniqueKeys : [],
  );
  const lookups = earlier.filter((command) => shareAnyResource(analyzeDataAccess(command, NO_CATALOG).reads, writes));
  return lookups.every(({ sql = "" }) => {
    const comparedColumns = [...sql.matchAll(/\b(\w+)"?\s*=/g)].map(([, column]) => column);
    return keys.some((key) => key.every((column) => comparedColumns.includes(column)));
  });
}

/**
 * Sorts scenarios so that likely races come first, and single requests before pairs. Within a rank, routes alternate,
 * so that a slow one does not delay the others.
 */
export function sortByRaceLikelihood(outlines: readonly ScenarioOutline[]): ScenarioOutline[] {
  const workByRoute = new Map<string, number>();
  const ranked = outlines.map((outline) => {
    const { isLikelyToRace = false, commands = 0 } = outline.recorded?.priority ?? {};
    const rank = (isLikelyToRace ? 0 : 2) + (outline.isPairOnly ? 1 : 0);
    const route = `${rank} ${outline.name.replace(/ \(.*/, "")}`;
    const work = (workByRoute.get(route) ?? 0) + commands;
    workByRoute.set(route, work);
    return { outline, rank, work };
  });
  return ranked.sort((a, b) => a.rank - b.rank || a.work - b.work).map(({ outline }) => outline);
}

/**
 * Whether a test case pauses a request between reading data without a lock and writing that data, which is where lost
 * updates occur.
 */
export function isLikelyRace({ profiler, trial, faults: [pause, ...others], phase }: SearchTask): boolean {
  if (
    trial.mode !== "interleaved" ||
    phase === "further" ||
    pause?.name !== PAUSE ||
    pause.isInside ||
    others.length > 0
  )
    return false;
  const { commands = [] } = profiler.profiles.get(trial.actions[0] ?? "") ?? {};
  return listUnlockedReadModifyWrites(commands, profiler.idle.catalog).some(({ at }) => at === pause.at);
}
