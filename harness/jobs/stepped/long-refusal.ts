// Outlasts a job's own retries on the fast clock, so that its error path runs. Slack's SDK, for example, retries for
// half an hour.
import type { CrashStep } from "../../results/app-schema.ts";
import type { CrashPointTester } from "./crash-point.ts";
import { isSameRoute } from "./crash-testbed.ts";
import { FAST_CLOCK_SPEED, FULL_FAST_WAIT_MS } from "./fast-clock.ts";
import { hasFailedAttempt, isCompleted, usesKnownQueue } from "./job-state.ts";
import { toState } from "./other-crashes.ts";
import { DEQUEUE_TIMEOUT_MS, runWorkers, type TimedJob } from "./run-workers.ts";
import type { ShowActivity } from "./search.ts";
import type { Snapshot } from "./snapshot.ts";

/** A job that retries this often in one attempt is taken never to give up. */
const MAX_REFUSALS = 200;

/**
 * Refuses a call until the job's attempt ends. Only a job that then completes is judged, and only for a loss: the fast
 * clock also shortens timeouts, which may cause any other harm. The servers keep their real speed, so that no lock
 * expires.
 * @param refused the call, with the number of calls that are carried out before it
 * @returns the losses. Undefined if the run could not show what the job does when it gives up
 */
export async function refuseUntilGivenUp(
  job: TimedJob,
  tester: CrashPointTester,
  refused: { identity: string; index: number },
  show: ShowActivity,
): Promise<CrashStep[] | undefined> {
  const { testbed, recording } = job;
  if (!testbed.clock || !usesKnownQueue(recording)) return undefined;
  show("outlasting the job's own retries on a fast clock");
  let [accepted, refusals, endMs] = [0, 0, Number.POSITIVE_INFINITY];
  await testbed.restartAt(0, { snapshot: recording.queued, speed: FAST_CLOCK_SPEED });
  testbed.onCall = async ({ identity }) => {
    if (accepted < refused.index || !isSameRoute(identity, refused.identity)) return void accepted++;
    if (refusals++ === 0) endMs = performance.now() + FULL_FAST_WAIT_MS / FAST_CLOCK_SPEED;
    return "error";
  };
  const isEndless = () => refusals > MAX_REFUSALS || performance.now() > endMs;
  const hasEnded = (now: Snapshot) => isCompleted(recording, now) || hasFailedAttempt(recording, now);
  const { snapshot } = await runWorkers(job, {
    idleLimitMs: job.idleLimitMs + DEQUEUE_TIMEOUT_MS,
    isDone: (now) => hasEnded(now) || isEndless(),
    mustWait: () => refusals > 0,
  });
  testbed.onCall = undefined;
  testbed.isAtRest = false;
  if (refusals === 0) return undefined;
  if (!hasEnded(snapshot) || hasFailedAttempt(recording, snapshot)) return [];
  const timeline = testbed.timeline
    .read("worker-1")
    .map((entry) => ({ ...entry, atMs: entry.atMs * FAST_CLOCK_SPEED }));
  const state = toState(refused.identity, snapshot, await testbed.deployment.effects.list());
  const steps = await tester.test({ ...state, followsEffect: true, timeline }, show);
  return steps.filter(({ outcome }) => outcome === "lost" || outcome === "half-done");
}
