// Detects a lock that stops working during a benchmark, although its keys are free and Redis is reachable.
import { formatCountWithNoun } from "../../core/words.ts";
import { toSentence } from "../../results/causes.ts";
import type { BenchmarkAudit, LatencyBenchmark, PeakThroughput } from "../../results/lock-schema.ts";
import type { Property } from "../../verdict/property.ts";
import { progressChecker } from "../checks/progress.ts";
import type { InconclusiveReason } from "../judge.ts";
import type { TimedLockCycle } from "./time-calls.ts";

/** How long a lock may take to recover from the benchmark's load. */
const RECOVERY_MS = 10_000;

/**
 * Tells a broken lock from one that the benchmark merely overloaded, by calling it again without load.
 * @param sendSingleCalls has every worker make a few calls, far apart
 * @returns the last failure of a worker whose lock worked at first, and then never again
 */
export async function findUnrecoveredFailure(
  cycles: readonly TimedLockCycle[],
  sendSingleCalls: () => Promise<TimedLockCycle[]>,
  nowNs: () => number,
): Promise<string | undefined> {
  const hasWorked = (worker: number, among: readonly TimedLockCycle[]): boolean =>
    among.some((cycle) => cycle.worker === worker && cycle.failure === undefined);
  const lastByWorker = new Map(cycles.map((cycle) => [cycle.worker, cycle]));
  let failing = [...lastByWorker.values()].filter(({ worker, failure }) => failure && hasWorked(worker, cycles));
  const endNs = nowNs() + RECOVERY_MS * 1e6;
  while (failing.length > 0 && nowNs() < endNs) {
    const control = await sendSingleCalls();
    failing = failing.filter(({ worker }) => !hasWorked(worker, control));
  }
  return failing[0]?.failure;
}

/**
 * Reports a lock that never recovered as inconclusive, because its circuit breaker may stay open for longer than the
 * benchmark waits.
 */
export const reportUnrecoveredLocks = (benchmarks: readonly LatencyBenchmark[]): InconclusiveReason[] =>
  benchmarks.flatMap(({ arm, lastingFailure }) => {
    if (lastingFailure === undefined) return [];
    const stopped = `The lock ${arm} stopped working in the latency benchmark, and did not recover within ${RECOVERY_MS / 1_000} s without load.`;
    const advice = "Look for a leak of connections, listeners or pool slots.";
    return {
      arm,
      property: progressChecker.property,
      message: `${stopped} ${toSentence(`Its ${lastingFailure}`)} ${advice}`,
    };
  });

/**
 * Reports benchmarks in which Redis's write or key counts did not match the lock's calls. Counts cannot prove that two
 * workers held one key, so the verdict is UNKNOWN instead of FAILED.
 */
export function reportKeyspaceMismatches(
  latency: readonly LatencyBenchmark[],
  fullLoad: readonly PeakThroughput[],
): Property[] {
  return Object.entries({ latency, throughput: fullLoad }).flatMap(([benchmark, results]) =>
    results.flatMap(({ arm, audit }): Property[] => {
      if (!audit) return [];
      const name = `${audit.leftoverKeys > 0 ? "release" : "locking"} under load`;
      const message = `The ${benchmark} of ${arm} is not that of a working lock. ${describeAudit(audit)}`;
      return [{ arm, name, state: "not tested", message }];
    }),
  );
}

function describeAudit({ grants, writesPerGrant, missingWrites, leftoverKeys }: BenchmarkAudit): string {
  if (leftoverKeys > 0)
    return `After ${formatCountWithNoun(grants, "release")} under load, ${formatCountWithNoun(leftoverKeys, "key")} remained in Redis, which single calls do not leave. Look for a release that is skipped or fails when the lock is busy.`;
  const expected = grants * writesPerGrant;
  return `Without load, an acquire and its release make ${formatCountWithNoun(writesPerGrant, "write")}. Under load, Redis saw only ${formatCountWithNoun(expected - missingWrites, "write")} for ${formatCountWithNoun(grants, "grant")}. Look for a fallback that skips Redis when the lock is busy.`;
}
