import { formatNanoseconds } from "../../core/words.ts";
import { listWorkerEvents } from "../../service/record/events.ts";
import type { UserAssumptions } from "../infer/guess.ts";
import type { LockStats } from "../infer/locks.ts";
import { readExpiredLeases } from "../record/ended-leases.ts";
import type { RecordedTrial } from "../record/read-record.ts";
import type { IndexedRound, ParsedRound } from "../record/read-round.ts";
import { findAbortedJob, SLOW_SHUTDOWN_WARNING } from "./deploys.ts";

/** Lists warnings about behaviour that caused no failure in this run, but could in production. */
export function findWarnings(
  rounds: readonly ParsedRound[],
  trials: readonly RecordedTrial[],
  locks: readonly LockStats[],
): string[] {
  const events = rounds.flatMap((round) => round.events.filter(({ op }) => op === "worker"));
  const unguarded = locks.filter((lock) => lock.ofJobs && lock.unguarded).map(({ name }) => name);
  return [
    ...warnOfStoppedPeriodicCommands(trials),
    ...findLeaks(trials),
    ...new Set(listWorkerEvents(events, "warning").map(({ detail }) => detail.text)),
    listWorkerEvents(events, "killed").some(({ detail }) => detail.ignoredSigterm) && SLOW_SHUTDOWN_WARNING,
    findAbortedJob(trials) ?? false,
    unguarded.length > 0 &&
      `The program deletes the lock ${unguarded.join(", ")} without an atomic check of its token. If the lock expires first, even just after a GET, this deletes another worker's lock. Compare the token and delete the key in one script.`,
  ].filter((warning) => typeof warning === "string");
}

/** Warns of the first key that expired before its writer deleted it, but was not classified as a lock. */
export function warnOfUnrecognizedLock(rounds: readonly IndexedRound[], stated: UserAssumptions): string[] {
  const ended = rounds.flatMap((round) => readExpiredLeases(round, stated)).find(({ cause }) => cause === "design");
  if (!ended) return [];
  return [
    `A key expired before its writer deleted it. It was not treated as a lock, because it has no token or lock-like name, and the writer held another lock. If it is a lock, add --assume '${ended.guess.name}'.`,
  ];
}

/** Warns of the first lock that expired while in use after the faults had ended. The fault-free run may simply have had no job that long. */
export function warnOfExpiredLease(rounds: readonly IndexedRound[], stated: UserAssumptions): string[] {
  const ended = rounds.flatMap((round) => readExpiredLeases(round, stated)).find(({ cause }) => cause === "aftermath");
  if (!ended) return [];
  return [
    `After the faults had healed, ${ended.text}. To see whether this also happens without faults, run more jobs with --faults none.`,
  ];
}

/** Warns of a periodic command that a worker stopped sending after a fault. A fault that caused no other failure is preferred as the example. */
function warnOfStoppedPeriodicCommands(trials: readonly RecordedTrial[]): string[] {
  const marked = trials.filter(({ healing, events }) => healing && events.marks("stopped").length > 0);
  const trial = marked.find(({ healing }) => healing?.attempts.length === 1) ?? marked[0];
  if (!trial) return [];
  const { habits, silentMs } = trial.events.marks("stopped")[0]!.detail;
  const { kind } = habits[0]!;
  const names = habits.filter((one) => one.kind === kind).map(({ worker }) => trial.events.nameWorker(worker));
  return [
    `For ${formatNanoseconds(silentMs * 1e6)} after ${trial.fault}, ${names.sort().join(", ")} did not send ${kind}, which was sent periodically before the fault. Look for a loop or a timer that ends at its first error.`,
  ];
}

/** The growth that counts as a leak. Pools and heaps also grow normally, so a value must both double and increase by `least`. */
const LEAK_THRESHOLDS = [
  { of: "connections", least: 10, unit: "connections to Redis", advice: "Close a client before you replace it." },
  {
    of: "memoryMb",
    least: 100,
    unit: "MB of memory",
    advice: "Look for queued commands or clients that are never released.",
  },
] as const;

/** Warns of the largest growth in connections and in memory that remained after recovery. */
function findLeaks(trials: readonly RecordedTrial[]): string[] {
  const pairs = trials.flatMap((trial) => {
    const { before = [], after = [] } = trial.events.marks("usage")[0]?.detail ?? {};
    return before.flatMap((one, index) => {
      const later = after[index];
      return later?.incarnation === one.incarnation ? { trial, worker: index + 1, one, later } : [];
    });
  });
  return LEAK_THRESHOLDS.flatMap(({ of, least, unit, advice }) =>
    pairs
      .filter(({ one, later }) => one[of] > 0 && later[of] >= Math.max(2 * one[of], one[of] + least))
      .sort((a, b) => b.later[of] - a.later[of])
      .slice(0, 1)
      .map(
        ({ trial, worker, one, later }) =>
          `A leak: with ${trial.fault}, ${trial.events.nameWorker(worker)} went from ${one[of]} to ${later[of]} ${unit}, and kept them after it had recovered. ${advice}`,
      ),
  );
}
