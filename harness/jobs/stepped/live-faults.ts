// Stages the faults that a worker lives to react to: SIGTERM, a provider that refuses, and a lost reply. The worker
// gets time for its own retries. If the job has not ended by then, the crash test's recovery decides whether it ever
// returns.

import { setTimeout as sleep } from "node:timers/promises";
import { keyPattern } from "../../redis/commands.ts";
import { type CrashStep, isCrashFailure, isMailCall } from "../../results/app-schema.ts";
import { assumeHarmlessWrite, listUndeclared, THROWS_AFTER_RETRIES } from "../../service/assumptions.ts";
import { measureSlowdown } from "../../service/clock.ts";
import { refuseEntries } from "../../service/providers/default-stub.ts";
import { haveSameParameters } from "../../service/providers/idempotency-keys.ts";
import type { OutsideEffect, ProviderFault } from "../../service/providers/stubs.ts";
import { hasRole } from "../../service/queues/queues.ts";
import { STOP_GRACE_MS } from "../../service/stops.ts";
import { listSkippedCalls } from "./call-loops.ts";
import { CrashPointTester, toStory } from "./crash-point.ts";
import { isSameRoute } from "./crash-testbed.ts";
import { judgeExtraCalls } from "./extra-calls.ts";
import { hasOpenJob, isCompleted, isRetrying, usesKnownQueue } from "./job-state.ts";
import { hasResent, type RecoveryChecker } from "./judge.ts";
import { refuseUntilGivenUp } from "./long-refusal.ts";
import { type Obstacle, stepWorkers, toState } from "./other-crashes.ts";
import type { CrashState } from "./record.ts";
import { DEQUEUE_TIMEOUT_MS, runWorkers, type TimedJob } from "./run-workers.ts";
import type { PreparedJob, ShowActivity } from "./search.ts";
import { type JobEffect, listChangedData, type Snapshot } from "./snapshot.ts";
import { type Staging, stageOnWorkers } from "./staging.ts";
import { listWriteKinds } from "./stepper.ts";

/**
 * How long the provider delays its reply after SIGTERM, so that a worker which does not wait for its job exits first.
 */
const REPLY_DELAY_MS = 500;
/** How long a worker may sleep before it retries a call by itself. */
const OWN_RETRY_WAIT_MS = 35_000;

/** The 503s of a job's first call to each route last at least this long. */
export const MIN_OUTAGE_MS = 2_000;
/**
 * A provider recovers after this many retries or this long, even if the attempt goes on, so that a worker which never
 * gives up can finish.
 */
const MAX_REFUSED_RETRIES = 12;
const MAX_REFUSAL_MS = 8_000;

export const NOT_REACHED: Obstacle = { obstacle: "the job did not reach its effect again" };

/** Whether a queue has a waiting, scheduled or running job that it did not have after the recorded job. */
const hasNewOpenKey = ({ recording }: TimedJob, { keys }: Snapshot): boolean =>
  [...keys].some(([id, { key }]) => !recording.finished.keys.has(id) && hasRole("open", String(key)));

/** Whether the running workers have sent the job's last write, and left no retry behind. */
function hasEnded(job: TimedJob, now: Snapshot): boolean {
  if (usesKnownQueue(job.recording)) return !hasOpenJob(job.recording, now);
  const last = job.recording.states.findLast(({ isBackground, writeKinds }) => !isBackground && writeKinds?.length);
  const sent = { snapshots: [], writeKinds: listWriteKinds(job.testbed.deployment.traffic.log.commands) };
  return !hasNewOpenKey(job, now) && (!last || hasResent(sent, last));
}

const STATUSES = { error: 503, "rate limit": 429, "failed entries": 200, "key in use": 409 };

const NEEDS_NEW_WORKERS: Obstacle = { obstacle: "its workers had done the job before" };

const isPass = (outcome: CrashStep[] | Obstacle): boolean => Array.isArray(outcome) && !outcome.some(isCrashFailure);

const hasUndeclaredWrite = ({ testbed }: TimedJob, steps: readonly CrashStep[]): boolean =>
  listUndeclared(
    testbed.deployment.options.plan,
    steps.flatMap(({ assumptions = [] }) => assumptions),
  ).some(({ name }) => name.startsWith(assumeHarmlessWrite("").name));

/** Lets the workers run until the fault has hit. A reused worker may complete the job without reaching it. */
async function runUntilFault({ job, isReused }: Staging, hasHit: () => boolean): Promise<void> {
  const isDone = (now: Snapshot) => hasHit() || (isReused && isCompleted(job.recording, now));
  await runWorkers(job, { idleLimitMs: job.idleLimitMs + DEQUEUE_TIMEOUT_MS, isDone });
}

