// Stages the faults that a worker lives to react to: SIGTERM, an error from its provider, and a lost reply. The worker gets time for its
// own retries. If the job has not ended by then, the crash test's recovery decides whether it ever returns.
import { setTimeout as sleep } from "node:timers/promises";
import { type CrashStep, isCrashFailure } from "../../results/app-schema.ts";
import { measureSlowdown } from "../../service/clock.ts";
import type { ProviderFault } from "../../service/providers/stubs.ts";
import { hasJobIn, listBullQueues, OPEN_STATES } from "../../service/queues/bull-keys.ts";
import { hasRole } from "../../service/queues/queues.ts";
import { STOP_GRACE_MS } from "../../service/stops.ts";
import { CrashPointTester } from "./crash-point.ts";
import { hasResent } from "./judge.ts";
import { type Obstacle, stepWorkers, toState } from "./other-crashes.ts";
import type { CrashState } from "./record.ts";
import { DEQUEUE_TIMEOUT_MS, runWorkers, type TimedJob } from "./run-workers.ts";
import type { PreparedJob, ShowActivity } from "./search.ts";
import type { Snapshot } from "./snapshot.ts";
import { listWriteKinds } from "./stepper.ts";
import { isRetryingInBull } from "./stored-job.ts";

/** A job that makes more outside calls gets provider faults at only its first ones. */
export const MAX_FAULTED_CALLS = 4;
/** How long the provider delays its reply after SIGTERM, so that a worker which does not wait for its job exits first. */
const REPLY_DELAY_MS = 500;
/** How long a worker may sleep before it retries a call by itself. */
const OWN_RETRY_WAIT_MS = 35_000;

const NOT_REACHED: Obstacle = { obstacle: "the job did not reach its effect again" };

const usesBull = ({ recording }: TimedJob): boolean => listBullQueues(recording.finished.keys).length > 0;

/** Whether a queue has a waiting, scheduled or running job that it did not have after the recorded job. */
const hasOpenJob = ({ recording }: TimedJob, { keys }: Snapshot): boolean =>
  [...keys].some(([id, { key }]) => !recording.finished.keys.has(id) && hasRole("open", String(key))) ||
  OPEN_STATES.some((state) =>
    listBullQueues(keys).some(
      (queue) => hasJobIn([state], keys, [queue]) && !hasJobIn([state], recording.finished.keys, [queue]),
    ),
  );

/** Whether the running workers have sent the job's last write, and left no retry behind. */
function hasEnded(job: TimedJob, now: Snapshot): boolean {
  const last = job.recording.states.findLast(({ isBackground, writeKinds }) => !isBackground && writeKinds?.length);
  const sent = { snapshots: [], writeKinds: listWriteKinds(job.testbed.deployment.traffic.log.commands) };
  return !hasOpenJob(job, now) && (usesBull(job) || !last || hasResent(sent, last));
}

async function judgeOutcome(
  job: TimedJob,
  tester: CrashPointTester,
  label: string,
  show: ShowActivity,
): Promise<CrashStep[]> {
  const { testbed } = job;
  const snapshot = await testbed.takeSnapshot();
  const state: CrashState = {
    ...toState(label, snapshot, await testbed.deployment.effects.list()),
    followsEffect: true,
    timeline: testbed.timeline.read("worker-1"),
  };
  const steps = tester.judgeEnded(state);
  // A repeated call is a fact. A missing effect or different data needs the recovery and its control runs.
  const isCertain = ({ outcome, differences = [] }: CrashStep) =>
    (outcome === "safe" && hasEnded(job, snapshot)) || (outcome === "repeated" && differences.length === 0);
  return steps.every(isCertain) ? steps : await tester.test(state, show);
}

