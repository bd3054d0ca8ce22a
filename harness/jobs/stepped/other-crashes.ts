// Stages the two crashes that one job's snapshots cannot show: only the job's child process dies, and a worker dies
// with several jobs.

import { ranOnProcessorMs } from "../../core/process-state.ts";
import { signalProcess } from "../../core/supervisor/process-identity.ts";
import { keyPattern } from "../../redis/commands.ts";
import { CRASH_IDS } from "../../service/plan.ts";
import { diffFields, listRemoved, NO_CHANGE } from "./fields.ts";
import { listJobChildren } from "./job-children.ts";
import { isCompleted, usesKnownQueue } from "./job-state.ts";
import { type CrashState, findDequeue, type JobRecording } from "./record.ts";
import { DEQUEUE_TIMEOUT_MS, runWorkers, type TimedJob } from "./run-workers.ts";
import { type JobEffect, listChangedData, type Snapshot } from "./snapshot.ts";
import { addJob } from "./source/producer.ts";
import { stageOnWorkers } from "./staging.ts";
import { createCommandStepper } from "./stepper.ts";
import { listCrashLeftovers } from "./stored-job.ts";

/** Why a crash could not be tested. */
export interface Obstacle {
  obstacle: string;
}

/** The states that a crash left, with the run that they are compared with. */
type StagedCrash = { recording: JobRecording; states: CrashState[] } | Obstacle;

const ONE_JOB_AT_A_TIME: Obstacle = { obstacle: "the worker was not seen to hold more than one" };
const ONLY_FIRST_JOB_WORKS: Obstacle = { obstacle: "the further jobs had no effect, so add the data that they need" };

/** How long a parent gets to notice that its child has died. Celery alone waits 10 s for a lost worker's result. */
const PARENT_REACTION_MS = 30_000;
/** A job that works for less time between two commands is killed while the proxy pauses the second. */
const MIN_TIMED_WORK_MS = 200;

/** Counts the stream entries that were read and not yet acknowledged. Reading does not change a stream's value. */
const COUNT_PENDING_LUA = `local count = 0
for db = 0, 15 do
  redis.call("SELECT", db)
  for _, key in ipairs(redis.call("KEYS", "*")) do
    if redis.call("TYPE", key).ok == "stream" then
      for _, group in ipairs(redis.call("XINFO", "GROUPS", key)) do count = math.max(count, redis.call("XPENDING", key, group[2])[1]) end
    end
  end
end
return count`;

export const toState = (
  command: string,
  snapshot: Snapshot,
  effects: JobEffect[],
  changed: string[] = [],
): CrashState => ({
  command,
  snapshot,
  changed,
  effectsBefore: effects,
  effectsAfter: effects,
});

/**
 * Steps paused workers, and yields the state after each round trip or poll. It ends if they go too long without a side
 * effect.
 */
export async function* stepWorkers(
  { testbed, recording, idleLimitMs }: TimedJob,
  from: Snapshot,
): AsyncGenerator<CrashState> {
  const passCommands = createCommandStepper(testbed.deployment);
  const measureIdleMs = testbed.createIdleMeter();
  const limitMs = DEQUEUE_TIMEOUT_MS + idleLimitMs * recording.states.length;
  for (let [idleMs, before] = [0, from]; idleMs < limitMs; idleMs += await measureIdleMs(5)) {
    if (!testbed.isRunningJob(before)) testbed.deployment.waits.offerReadyJobs(before);
    const { command, effects, mergedKinds } = await passCommands();
    if (mergedKinds) await measureIdleMs(0);
    const isUnchanged = command === undefined && effects.length <= before.effects.length && !testbed.hasEffectsInData;
    const snapshot = isUnchanged ? before : await testbed.takeSnapshot();
    yield toState(command ?? "", snapshot, effects, listChangedData(before, snapshot));
    if (snapshot.effects.length > before.effects.length) idleMs = 0;
    before = snapshot;
  }
}

/** Whether a step changes any of the keys or tables that only `recorded`, and not the dequeue before it, changes. */
function resembles(step: CrashState, recorded: CrashState, dequeue: CrashState | undefined): boolean {
  const own = recorded.changed.filter((place) => !dequeue?.changed.includes(place));
  return (own.length > 0 ? own : recorded.changed).some((place) =>
    step.changed.map(keyPattern).includes(keyPattern(place)),
  );
}

/**
 * Kills the child process in the middle of the job, as the kernel does when memory runs out, and lets its parent react.
 */