async function judgeOutcome(
  { job, isReused }: Staging,
  tester: CrashPointTester,
  label: string,
  show: ShowActivity,
  { hasFailedAttempt = false, delayMs = 0 },
): Promise<CrashStep[] | Obstacle> {
  const { testbed } = job;
  const snapshot = await testbed.takeSnapshot();
  const state: CrashState = {
    ...toState(label, snapshot, await testbed.deployment.effects.list()),
    followsEffect: true,
    hasFailedAttempt,
    timeline: testbed.timeline.read("worker-1"),
  };
  const steps = tester.judgeEnded(state);
  // A repeated call is a fact. A missing effect or different data needs the recovery and its control runs.
  const isCertain = ({ outcome, differences = [] }: CrashStep) =>
    (outcome === "safe" && hasEnded(job, snapshot)) || (outcome === "repeated" && differences.length === 0);
  // The recovery has the control run for a `--check` command that fails.
  if (steps.every(isCertain) && !(await testbed.runCheck())) return steps;
  if (isReused) return NEEDS_NEW_WORKERS;
  const hasOtherData = steps.some(({ differences }) => differences?.length);
  if (hasOtherData && delayMs > 0 && hasEnded(job, snapshot)) await tester.controls.rerunWithDelay(delayMs);
  return await tester.test(state, show);
}

/** Sends SIGTERM while the job awaits the reply to its first call or, if it makes none, after its first write. */
export const terminateDuringJob = ({ job, judge }: PreparedJob, show: ShowActivity): Promise<CrashStep[] | Obstacle> =>
  stageOnWorkers(job, (staging) => stageTermination(staging, judge, show), {
    isConclusive: isPass,
    isPaused: job.testbed.hasOnlyData,
  });

async function stageTermination(
  staging: Staging,
  judge: RecoveryChecker,
  show: ShowActivity,
): Promise<CrashStep[] | Obstacle> {
  const { job } = staging;
  const {
    testbed,
    recording: { queued },
  } = job;
  const { traffic, processes, signal } = testbed.deployment;
  let [isSignalled, hasExited] = [false, false];
  const delayMs = REPLY_DELAY_MS * measureSlowdown();
  async function terminate(): Promise<undefined> {
    testbed.onCall = undefined;
    const entry = traffic.addTimelineEntry("worker", "fault", "gets SIGTERM");
    const exit = Promise.all(processes.members.map(({ runner }) => runner!.shutDown())).then(() => (hasExited = true));
    await Promise.race([exit, sleep(delayMs)]);
    if (hasExited) entry.text += ", and exits without finishing the job";
    isSignalled = true;
  }

  if (testbed.hasOnlyData) {
    for await (const { snapshot } of stepWorkers(job, queued)) {
      if (snapshot.effects.length === 0 && staging.isReused && isCompleted(job.recording, snapshot)) break;
      if (snapshot.effects.length === 0) continue;
      await terminate();
      break;
    }
    traffic.gate.open();
  } else {
    testbed.onCall = terminate;
    await runUntilFault(staging, () => isSignalled);
    testbed.onCall = undefined;
  }
  signal.throwIfAborted();
  if (!isSignalled) return NOT_REACHED;
  // Many workers finish their job but never exit, because a connection stays open. The rest of their grace period would
  // change nothing.
  const endMs = performance.now() + STOP_GRACE_MS;
  // A closed worker takes no further job, such as a follow-up, and a process without a connection cannot finish one.
  const mayFinish = (now: Snapshot) =>
    usesKnownQueue(job.recording) ? testbed.isRunningJob(now) && traffic.connectionCount > 0 : !hasEnded(job, now);
  await runWorkers(job, { isDone: () => hasExited, mustWait: (now) => mayFinish(now) && performance.now() < endMs });
  testbed.isAtRest = false;
  return await judgeOutcome(staging, new CrashPointTester(job, judge, () => []), "SIGTERM", show, { delayMs });
}

export const listCalls = ({ job }: PreparedJob): JobEffect[] =>
  job.recording.finished.effects.filter(({ call }) => call);

/**
 * Gives each of the job's outside calls a fault, in separate runs.
 * A job that survives the errors then gets a rate limit at each of its endpoints, and failed entries in each batch. A
 * job that retries a lost reply by itself, as SDKs do, then has those retries refused, because the queue's next attempt
 * may send another idempotency key. If its provider rejects a concurrent repeat, the retry also arrives while the first
 * call is still running.
 */
