// Evidence for the progress check: workers that were refused a lock acquired it later.
import { hasRivalLoops } from "../../contracts/lock-plan.ts";
import { formatCountWithNoun, formatNanoseconds } from "../../core/words.ts";
import { faultWindows } from "../../history/fault-windows.ts";
import { isUnsuccessfulAcquire, type JobExecution } from "../../history/round-index.ts";
import { isGranted } from "./holds.ts";
import { classifyJobOutcomes } from "./job-fates.ts";
import type { LockRound } from "./round.ts";

/**
 * True if a worker needed a lock that another held, and so must get it eventually. A duplicate delivery is refused too,
 * but needs no grant.
 */
export const requiresLockHandover = (round: LockRound): boolean =>
  hasRivalLoops(round.plan) || classifyJobOutcomes(round).waiting.size > 0;

/**
 * Counts the contended grants: the worker either waited for the previous holder, or requested a key that had been
 * refused before.
 */
export function countLockHandovers(round: LockRound): number {
  const firstRefusalNs = new Map<string, number>();
  for (const { key = "", acquires } of round.index.executions.values()) {
    const atNs = acquires.find(isUnsuccessfulAcquire)?.end?.atNs;
    if (atNs !== undefined) firstRefusalNs.set(key, Math.min(atNs, firstRefusalNs.get(key) ?? atNs));
  }
  const lastEndNs = new Map<string, number>();
  let handOvers = 0;
  for (const { key, acquire, startNs, endNs } of round.holds) {
    const askedNs = acquire.invoke?.atNs ?? startNs;
    const hasWaited = askedNs < (lastEndNs.get(key) ?? askedNs);
    if (hasWaited || askedNs > (firstRefusalNs.get(key) ?? askedNs)) handOvers += 1;
    lastEndNs.set(key, endNs);
  }
  return handOvers;
}

/**
 * A free key is reported as stuck only after this many refused acquires, spread over this fraction of the round. A
 * release still in flight at the end causes fewer.
 */
const STARVATION_THRESHOLD = { refusals: 10, shareOfRound: 0.1 };

/**
 * With `--rate max`, describes keys that were refused until the round ended, each of which makes progress UNKNOWN. That
 * mode has no jobs to remain unfinished, and its rounds may be too short to prove a violation.
 */
export function describeStarvedKeys(round: LockRound): string[] {
  const { plan, index, holds } = round;
  if (plan.load.kind !== "max" || holds.length === 0 || faultWindows(index).length > 0) return [];
  const unserved = [...index.executions.values()].filter(
    ({ acquires }) => acquires.some(isUnsuccessfulAcquire) && !acquires.some(isGranted),
  );
  if (unserved.length === 0) return [];
  if (!plan.load.hotKeys)
    return [
      `Acquire did not succeed for ${formatCountWithNoun(unserved.length, "key")} that no other worker had requested.`,
    ];
  return [...Map.groupBy(unserved, ({ key = "" }) => key)].flatMap(
    ([key, own]) => describeUnserved(round, key, own) ?? [],
  );
}

function describeUnserved(round: LockRound, key: string, unserved: readonly JobExecution[]): string | undefined {
  const freeSinceNs = round.holdsNamed(key).reduce((latest, { execution }) => Math.max(latest, execution.last.atNs), 0);
  const askedNs = unserved
    .flatMap(({ acquires }) => acquires.flatMap(({ invoke }) => invoke?.atNs ?? []))
    .filter((atNs) => atNs > freeSinceNs)
    .sort((a, b) => a - b);
  const forNs = askedNs.length < STARVATION_THRESHOLD.refusals ? 0 : askedNs.at(-1)! - askedNs[0]!;
  if (forNs < STARVATION_THRESHOLD.shareOfRound * round.plan.roundMs * 1e6) return undefined;
  return `In the last ${formatNanoseconds(forNs)} of a round, ${askedNs.length} attempts to acquire ${key} failed although no worker held it. Check that the release frees the key, or use a longer --duration.`;
}
