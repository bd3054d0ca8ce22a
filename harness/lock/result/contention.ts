import {
  isUnsuccessfulAcquire,
  type JobExecution,
  type RoundIndex,
  readLockCapabilities,
} from "../../history/round-index.ts";
import type { LockContentionMetrics } from "../../results/lock-schema.ts";
import { summariseLatencies } from "../../statistics/histogram.ts";
import { sum } from "../../statistics/sums.ts";
import { isGranted, type LockHold, listLockHolds } from "../checks/holds.ts";
import { longestOrphanedKeyNs } from "../checks/release.ts";
import { countCommandsWhileHeld } from "../checks/renewal.ts";
import type { LockRound } from "../checks/round.ts";
import { findGrantAfterExpiry } from "../checks/valid-grant.ts";

/** Figures of a lock in a round in which several workers asked for the same keys. */
export interface RoundContention {
  /** For each job whose first acquire was refused: the time from this call to the grant. */
  waitsNs: readonly number[];
  /**
   * The time from the end of a hold to the next grant of its key, if another worker had been refused in the meantime.
   */
  nextGrantsNs: readonly number[];
  splitVotes: number;
  /** The number of Redis commands per lock hold, on the server that got the most. Undefined without a command trace. */
  commandsOfHolds: readonly number[] | undefined;
  unseenDeadGrants: number;
  /** The longest time that a key stayed in Redis without a holder. Undefined without a command trace. */
  longestOrphanNs: number | undefined;
}

export function measureContention(round: LockRound): RoundContention {
  const { index } = round;
  const tries = triesOf(index);
  const holds = Map.groupBy(listLockHolds(index), ({ key }) => key);
  const byKey = Map.groupBy(tries, ({ key }) => key);
  const isTraced = index.trace.length > 0;
  return {
    waitsNs: waitsOf(tries),
    nextGrantsNs: [...holds].flatMap(([key, holds]) => nextGrants(holds, byKey.get(key) ?? [])),
    splitVotes:
      readLockCapabilities(index).nodes > 1
        ? [...byKey].reduce((sum, [key, own]) => sum + splitVotes(own, holds.get(key) ?? []), 0)
        : 0,
    commandsOfHolds: isTraced
      ? round.holds.map((hold) => countCommandsWhileHeld(round, hold)).filter((count) => count > 0)
      : undefined,
    unseenDeadGrants: round.holds.filter((hold) => findGrantAfterExpiry(round, hold)?.isPaused).length,
    longestOrphanNs: isTraced ? longestOrphanedKeyNs(round) : undefined,
  };
}

/** A call of acquire that returned. */
interface AcquireAttempt {
  execution: JobExecution;
  key: string;
  startNs: number;
  endNs: number;
  outcome: "granted" | "unsuccessful" | "other";
}

/** All calls of acquire that returned, in the order in which they began. */
function triesOf(index: RoundIndex): AcquireAttempt[] {
  const tries: AcquireAttempt[] = [];
  for (const execution of index.executions.values()) {
    for (const acquire of execution.acquires) {
      const { invoke, end } = acquire;
      const key = execution.key ?? end?.key;
      if (!invoke || !end || key === undefined) continue;
      const outcome = isGranted(acquire) ? "granted" : isUnsuccessfulAcquire(acquire) ? "unsuccessful" : "other";
      tries.push({ execution, key, startNs: invoke.atNs, endNs: end.atNs, outcome });
    }
  }
  return tries.sort((a, b) => a.startNs - b.startNs);
}

function waitsOf(tries: readonly AcquireAttempt[]): number[] {
  const waits: number[] = [];
  const firstFailedNs = new Map<string, number>();
  const granted = new Set<string>();
  for (const { execution, startNs, endNs, outcome } of tries) {
    const { job } = execution;
    if (job === undefined || granted.has(job)) continue;
    if (outcome !== "granted") {
      if (!firstFailedNs.has(job)) firstFailedNs.set(job, startNs);
      continue;
    }
    granted.add(job);
    const since = firstFailedNs.get(job);
    if (since !== undefined) waits.push(endNs - since);
  }
  return waits;
}

/**
 * Measures one key's delays from a release to the next grant under contention. Both lists must be sorted by start time.
 */
function nextGrants(holds: readonly LockHold[], tries: readonly AcquireAttempt[]): number[] {
  const failed = tries.filter(({ outcome }) => outcome !== "granted");
  const took: number[] = [];
  let next = 0;
  for (const [position, hold] of holds.slice(0, -1).entries()) {
    const { startNs: grantedNs } = holds[position + 1]!;
    while (next < failed.length && failed[next]!.startNs < hold.startNs) next += 1;
    const asked = failed[next];
    if (asked !== undefined && asked.startNs < grantedNs && grantedNs >= hold.endNs) took.push(grantedNs - hold.endNs);
  }
  return took;
}

/**
 * How often several workers asked for a free key at the same time, and none got it, because each had the key on some of
 * the servers.
 */
function splitVotes(tries: readonly AcquireAttempt[], holds: readonly LockHold[]): number {
  let votes = 0;
  let together: AcquireAttempt[] = [];
  let untilNs = Number.NEGATIVE_INFINITY;
  const count = () => {
    const [first] = together;
    const isSplit = together.length > 1 && together.every(({ outcome }) => outcome === "unsuccessful");
    const isHeld = () => holds.some(({ startNs, endNs }) => startNs < untilNs && endNs > (first?.startNs ?? untilNs));
    if (isSplit && !isHeld()) votes += 1;
  };
  for (const one of tries) {
    if (one.startNs >= untilNs) {
      count();
      together = [];
    }
    together.push(one);
    untilNs = together.length === 1 ? one.endNs : Math.max(untilNs, one.endNs);
  }
  count();
  return votes;
}

export function summarizeContention(round: RoundContention): LockContentionMetrics {
  const { waitsNs, nextGrantsNs, splitVotes, commandsOfHolds: commands, unseenDeadGrants, longestOrphanNs } = round;
  return {
    waits: summariseLatencies(waitsNs),
    nextGrants: summariseLatencies(nextGrantsNs),
    splitVotes,
    commandsPerHold: commands
      ? { holds: commands.length, total: sum(commands, (count) => count), most: greatestOf(commands) }
      : null,
    unseenDeadGrants,
    longestOrphanMs: longestOrphanNs === undefined ? null : longestOrphanNs / 1e6,
  };
}

/** The greatest value, or 0 if there is none. `Math.max(...values)` would fail with hundreds of thousands of values. */
const greatestOf = (values: readonly number[]): number => values.reduce((most, value) => Math.max(most, value), 0);