/** Sends SIGTERM while the job awaits the reply to its first call or, if it makes none, after its first write. */
export async function terminateDuringJob(
  { job, judge }: PreparedJob,
  show: ShowActivity,
): Promise<CrashStep[] | Obstacle> {
  const {
    testbed,
    recording: { queued },
  } = job;
  const { traffic, processes, signal } = testbed.deployment;
  let [isSignalled, hasExited] = [false, false];
  async function terminate(): Promise<undefined> {
    testbed.onCall = undefined;
    const entry = traffic.addTimelineEntry("worker", "fault", "gets SIGTERM");
    const exit = Promise.all(processes.members.map(({ runner }) => runner!.shutDown())).then(() => (hasExited = true));
    await Promise.race([exit, sleep(REPLY_DELAY_MS * measureSlowdown())]);
    if (hasExited) entry.text += ", and exits without finishing the job";
    isSignalled = true;
  }

  await testbed.restartAt(queued.timeMs, { snapshot: queued, isPaused: testbed.hasOnlyData });
  if (testbed.hasOnlyData) {
    for await (const { snapshot } of stepWorkers(job, queued)) {
      if (snapshot.effects.length === 0) continue;
      await terminate();
      break;
    }
    traffic.gate.open();
  } else {
    testbed.onCall = terminate;
    await runWorkers(job, { idleLimitMs: job.idleLimitMs + DEQUEUE_TIMEOUT_MS, isDone: () => isSignalled });
    testbed.onCall = undefined;
  }
  signal.throwIfAborted();
  if (!isSignalled) return NOT_REACHED;
  // Many workers finish their job but never exit, because a connection stays open. The rest of their grace period would change nothing.
  const endMs = performance.now() + STOP_GRACE_MS;
  // A closed Bull worker takes no further job, such as a follow-up, and a process without a connection cannot finish one.
  const mayFinish = (now: Snapshot) =>
    usesBull(job) ? testbed.isRunningJob(now) && traffic.connectionCount > 0 : !hasEnded(job, now);
  await runWorkers(job, { isDone: () => hasExited, mustWait: (now) => mayFinish(now) && performance.now() < endMs });
  return await judgeOutcome(job, new CrashPointTester(job, judge, () => false), "SIGTERM", show);
}

/** Gives each of the job's outside calls one fault, in separate runs. Only calls are compared, because data may rightly record a failed attempt. */
export async function failEachCall(
  prepared: PreparedJob,
  fault: ProviderFault,
  show: ShowActivity,
): Promise<CrashStep[] | Obstacle> {
  const steps: CrashStep[] = [];
  const calls = Math.min(MAX_FAULTED_CALLS, prepared.job.recording.finished.effects.length);
  for (let index = 0; index < calls && !steps.some(isCrashFailure); index++) {
    const outcome = await failCall(prepared, fault, index, show);
    if ("obstacle" in outcome) return outcome;
    steps.push(...outcome);
  }
  return steps;
}

async function failCall(
  { job, judge }: PreparedJob,
  fault: ProviderFault,
  index: number,
  show: ShowActivity,
): Promise<CrashStep[] | Obstacle> {
  const { testbed, recording } = job;
  const calls: string[] = [];
  await testbed.restartAt(recording.queued.timeMs, { snapshot: recording.queued });
  testbed.onCall = async ({ identity }) => (calls.push(identity) === index + 1 ? fault : undefined);
  await runWorkers(job, { idleLimitMs: job.idleLimitMs + DEQUEUE_TIMEOUT_MS, isDone: () => calls.length > index });
  const hit = calls[index];
  const endMs = performance.now() + OWN_RETRY_WAIT_MS;
  const isScheduled = ({ keys }: Snapshot) =>
    [...keys.values()].some(({ key }) => hasRole("open", String(key)) && !hasRole("running", String(key)));
  const mayRetry = (now: Snapshot) =>
    usesBull(job)
      ? testbed.isRunningJob(now) || isRetryingInBull(now)
      : calls.length <= recording.finished.effects.length && !isScheduled(now);
  if (hit) await runWorkers(job, { mustWait: (now) => mayRetry(now) && performance.now() < endMs });
  testbed.onCall = undefined;
  if (!hit) return NOT_REACHED;
  // An effect whose name varies between runs has no name in `subject`.
  const isUnrecorded = (subject: string) =>
    fault === "lost reply" && (subject.includes(`"${hit}"`) || !subject.includes('"'));
  return await judgeOutcome(job, new CrashPointTester(job, judge.forEffectsOf(recording), isUnrecorded), hit, show);
}
