// Calls that fail in the latency benchmark, although their keys are free and Redis answers.
import { sentence } from "../../results/causes.ts";
import type { LatencyBenchmark } from "../../results/lock-schema.ts";
import { progress } from "../checks/progress.ts";
import type { InconclusiveReason } from "../judge.ts";
import type { TimedCycle } from "./time-calls.ts";

/** How long a lock may take to recover from the benchmark's load. */
const RECOVERY_MS = 10_000;

/**
 * The control run for failed calls, which may only mean that the benchmark overloaded the lock.
 * @param sendSingleCalls has every worker make a few calls, far apart
 * @returns the last failure of a worker whose lock worked at first, and then never again
 */
export async function findLastingFailure(
  cycles: readonly TimedCycle[],
  sendSingleCalls: () => Promise<TimedCycle[]>,
  nowNs: () => number,
): Promise<string | undefined> {
  const hasWorked = (worker: number, among: readonly TimedCycle[]): boolean =>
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

/** A lasting failure is not a violation, because a circuit breaker may stay open for longer than the control run waits. */
export const judgeLastingFailures = (benchmarks: readonly LatencyBenchmark[]): InconclusiveReason[] =>
  benchmarks.flatMap(({ arm, lastingFailure }) => {
    if (lastingFailure === undefined) return [];
    const stopped = `The lock ${arm} stopped working in the latency benchmark, and did not recover within ${RECOVERY_MS / 1_000} s without load.`;
    const advice = "Look for a leak of connections, listeners or pool slots.";
    return { arm, property: progress.property, message: `${stopped} ${sentence(`Its ${lastingFailure}`)} ${advice}` };
  });
