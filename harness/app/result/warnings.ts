import { duration } from "../../core/words.ts";
import { listWorkerEvents } from "../../program/record/events.ts";
import type { UserAssumptions } from "../infer/guess.ts";
import type { SeenLock } from "../infer/locks.ts";
import { readEndedLeases } from "../record/ended-leases.ts";
import type { RecordedTrial } from "../record/read-record.ts";
import type { IndexedRound, ParsedRound } from "../record/read-round.ts";
import { findCutJob, OUTLASTS_GRACE } from "./deploys.ts";

/** What did no harm in this run, and may in production. */
export function findWarnings(
  rounds: readonly ParsedRound[],
  trials: readonly RecordedTrial[],
  locks: readonly SeenLock[],
): string[] {
  const events = rounds.flatMap((round) => round.events.filter(({ op }) => op === "worker"));
  const unguarded = locks.filter((lock) => lock.ofJobs && lock.unguarded).map(({ name }) => name);
  return [
    ...findStoppedCommands(trials),
    ...findLeaks(trials),
    ...new Set(listWorkerEvents(events, "warning").map(({ detail }) => detail.text)),
    listWorkerEvents(events, "killed").some(({ detail }) => detail.ignoredSigterm) && OUTLASTS_GRACE,
    findCutJob(trials) ?? false,
    unguarded.length > 0 &&
      `The program deletes the lock ${unguarded.join(", ")} without an atomic check of its token. If the lock expires first, even just after a GET, this deletes another worker's lock. Compare the token and delete the key in one script.`,
  ].filter((warning) => typeof warning === "string");
}

/** Warns of the first key that expired before its writer deleted it, but was not classified as a lock. */
export function warnOfPossibleLock(rounds: readonly IndexedRound[], stated: UserAssumptions): string[] {
  const ended = rounds.flatMap((round) => readEndedLeases(round, stated)).find(({ cause }) => cause === "design");
  if (!ended) return [];
  return [
    `A key expired before its writer deleted it. It was not treated as a lock, because it has no token or lock-like name, and the writer held another lock. If it is one, add --assume '${ended.guess.name}'.`,
  ];
}

/** The first lease that ended too early after the faults had healed. The baseline may have had no job that is so long. */
export function warnOfEndedLease(rounds: readonly IndexedRound[], stated: UserAssumptions): string[] {
  const ended = rounds.flatMap((round) => readEndedLeases(round, stated)).find(({ cause }) => cause === "aftermath");
  if (!ended) return [];
  return [
    `After the faults had healed, ${ended.text}. To see whether this needs a fault, run more jobs with --faults none.`,
  ];
}

/** Warns of a periodic command that stopped after a fault, preferably in a trial that otherwise passed. */
function findStoppedCommands(trials: readonly RecordedTrial[]): string[] {
  const marked = trials.filter(({ healing, events }) => healing && events.marks("stopped").length > 0);
  const trial = marked.find(({ healing }) => healing?.attempts.length === 1) ?? marked[0];
  if (!trial) return [];
  const { habits, silentMs } = trial.events.marks("stopped")[0]!.detail;
  const { kind } = habits[0]!;
  const names = habits.filter((one) => one.kind === kind).map(({ worker }) => trial.events.nameWorker(worker));
  return [
    `For ${duration(silentMs * 1e6)} after ${trial.fault}, ${names.sort().join(", ")} did not send ${kind}, which was sent periodically before the fault. Look for a loop or a timer that ends at its first error.`,
  ];
}

/** A pool or a heap grows by itself. So a figure must double, and grow by this much. */
const LEAKS = [
  { of: "connections", least: 10, unit: "connections to Redis", advice: "Close a client before you replace it." },
  { of: "memoryMb", least: 100, unit: "MB of memory", advice: "Look for commands or clients that pile up." },
] as const;

/** The greatest growth of each kind that stayed after a probe. */
function findLeaks(trials: readonly RecordedTrial[]): string[] {
  const pairs = trials.flatMap((trial) => {
    const { before = [], after = [] } = trial.events.marks("usage")[0]?.detail ?? {};
    return before.flatMap((one, index) => {
      const later = after[index];
      return later?.incarnation === one.incarnation ? { trial, worker: index + 1, one, later } : [];
    });
  });
  return LEAKS.flatMap(({ of, least, unit, advice }) =>
    pairs
      .filter(({ one, later }) => one[of] > 0 && later[of] >= Math.max(2 * one[of], one[of] + least))
      .sort((a, b) => b.later[of] - a.later[of])
      .slice(0, 1)
      .map(
        ({ trial, worker, one, later }) =>
          `A leak: with ${trial.fault}, ${trial.events.nameWorker(worker)} went from ${one[of]} to ${later[of]} ${unit}, and kept them after the probe. ${advice}`,
      ),
  );
}