export async function failEachCall(
  prepared: PreparedJob,
  fault: "error" | "lost reply",
  show: ShowActivity,
): Promise<CrashStep[] | Obstacle> {
  const calls = listCalls(prepared);
  const skipped = listSkippedCalls(calls);
  const firsts = calls.flatMap((call, index) =>
    calls.findIndex(({ identity }) => isSameRoute(identity, call.identity)) === index ? { ...call, index } : [],
  );
  const runs: CallFault[] = [...calls.keys()]
    .filter((index) => !skipped.includes(index))
    .map((index) => ({
      fault,
      index,
      lasts: fault === "error",
      minMs: fault === "error" && firsts.some((first) => first.index === index) ? MIN_OUTAGE_MS : 0,
    }));
  for (const { identity, call, providerKey, index } of firsts) {
    if (fault === "error" && !isMailCall(identity)) runs.push({ fault: "rate limit", index, lasts: true });
    if (fault === "error" && refuseEntries(call!)) runs.push({ fault: "failed entries", index, lasts: false });
    if (fault === "lost reply" && providerKey?.rejectConcurrent)
      runs.push({ fault, index, lasts: false, isStillRunning: true });
  }
  const steps: CrashStep[] = [];
  for (const run of runs) {
    let provider: FaultyProvider | undefined;
    const outcome = await stageOnWorkers(
      prepared.job,
      (staging) => {
        provider = new FaultyProvider(prepared.job, run);
        return failCall(staging, prepared.judge, provider, show);
      },
      // A rare timer of a worker that has been running for long may be what wrote the extra data.
      { isConclusive: (outcome) => isPass(outcome) && !hasUndeclaredWrite(prepared.job, outcome as CrashStep[]) },
    );
    if (provider!.wasRetriedInAttempt && run.fault === "lost reply" && !run.lasts && !run.isStillRunning)
      runs.splice(runs.indexOf(run) + 1, 0, { ...run, lasts: true });
    if ("obstacle" in outcome) return outcome;
    const isUndecided = run.fault === "error" && provider!.wasOutlasted && !outcome.some(isCrashFailure);
    steps.push(...(isUndecided ? await addLongRefusal(prepared, outcome, provider!, show) : outcome));
    if (steps.some(isCrashFailure)) break;
  }
  return steps;
}

/** Adds what a job does when its own retries run out, or else assumes that it throws. */
async function addLongRefusal(
  { job, judge }: PreparedJob,
  steps: readonly CrashStep[],
  { hit, planned }: FaultyProvider,
  show: ShowActivity,
): Promise<CrashStep[]> {
  const tester = new CrashPointTester(job, judge.forFailedCall(), () => []);
  const losses = await refuseUntilGivenUp(job, tester, { identity: hit!.identity, index: planned.index }, show);
  if (!losses)
    return steps.map((step) => ({ ...step, assumptions: [...(step.assumptions ?? []), THROWS_AFTER_RETRIES] }));
  return [...steps, ...losses.map((step) => ({ ...step, refusal: steps[0]?.refusal }))];
}

interface CallFault {
  fault: ProviderFault;
  /** How many calls are carried out before the one that gets the fault. */
  index: number;
  /** Whether further calls to that endpoint are refused, until the job's attempt has ended. */
  lasts: boolean;
  /** How long they are refused even after that. */
  minMs?: number;
  /** Whether the first repeat after a lost reply finds the call still running. */
  isStillRunning?: boolean;
}

const isCopy = ({ call, providerKey }: OutsideEffect, first: OutsideEffect): boolean =>
  providerKey ? providerKey.id === first.providerKey?.id : haveSameParameters(call, first.call);

/** Gives one call of a job a fault. */
class FaultyProvider {
  readonly planned: CallFault;
  wasRetriedInAttempt = false;
  /** Whether the provider has accepted a later copy of the call that got the fault. */
  wasResent = false;
  hit: OutsideEffect | undefined;
  hasAttemptEnded = false;
  /** Whether the job still retried by itself when the provider recovered. */
  wasOutlasted = false;
  /** The calls that were carried out, and when the last fault hit. */
  acceptedCalls = 0;
  lastFaultMs = 0;
  private readonly job: TimedJob;
  /** Whether a repeat was rejected, because the first call was still running. */
  wasInUse = false;
  private refusals = 0;
  private isHealed = false;
  /** How much of the outage has passed in backoffs that were skipped, and when the last of them would have ended. */
  private skipped = { ms: 0, untilMs: 0 };
  start: { atMs: number; snapshot: Promise<Snapshot> } | undefined;

  constructor(job: TimedJob, planned: CallFault) {
    this.job = job;
    this.planned = planned;
  }

  /** The skipped time counts only once the job's next call shows that its worker has not waited anyway. */
  noteSkip(ms: number): void {
    this.skipped.untilMs = performance.now() + ms;
  }

