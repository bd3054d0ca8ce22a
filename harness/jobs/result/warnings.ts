import { formatMilliseconds } from "../../core/words.ts";
import { requireHarmless } from "../../service/assumptions.ts";
import type { AppPlan } from "../../service/plan.ts";
import { listWorkerEvents } from "../../service/record/events.ts";
import type { Property } from "../../verdict/property.ts";
import { type Warning, warning } from "../../verdict/warnings.ts";
import type { UserAssumptions } from "../infer/guess.ts";
import type { LockStats } from "../infer/locks.ts";
import { readExpiredLeases } from "../record/ended-leases.ts";
import type { RecordedTrial, RunRecord } from "../record/read-record.ts";
import type { IndexedRound } from "../record/read-round.ts";
import { findAbortedJob, SLOW_SHUTDOWN_WARNING } from "./deploys.ts";

/** Lists the warnings of timed trials. Those that may hide harm also leave a property untested. */
export function findWarnings(
  plan: AppPlan,
  { rounds, trials }: RunRecord,
  locks: readonly LockStats[],
): { warnings: Warning[]; untested: Property[] } {
  const events = rounds.flatMap((round) => round.events.filter(({ op }) => op === "worker"));
  const expired = warnOfExpiredLease(rounds, plan.assume).map((text) => warning("app: expired lock", text));
  const stopped = warnOfStoppedPeriodicCommands(trials).map((text) => warning("app: stopped timer", text));
  const unguarded = warnOfUnguardedRelease(locks).map((text) => warning("app: unguarded release", text));
  const wasKilled = listWorkerEvents(events, "killed").some(({ detail }) => detail.ignoredSigterm);
  const interruptions = [wasKilled && SLOW_SHUTDOWN_WARNING, findAbortedJob(trials)].flatMap((text) => text || []);
  const ofWorkers = new Set(listWorkerEvents(events, "warning").map(({ detail }) => detail.text));
  const doubts = [
    expired.length > 0 && "expired lock",
    stopped.length > 0 && "stopped timer",
    // A pause finds a plain DEL, but cannot fall between a GET and its DEL. Without pauses, the user has excluded both.
    unguarded.length > 0 && trials.some(({ fault }) => fault === "worker-stop") && "unguarded release",
  ];
  return {
    warnings: [
      ...expired,
      ...warnOfUnrecognizedLock(rounds, plan.assume).map((text) => warning("app: unrecognized lock", text)),
      ...stopped,
      ...findLeaks(trials).map((text) => warning("app: growth", text)),
      ...[...ofWorkers].map((text) => warning("app: from a worker", text)),
      ...interruptions.map((text) => warning("app: interrupted job", text)),
      ...unguarded,
    ],
    untested: doubts.flatMap((subject) => (subject ? requireHarmless(plan, subject) : [])),
  };
}

function warnOfUnguardedRelease(locks: readonly LockStats[]): string[] {
  const names = locks.filter((lock) => lock.ofJobs && lock.unguarded).map(({ name }) => name);
  if (names.length === 0) return [];
  return [
    `The program deletes the lock ${names.join(", ")} without an atomic check of its token. If the lock expires first, even just after a GET, this deletes another worker's lock. Compare the token and delete the key in one script.`,
  ];
}

/** Warns of the first key that expired before its writer deleted it, but was not classified as a lock. */
function warnOfUnrecognizedLock(rounds: readonly IndexedRound[], stated: UserAssumptions): string[] {
  const ended = rounds.flatMap((round) => readExpiredLeases(round, stated)).find(({ cause }) => cause === "design");
  if (!ended) return [];
  return [
    `A key expired before its writer deleted it. It was not treated as a lock, because it has no token or lock-like name, and the writer held another lock. If it is a lock, add --assume '${ended.guess.name}'.`,
  ];
}

/**
 * Warns of the first lock that expired while in use after the faults had ended. The fault-free run may simply have had
 * no job that long.
 */
function warnOfExpiredLease(rounds: readonly IndexedRound[], stated: UserAssumptions): string[] {
  const ended = rounds.flatMap((round) => readExpiredLeases(round, stated)).find(({ cause }) => cause === "aftermath");
  if (!ended) return [];
  return [
    `After the faults had healed, ${ended.text}. To see whether this also happens without faults, run more jobs with --faults none.`,
  ];
}

/**
 * Warns of a periodic command that a worker stopped sending after a fault. A fault that caused no other failure is
 * preferred as the example.
 */
function warnOfStoppedPeriodicCommands(trials: readonly RecordedTrial[]): string[] {
  const marked = trials.filter(({ healing, events }) => healing && events.marks("stopped").length > 0);
  const trial = marked.find(({ healing }) => healing?.attempts.length === 1) ?? marked[0];
  if (!trial) return [];
  const { habits, silentMs } = trial.events.marks("stopped")[0]!.detail;
  const { kind } = habits[0]!;
  const names = habits.filter((one) => one.kind === kind).map(({ worker }) => trial.events.nameWorker(worker));
  return [
    `For ${formatMilliseconds(silentMs)} after ${trial.fault}, ${names.sort().join(", ")} did not send ${kind}, which was sent periodically before the fault. Look for a loop or a timer that ends at its first error.`,
  ];
}

/**
 * The growth that counts as a leak. Pools and heaps also grow normally, so a value must both double and increase by
 * `least`.
 */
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
