// Withholds a provider's reply until the worker gives up. The workers run on a fast clock, so that their timeouts cost
// little real time.

import type { ReceivedCall } from "../../contracts/app-scenario.ts";
import { filterPidsWithTcpSockets, hasOneTimerThread } from "../../core/supervisor/process-details.ts";
import { type CrashStep, isCrashFailure } from "../../results/app-schema.ts";
import { nameCall } from "../../service/providers/calls.ts";
import { haveSameParameters } from "../../service/providers/idempotency-keys.ts";
import type { IsOpen } from "../../service/providers/stubs.ts";
import { CrashPointTester, toStory } from "./crash-point.ts";
import { isSameRoute } from "./crash-testbed.ts";
import { FAST_CLOCK_SPEED } from "./fast-clock.ts";
import { hasFailedAttempt, hasOpenJob, isRetrying, usesKnownQueue } from "./job-state.ts";
import { NOT_REACHED } from "./live-faults.ts";
import { type Obstacle, toState } from "./other-crashes.ts";
import { DEQUEUE_TIMEOUT_MS, runWorkers } from "./run-workers.ts";
import type { PreparedJob, ShowActivity } from "./search.ts";
import type { Snapshot } from "./snapshot.ts";
import { PROVIDER } from "./timeline.ts";

/**
 * A call that still waits after this long has no timeout. pg-boss ends a job after 15 minutes, and some SDKs end a call
 * after 10.
 */
export const MAX_SILENCE_MS = 960_000;
/**
 * The timeout of Node's fetch counts 5 minutes of ticks, which a busy machine delays. The wait therefore needs this
 * much idle time too.
 */
const MIN_IDLE_SILENCE_MS = 360_000;
/** A short timeout can end a call before it reaches its stub. The job then gets a slower clock. */
const SPEEDS = [FAST_CLOCK_SPEED, 20, 4];
/**
 * A failure is confirmed on a clock at which the worker's timeout takes this long, so that no other timeout fires by
 * chance.
 */
const CONFIRMING_TIMEOUT_MS = 5_000;
const POLL_INTERVAL_MS = 20;

const UNSURE_OF_TIMERS: Obstacle = {
  obstacle:
    "a fast clock may not reach the timers of a worker with several threads or processes. Its call had no timeout on that clock. If it has one, add --skip-faults provider-slow",
};

interface HeldCall {
  call: ReceivedCall;
  isOpen: IsOpen;
  atMs: number;
  /** Whether the job has sent the call again. */
  isRepeated: boolean;
}

/** Leaves the job's first call to each route unanswered, in separate runs. Reads count too. */
export async function withholdEachReply(prepared: PreparedJob, show: ShowActivity): Promise<CrashStep[] | Obstacle> {
  const { calls, uncountedCalls } = prepared.job.testbed.job!;
  const routes = [...calls, ...uncountedCalls].filter(
    (name, at, all) => all.findIndex((one) => isSameRoute(one, name)) === at,
  );
  const steps: CrashStep[] = [];
  for (const route of routes) {
    show(route);
    let outcome: CrashStep | Obstacle = NOT_REACHED;
    for (const speed of SPEEDS) if (outcome === NOT_REACHED) outcome = await withholdReply(prepared, route, speed);
    if (!("obstacle" in outcome) && outcome.outcome === "repeated" && isCrashFailure(outcome)) {
      const speed = Math.ceil(Math.min(FAST_CLOCK_SPEED, (outcome.waitedMs || 1) / CONFIRMING_TIMEOUT_MS));
      outcome = await withholdReply(prepared, route, speed);
    }
    // A job need not repeat a read, such as one of a token that it has stored.
    if (outcome === NOT_REACHED && !calls.includes(route)) continue;
    if ("obstacle" in outcome) return outcome;
    steps.push(outcome);
    if (isCrashFailure(outcome)) break;
  }
  return steps;
}