  async answer(call: OutsideEffect): Promise<ProviderFault | undefined> {
    const { index, lasts, minMs = 0, isStillRunning = false, fault: first } = this.planned;
    this.skipped = { ms: this.skipped.ms + Math.max(0, this.skipped.untilMs - performance.now()), untilMs: 0 };
    const isFirst = !this.hit && this.acceptedCalls === index;
    if (isFirst) this.hit = call;
    const isSame = isFirst || (this.hit !== undefined && isSameRoute(this.hit.identity, call.identity));
    const isRetry = isSame && (await this.isInAttempt()) && !isFirst;
    this.wasRetriedInAttempt ||= isRetry;
    const refusal = first === "lost reply" ? "error" : first;
    const isDown = isSame && performance.now() + this.skipped.ms < this.start!.atMs + minMs;
    const isInUse = isStillRunning && isSame && !isFirst && !this.wasInUse && isCopy(call, this.hit!);
    this.wasInUse ||= isInUse;
    const fault = isFirst ? first : isInUse ? "key in use" : isDown || (isRetry && lasts) ? refusal : undefined;
    this.wasResent ||= isSame && !fault && isCopy(call, this.hit!);
    if (fault) this.lastFaultMs = performance.now();
    if (!fault || fault === "lost reply") this.acceptedCalls += 1;
    return fault;
  }

  /**
   * Any queue stores the end of an attempt, so changed data is taken for it. A job that stores its own tries thus gets
   * a shorter outage.
   */
  private async isInAttempt(): Promise<boolean> {
    const { testbed, recording } = this.job;
    if (this.isHealed) return false;
    if (!this.start) {
      this.start = { atMs: performance.now(), snapshot: testbed.takeSnapshot() };
      await this.start.snapshot;
      return true;
    }
    const isHeartbeat = (place: string) =>
      recording.heartbeatPlaces?.includes(keyPattern(place)) || hasRole("recheck", place) || hasRole("noJobs", place);
    this.hasAttemptEnded ||= !listChangedData(await this.start.snapshot, await testbed.takeSnapshot()).every(
      isHeartbeat,
    );
    // The job's other calls to that endpoint are not retries.
    const others = recording.finished.effects.filter(({ identity }) => isSameRoute(identity, this.hit!.identity));
    const retries = ++this.refusals - Math.max(0, others.length - 1);
    const isOver = retries >= MAX_REFUSED_RETRIES || performance.now() - this.start.atMs > MAX_REFUSAL_MS;
    this.wasOutlasted = isOver && !this.hasAttemptEnded;
    this.isHealed ||= this.hasAttemptEnded || isOver;
    return !this.isHealed;
  }
}

async function failCall(
  staging: Staging,
  judge: RecoveryChecker,
  provider: FaultyProvider,
  show: ShowActivity,
): Promise<CrashStep[] | Obstacle> {
  const { job } = staging;
  const { testbed, recording } = job;
  const { fault, lasts } = provider.planned;
  testbed.onCall = (call) => provider.answer(call);
  testbed.unusualCalls.clear();
  await runUntilFault(staging, () => provider.lastFaultMs > 0);
  const { hit } = provider;
  const isScheduled = ({ keys }: Snapshot) =>
    [...keys.values()].some(({ key }) => hasRole("open", String(key)) && !hasRole("running", String(key)));
  const neededCalls = recording.finished.effects.filter(({ call }) => call).length + Number(fault === "lost reply");
  const mayRetry = (now: Snapshot) =>
    usesKnownQueue(recording)
      ? testbed.isRunningJob(now) || isRetrying(now)
      : provider.acceptedCalls < neededCalls && !isScheduled(now);
  const mustWait = (now: Snapshot) => mayRetry(now) && performance.now() < provider.lastFaultMs + OWN_RETRY_WAIT_MS;
  // Only a pass counts on reused workers, so a failure is always seen with the real backoff.
  const onSkip = staging.isReused ? (ms: number) => provider.noteSkip(ms) : undefined;
  if (hit) await runWorkers(job, { mustWait, onSkip });
  testbed.onCall = undefined;
  if (!hit) return NOT_REACHED;
  const faulted = {
    wasAccepted: fault === "lost reply",
    wasGivenUp: !provider.wasResent && hasEnded(job, await testbed.takeSnapshot()),
    unusualCalls: [...testbed.unusualCalls],
  };
  const timeline = testbed.timeline.read("worker-1");
  const tester = new CrashPointTester(job, judge.forFailedCall(await provider.start?.snapshot), () =>
    fault === "lost reply" ? [hit] : [],
  );
  const steps = await judgeOutcome(staging, tester, hit.identity, show, {
    hasFailedAttempt: lasts && provider.hasAttemptEnded,
  });
  if ("obstacle" in steps) return steps;
  const refusal = fault === "lost reply" ? provider.wasInUse && 409 : isMailCall(hit.identity) ? 451 : STATUSES[fault];
  return steps.map((step) => {
    const judged = judgeExtraCalls(step, faulted, testbed.deployment.options.plan);
    return {
      ...judged,
      ...(judged.hasFallenBack && { timeline: toStory(timeline) }),
      ...(refusal && { refusal }),
    };
  });
}