export async function killJobChild(job: TimedJob): Promise<StagedCrash> {
  const { testbed, recording } = job;
  const { deployment } = testbed;
  const { queued, finished, states, workMs } = recording;
  const dequeue = findDequeue(recording);
  if (!recording.hasChildren) return { obstacle: "no such process was seen" };
  await testbed.restartAt(queued.timeMs, { snapshot: queued, isPaused: true });
  const ahead = states.slice(1).filter(({ followsEffect }) => !followsEffect);
  let ranBeforeMs = new Map<number, number>();
  let [isTaken, killAtMs] = [false, Number.POSITIVE_INFINITY];
  for await (const step of stepWorkers(job, queued)) {
    isTaken ||= !dequeue || resembles(step, dequeue, dequeue);
    if (!isTaken) ranBeforeMs = new Map(listJobChildren(deployment).map(({ pid }) => [pid, ranOnProcessorMs(pid)]));
    if (isTaken) ahead.splice(0, ahead.findIndex((state) => resembles(step, state, dequeue)) + 1);
    if (ahead.length === 0)
      killAtMs = Math.min(killAtMs, performance.now() + (workMs < MIN_TIMED_WORK_MS ? 0 : workMs / 3));
    if (performance.now() >= killAtMs || step.snapshot.effects.length > 0) break;
  }
  await deployment.processes.waitUntilIdle(Math.max(MIN_TIMED_WORK_MS, workMs / 3));
  // Of a pool's children, the one that has computed most since the dequeue has the job.
  const [busiest] = listJobChildren(deployment)
    .map((child) => ({ child, ranMs: ranOnProcessorMs(child.pid) - (ranBeforeMs.get(child.pid) ?? 0) }))
    .sort((a, b) => b.ranMs - a.ranMs);
  if (busiest) signalProcess(busiest.child, "SIGKILL");
  await deployment.processes.waitUntilIdle();
  const atKill = await testbed.takeSnapshot();
  if (!busiest?.ranMs || ahead.length > 0 || atKill.effects.length > 0)
    return { obstacle: "the kill did not hit a running job, which may be too short" };
  deployment.traffic.gate.open();
  const countLeftovers = (now: Snapshot) => listCrashLeftovers(recording, atKill, now).length;
  const isDone = (now: Snapshot) => now.effects.length >= finished.effects.length || countLeftovers(now) === 0;
  await runWorkers(job, { idleLimitMs: PARENT_REACTION_MS, isDone });
  const { snapshot } = await runWorkers(job);
  return { recording, states: [toState("only the job's child process", snapshot, await deployment.effects.list())] };
}

/**
 * Runs three jobs, and saves two states in which the worker holds several: before the first job's side effect, and
 * before the second's.
 * @param claim the step after which the queue returns a single job
 */
export async function holdSeveralJobs(job: TimedJob, claim: CrashState | undefined): Promise<StagedCrash> {
  const { testbed, recording } = job;
  const { deployment } = testbed;
  const dequeue = findDequeue(recording);
  if (deployment.options.plan.work.from === "command") return { obstacle: "--start has no {id}" };
  if (testbed.hasOnlyData) return { obstacle: "the job makes no outside call" };
  if (!claim || !dequeue) return { obstacle: "no step reserves the job for redelivery" };
  testbed.watchForMixedOutput();
  return await stageOnWorkers(job, () => runSeveralJobs(job, claim, dequeue), {
    isConclusive: (staged) =>
      staged === ONE_JOB_AT_A_TIME || staged === ONLY_FIRST_JOB_WORKS || !("obstacle" in staged),
    isPaused: true,
    // The producer runs on the real clock.
    timeMs: Date.now(),
  });
}

async function runSeveralJobs(job: TimedJob, claim: CrashState, dequeue: CrashState): Promise<StagedCrash> {
  const { testbed, recording } = job;
  const { deployment } = testbed;
  await Promise.all(CRASH_IDS.batch.map((id) => addJob(deployment, id)));
  const queued = await testbed.takeSnapshot();
  const effectsPerJob = recording.finished.effects.length;
  const allEffects = effectsPerJob * (1 + CRASH_IDS.batch.length);

  /** Compares how many values have left the queue with how many one dequeue removes. */
  async function countTaken(now: Snapshot): Promise<number> {
    const changes = diffFields(queued, now);
    const ratios = [...diffFields(recording.queued, dequeue.snapshot)].map(([name, { change }]) => {
      const perJob = listRemoved(change).length;
      return perJob && Math.floor(listRemoved(changes.get(name)?.change ?? NO_CHANGE).length / perJob);
    });
    return Math.max(...ratios, Number(await deployment.data.redis.eval(COUNT_PENDING_LUA, 0)));
  }

  const states: CrashState[] = [];
  let held = 0;
  for await (const step of stepWorkers(job, queued)) {
    const effects = testbed.hasEffectsInData ? step.snapshot.effects : step.effectsBefore;
    if (effects.length > (held > 1 ? effectsPerJob : 0) || isCompleted(recording, step.snapshot)) break;
    // The gap inside a claim of two commands has been tested with one job.
    if (step.changed.length === 0 || (resembles(step, dequeue, dequeue) && !resembles(step, claim, dequeue))) continue;
    const taken = effects.length === 0 ? await countTaken(step.snapshot) : 0;
    if (taken > held) [held, states[0]] = [taken, { ...step, command: `taking ${taken} jobs` }];
    if (effects.length === effectsPerJob) states[1] = { ...step, command: `finishing 1 of ${held} jobs` };
  }
  // A known queue's workers can serve the next situation if they finish these jobs, which saves time unless the jobs
  // are slow.
  const isWorthFinishing = usesKnownQueue(recording) && CRASH_IDS.batch.length * recording.longestIdleMs < job.jobMs;
  if (held < 2 && !isWorthFinishing) return ONE_JOB_AT_A_TIME;
  deployment.traffic.gate.open();
  const batch = {
    ...job,
    recording: { ...recording, states: [...recording.states, ...CRASH_IDS.batch.flatMap(() => recording.states)] },
  };
  const isDone = ({ effects }: Snapshot) => effects.length >= allEffects;
  await runWorkers(batch, { idleLimitMs: job.idleLimitMs + DEQUEUE_TIMEOUT_MS, isDone });
  // Until the acknowledgements, finished jobs look like those that a crashed worker held.
  const { snapshot: finished } = await runWorkers(batch);
  if (held < 2) return ONE_JOB_AT_A_TIME;
  if (finished.effects.length === effectsPerJob) return ONLY_FIRST_JOB_WORKS;
  if (finished.effects.length !== allEffects) return { obstacle: "the jobs did not each have their own effect" };
  return { recording: { ...batch.recording, queued, finished }, states };
}