async function withholdReply(prepared: PreparedJob, route: string, speed: number): Promise<CrashStep | Obstacle> {
  const { job } = prepared;
  const { testbed, recording } = job;
  const { player, traffic, processes } = testbed.deployment;
  const reply = Promise.withResolvers<void>();
  let held: HeldCall | undefined;
  await testbed.restartAt(0, { snapshot: recording.queued, speed });
  player.stubs.holdReply = async (call, isOpen) => {
    if (held) held.isRepeated ||= haveSameParameters(call, held.call);
    if (held || !isSameRoute(nameCall(call), route)) return;
    held = { call, isOpen, atMs: performance.now(), isRepeated: false };
    if (!testbed.job!.calls.includes(route)) traffic.addTimelineEntry(PROVIDER, "output", route);
    Object.assign(traffic.log.entries.findLast(({ process, kind }) => process === PROVIDER && kind === "output")!, {
      reply: undefined,
      fault: "the provider does not answer",
    });
    await reply.promise;
  };
  const hasEnded = (now: Snapshot) => usesKnownQueue(recording) && !hasOpenJob(recording, now);
  try {
    const idleLimitMs = job.idleLimitMs + DEQUEUE_TIMEOUT_MS;
    const { snapshot } = await runWorkers(job, { idleLimitMs, isDone: (now) => held !== undefined || hasEnded(now) });
    if (!held) return NOT_REACHED;
    // An attempt that the fast clock made fail before the call must not be taken for the worker giving up.
    const hadFailed = hasFailedAttempt(recording, snapshot);
    const hasGivenUp = (now: Snapshot) =>
      !held!.isOpen() || held!.isRepeated || hasEnded(now) || (!hadFailed && hasFailedAttempt(recording, now));
    const measureIdleMs = testbed.createIdleMeter();
    let idleMs = 0;
    const measureWaitMs = () => (performance.now() - held!.atMs) * speed;
    let isEndless = false;
    while (!isEndless && !hasGivenUp(await testbed.takeSnapshot())) {
      idleMs += await measureIdleMs(Math.max(POLL_INTERVAL_MS, idleMs / 20));
      isEndless = measureWaitMs() >= MAX_SILENCE_MS && idleMs * speed >= MIN_IDLE_SILENCE_MS;
    }
    const step = { after: route, changed: [], waitedMs: measureWaitMs() };
    if (processes.crashes.length > 0 && speed !== SPEEDS.at(-1)) return NOT_REACHED;
    // A worker that has closed the connection cannot notice a late reply. For it, the reply is lost, which another row
    // tests.
    if (!held.isOpen()) return { ...step, outcome: "safe" };
    if (!isEndless) {
      await runWorkers(job, { isDone: hasEnded, mustWait: (now) => isRetrying(now) });
      // On this clock, a longer timeout may have closed the abandoned call while its retry ran.
      if (!held.isOpen()) return speed === SPEEDS.at(-1) ? { ...step, outcome: "safe" } : NOT_REACHED;
      return { ...(await answerLate(prepared, route, reply.resolve, speed)), ...step };
    }
    const clients = filterPidsWithTcpSockets(processes.listPids());
    if (clients.length !== 1 || !clients.every(hasOneTimerThread)) return UNSURE_OF_TIMERS;
    return { ...step, outcome: "never ends", timeline: readTimeline(prepared, speed) };
  } finally {
    player.stubs.holdReply = undefined;
    reply.resolve();
    testbed.isAtRest = false;
  }
}

const readTimeline = ({ job }: PreparedJob, speed: number) =>
  toStory(job.testbed.timeline.read("worker-1").map((entry) => ({ ...entry, atMs: entry.atMs * speed })));

/**
 * Answers the attempt that the worker has abandoned. Only a repeat is judged, because the fast clock may cause any
 * other harm.
 */
async function answerLate(prepared: PreparedJob, route: string, answer: () => void, speed: number): Promise<CrashStep> {
  const { job, judge } = prepared;
  const { testbed, recording } = job;
  testbed.deployment.traffic.addTimelineEntry(PROVIDER, "fault", "gets the late reply");
  answer();
  const { snapshot } = await runWorkers(job);
  const state = toState(route, snapshot, await testbed.deployment.effects.list());
  const inFlight = state.effectsAfter.filter(({ identity }) => isSameRoute(identity, route)).slice(0, 1);
  const [step] = new CrashPointTester(job, judge.forEffectsOf(recording), () => inFlight).judgeEnded(state);
  if (step?.outcome !== "repeated") return { after: route, changed: [], outcome: "safe" };
  return { ...step, timeline: readTimeline(prepared, speed) };
}
