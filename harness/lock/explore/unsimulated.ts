// Tells a limit of the simulation from a defect of the lock.
import { HarnessError } from "../../core/errors.ts";
import { isDirectClientCommand } from "../../history/trace-events.ts";
import { isStuck } from "../../simulation/process/simulation-process.ts";
import { type Warning, warning } from "../../verdict/warnings.ts";
import type { LockRound } from "../checks/round.ts";
import { jobAt, MAX_WORKERS, type Schedule } from "./schedule.ts";

/**
 * True if the lock used something that the simulation lacks, such as a Redis command or UDP, or kept virtual time from
 * advancing.
 */
export const isSimulatorLimitation = (error: unknown): error is HarnessError =>
  (error instanceof HarnessError && error.exitCode === 69) || isStuck(error);

/**
 * Each worker takes a lock that nobody else wants, without any fault. They run sequentially, because the lock may have
 * a fixed key.
 */
export const UNCONTENDED_SCHEDULE: Schedule = {
  workers: MAX_WORKERS,
  roundMs: 500,
  // A long visibility timeout keeps a refused job from being redelivered repeatedly.
  visibilityMs: 2_000,
  jobs: Array.from({ length: MAX_WORKERS }, (_, index) => jobAt(200 * index, 20, `k${index + 1}`)),
  faults: [],
  seed: 0,
};

/** What went wrong in a round of `UNCONTENDED_SCHEDULE`, as a clause. Undefined: nothing. */
export function findUncontendedFailure({ index, trace, holds, capabilities }: LockRound): string | undefined {
  for (const { acquires, releases, worker } of index.executions.values()) {
    const [acquired, released] = [acquires[0]?.end, releases[0]?.end];
    if (!acquired) return "acquire did not return";
    if (acquired.phase !== "ok")
      return acquired.error ? `acquire threw "${acquired.error}"` : "a free lock was refused";
    if (!released) return "release did not return";
    if (released.error) return `release threw "${released.error}"`;
    if (
      capabilities.usesRedis &&
      !trace.some((event) => isDirectClientCommand(event) && event.detail.worker === worker)
    )
      return "a worker got the lock without a command of its own";
  }
  return holds.length < UNCONTENDED_SCHEDULE.jobs.length ? "a job did not get its lock" : undefined;
}

/** Strips the advice to use real processes from a simulation error, once the run has done so. */
export const stripRealProcessAdvice = (reason: string): string =>
  reason.replace(/ (Use a real Redis|Run it on real processes|Virtual time cannot advance).*$/, "");

export const explainRealProcessFallback = (reason: string): Warning =>
  warning(
    "lock: real trials instead of the search",
    `${stripRealProcessAdvice(reason)} The lock got trials on real processes instead.`,
  );
