// Distinguishes late jobs from lost ones. Before a job is reported as lost, the workers are restarted with their clocks
// further and further ahead.

import { keyPattern } from "../../redis/commands.ts";
import { waitUntil } from "../../service/clock.ts";
import { JUMPS_MS, MAX_REAL_WAIT_MS, planRecovery, RETRY_JUMP_MS, SWEEPER_WAIT_MS } from "../../service/clock-jumps.ts";
import type { HeldLock } from "../../service/record/activity.ts";
import { isRepeated, lacksEffect } from "../judge/guarantee.ts";
import { missingJobWaitMs, readQueueSizes } from "./progress.ts";
import { msToNs, nsToMs, type TimeControl, type TrialTestbed } from "./trial-testbed.ts";

const HOUR_MS = 3_600_000;

interface LateJobOptions {
  healedNs: number;
  /**
   * Whether a finished job may still be redelivered, because Holdfast cannot see whether the queue got its
   * acknowledgement.
   */
  mayRepeat?: boolean;
  /**
   * Whether new jobs are blocked too, for example by a dead worker's lock. The clocks are then advanced even if no
   * older job is missing.
   */
  isBlocked?: boolean;
  /** Ages the TTLs and delayed jobs in Redis. It is the fallback if the clocks cannot be advanced. */
  ageRedisData?(): Promise<unknown>;
}

export async function waitForLateJobs(
  testbed: TrialTestbed,
  time: TimeControl,
  options: LateJobOptions,
): Promise<void> {
  const { plan, expected, clock, recorder, activity } = testbed;
  const obstacle = time.findObstacle();
  const periodMs = expected.startupMs + missingJobWaitMs(testbed);
  let skippedMs = 0;
  const elapsedMs = () => nsToMs(recorder.now() - options.healedNs) + skippedMs;
  const isMissing = () => testbed.ledger().some(lacksEffect);
  const isDrained = async () => !isMissing() && (await readQueueSizes(testbed, false)).size === 0;
  const isSettled = async () => (!options.mayRepeat || testbed.ledger().some(isRepeated)) && (await isDrained());
  const listStored = async () => [
    ...new Set([
      ...(await readQueueSizes(testbed, isMissing())).keys(),
      ...(isMissing() ? await time.listStoredPlaces() : []),
    ]),
  ];

  async function jumpTo(fromMs: number): Promise<void> {
    testbed.show("moving the clocks forward");
    await testbed.restartWorkers(async () => {
      const stepMs = Math.max(0, fromMs - elapsedMs());
      time.advance(stepMs);
      skippedMs += stepMs;
      if (elapsedMs() > (plan.recoverWithinMs ?? Infinity)) recorder.mark("runs-on", {});
    });
    const startNs = recorder.now();
    const isIdle = () => recorder.now() - Math.max(startNs, activity.workedNs()) > msToNs(periodMs);
    // Give the restarted workers time to boot. Until then, they cannot run jobs, and have no SIGTERM handler for the
    // next restart.
    await clock.sleep(expected.startupMs);
    await waitUntil(clock, async () => isIdle() || (await isSettled()), periodMs + SWEEPER_WAIT_MS);
  }

  if (obstacle) await options.ageRedisData?.();
  else {
    const deadlinesMs = [
      ...(await time.listTtlsMs()).map((ttlMs) => (ttlMs > 0 ? ttlMs + elapsedMs() : 0)),
      plan.recoverWithinMs ?? 0,
    ];
    const isGone = !options.mayRepeat && (await listStored()).length === 0;
    const periods = isGone
      ? planRecovery(JUMPS_MS.slice(-1), [], 0)
      : planRecovery(JUMPS_MS, deadlinesMs, 2 * periodMs);
    for (const { fromMs, untilMs } of periods) if (untilMs > elapsedMs() && !(await isSettled())) await jumpTo(fromMs);
    if (options.isBlocked && skippedMs === 0) await jumpTo(JUMPS_MS.at(-1)!);
  }
  const mayReturn = (await listStored()).length > 0 && !(plan.guarantee === "at-least-once" && !isMissing());
  if (mayReturn || (obstacle && options.mayRepeat)) {
    testbed.show("waiting for the job to be redelivered");
    const waitMs = Math.min(plan.recoverWithinMs ?? SWEEPER_WAIT_MS, obstacle ? Infinity : MAX_REAL_WAIT_MS);
    if (!(await waitUntil(clock, isSettled, waitMs)) && !obstacle) await jumpTo(elapsedMs() + RETRY_JUMP_MS);
  }
  await testbed.catchUp();
  recorder.mark("waited-longer", { elapsedMs: elapsedMs(), obstacle, storedIn: (await listStored()).slice(0, 3) });
}

/**
 * Ages Redis's data by an hour, because some queues wait that long to redeliver a dead worker's job. Resolves with
 * false if no job is waiting for a timeout.
 */
export async function ageRedisDataByOneHour(testbed: TrialTestbed, left: readonly string[]): Promise<boolean> {
  const { expected, recorder, activity, stored } = testbed;
  if (expected.queue === "hidden") return false;
  const nowNs = recorder.now();
  const endsWithinHour = ({ untilNs }: HeldLock) => untilNs > nowNs && untilNs < nowNs + msToNs(HOUR_MS);
  const abandoned = activity.heldLocks().filter((lock) => endsWithinHour(lock) && !testbed.isRunning(lock));
  const sets = await stored.keptUntilLater(left).catch(() => []);
  const kept = [...sets, ...new Set(abandoned.map(({ key }) => keyPattern(key)))];
  if (kept.length === 0) return false;
  testbed.show("letting an hour pass in Redis");
  recorder.mark("hour-passed", { kept });
  await testbed.restartWorkers(() => stored.letAnHourPass(sets));
  return true;
}
