// Defines the fault tests for real processes. All warm up, inject a fault and check recovery, and they differ in how
// the fault is timed.

import { setMaxListeners } from "node:events";
import type { PlannedFault } from "../../contracts/fault.ts";
import { UsageError } from "../../core/errors.ts";
import { sleepUnlessAborted } from "../../core/waiting.ts";
import type { ClusterGroup } from "../../redis/topologies/topology.ts";
import { GIVEN_STEP, jobsOf } from "../../service/plan.ts";
import type { Usage } from "../../service/record/events.ts";
import { quotedLines } from "../../service/shell.ts";
import { isRepeated } from "../judge/guarantee.ts";
import type { TrialKind } from "../judge/record.ts";
import { areWorkersIdle, MISSING_JOB_WAIT_MS, readQueueSizes } from "../trial/progress.ts";
import { playTrial } from "../trial/trial.ts";
import { armTargetedFaults } from "./aim.ts";
import { withBacklog } from "./backlog.ts";
import type { TargetedFault } from "./fault-points.ts";
import { measureWorkerResourceUsage } from "./machine.ts";
import type { TickRunner } from "./moved-ticks.ts";
import {
  createFaultDriver,
  type InjectedFault,
  inject,
  type ProfiledTestbed,
  parseFault,
  type RoundSpec,
  until,
} from "./real-testbed.ts";
import { listFaultsOnSubscribers } from "./subscriber-nodes.ts";

/**
 * The plan for testing one default fault. The fault either targets points within a job (`aims`), or is given in
 * `--faults` syntax (`text`).
 */
export interface PlannedTrial extends TrialKind, Pick<RoundSpec, "clockBehindS" | "environmentOf" | "lateWorkers"> {
  fault: string;
  /** About how long the fault and the wait for its jobs take, in ms. */
  lastsMs: number;
  aims?: readonly TargetedFault[];
  text?: string;
  /**
   * When jobs are submitted, relative to the fault. `idle`: not while it lasts. `after`: once it has begun. `amid`:
   * before and during it. `until replaced`: like `amid`, but the primary stays down, and Sentinel must promote a
   * replica.
   */
  timing?: "idle" | "after" | "amid" | "until replaced";
  /** How long the workers keep running after the fault, so that their timers can run into any damage that it left. */
  keepRunningMs?: number;
}

/** The estimated time that testing a fault takes, in addition to the fault's own duration. */
const TRIAL_OVERHEAD_MS = 3_000;
/** Once a fault has lasted this long, Holdfast slows down to at most two new jobs a second. */
const THROTTLE_SUBMISSIONS_AFTER_MS = 12_000;

/** The report's explanation for a fault that was not tested, because the warm-up jobs before it failed. */
export const WARMUP_FAILED_MESSAGE = "was skipped, because jobs failed before it was injected";

const MAX_STOPPED_TIMERS_REPORTED = 20;

/**
 * Runs one round's trials. Resolves with true if the program recovered.
 * @param injectFaults resolves when the faults have healed
 * @param warms whether warm-up jobs run before the faults
 */
async function runTrials(
  testbed: ProfiledTestbed,
  trials: readonly (TrialKind & Pick<PlannedTrial, "keepRunningMs">)[],
  injectFaults: () => Promise<void>,
  warms = true,
): Promise<boolean> {
  const { plan, profile, recorder } = testbed;
  recorder.mark("trials", { trials: trials.map(pickTrialKind) });
  const isTolerated = trials.some(({ tolerated }) => tolerated);
  let before: Usage[] = [];
  let keepRunningUntilNs = 0;
  // Skip a cron job's warm-up run, which costs a worker restart, unless rows from an earlier test could block the job.
  const skipsTick = testbed.movedTicks && !testbed.servers.postgres;
  const outcome = await playTrial(testbed, {
    // Skip the warm-up jobs if the producer (`--start`) can run only once, because its jobs are needed while the fault
    // is active.
    usualMs: warms && !skipsTick && profile.canRepeat ? undefined : profile.paceMs + 1_000,
    isTolerated,
    interruptsJob: trials.some(({ aimed, graceful, fault }) => (aimed || fault === "worker-kill") && !graceful),
    allowsLoss: trials.every(
      ({ graceful, losesWrites }) => losesWrites || (plan.guarantee === "at-most-once" && !graceful),
    ),
    async inject() {
      before = await measureWorkerResourceUsage(testbed);
      recorder.mark("faults-begin", {});
      await (testbed.movedTicks ? injectWhenCronIsDue(testbed, testbed.movedTicks, injectFaults) : injectFaults());
      keepRunningUntilNs = recorder.now() + Math.max(0, ...trials.map(({ keepRunningMs = 0 }) => keepRunningMs)) * 1e6;
    },
    async afterFirstAttempt(healedNs, isHealthy) {
      // Look for periodic commands that have stopped. If recovery already failed, that is useful only to show which
      // type of process is stuck.
      if (!isTolerated && (isHealthy || plan.roles)) await recordStoppedPeriodicCommands(testbed, healedNs);
    },
  });
  if (outcome === "failed before") {
    for (const trial of trials.keys()) recorder.mark("missed", { trial, why: WARMUP_FAILED_MESSAGE });
    return false;
  }
  await throwIfJobsDeduplicated(testbed);
  if (outcome === "well")
    await until(testbed.signal, () => recorder.now() >= keepRunningUntilNs, Number.POSITIVE_INFINITY);
  recorder.mark("usage", { before, after: await measureWorkerResourceUsage(testbed) });
  return outcome === "well";
}

/** Injects the faults just before the cron job is next due. The faults' start times are relative to that moment. */
async function injectWhenCronIsDue(
  testbed: ProfiledTestbed,
  ticks: TickRunner,
  injectFaults: () => Promise<void>,
): Promise<void> {
  const tick = await ticks.approach();
  testbed.loadStartNs = testbed.recorder.now();
  await injectFaults();
  // Wait now for a dead worker's job to be redelivered, because duplicates are not counted once the clock has jumped to
  // the next cron run.
  const { timeoutsMs, leaseMs } = testbed.profile;
  const isReleased = () => testbed.activity.heldLocks().every((lock) => lock.sinceNs < tick.opensNs);
  await testbed.observation.caughtUp();
  if (timeoutsMs > (leaseMs ?? 0)) await until(testbed.signal, isReleased, timeoutsMs);
  // Wait only for the cron job's usual duration. If its side effect comes later, the recovery check waits for it.
  await ticks.finish(tick, ticks.tickProfile.runMs);
}

function pickTrialKind({ fault, role, nth, aimed, graceful, tolerated, losesWrites }: TrialKind): TrialKind {
  return { fault, role, nth, aimed, graceful, tolerated, losesWrites };
}

/** Waits for a few periods of the program's timers, and records the periodic commands that have not resumed. */
async function recordStoppedPeriodicCommands(testbed: ProfiledTestbed, healedNs: number): Promise<void> {
  const { profile, observation, recorder, clock, signal } = testbed;
  const findStopped = async () => {
    await observation.noteBlocked();
    return observation.periodicCommands.findStopped(profile.periodicCommands, healedNs);
  };
  const periodMs = Math.max(0, ...(await findStopped()).map(({ kind }) => profile.periodicCommands.get(kind) ?? 0));
  const limitMs = (MISSING_JOB_WAIT_MS + 2 * periodMs) * clock.slowdown();
  await until(signal, async () => (await findStopped()).length === 0, limitMs, 250);
  const stopped = (await findStopped()).slice(0, MAX_STOPPED_TIMERS_REPORTED);
  if (stopped.length > 0) recorder.mark("stopped", { habits: stopped, silentMs: (recorder.now() - healedNs) / 1e6 });
}

/**
 * Throws a UsageError if the workers dequeued all jobs but executed none, which means that they remember the job ids
 * from an earlier test.
 * @throws UsageError if the workers take the jobs of a later round, and skip all of them
 */
async function throwIfJobsDeduplicated(testbed: ProfiledTestbed): Promise<void> {
  const { profile, activity, workers, servers } = testbed;
  if (!profile.skipsKnownJobs || activity.done.size > 0 || !servers.node.owned) return;
  if (!testbed.ledger().some(({ accepted }) => accepted)) return;
  if ((await readQueueSizes(testbed, false)).size > 0 || (await servers.stored.givenUp()).length > 0) return;
  throw new UsageError(
    "The same jobs were added again for the next round, but none of them had an effect. The program probably remembers them, for example in a database. " +
      "Give each job a new number: --start 'node enqueue.js {id}'. Or make the --start command clear that data first." +
      quotedLines(workers.lastLines()),
    { code: "JOBS_KNOWN" },
  );
}

/**
 * Submits jobs until `end` resolves, no faster than the workers can do them. A batch producer is rerun only if
 * `needsMore` returns true.
 */
async function addJobsUntil(testbed: ProfiledTestbed, end: Promise<unknown>, needsMore = () => false): Promise<void> {
  const { plan, profile, activity, load, journal } = testbed;
  const { work, workers } = plan;
  const over = new AbortController();
  const signal = AbortSignal.any([testbed.signal, over.signal]);
  const ending = end.finally(() => over.abort());
  ending.catch(() => {});
  const startedNs = journal.now();
  // Limit the job rate to what the workers can handle. HTTP requests are not limited, because they are cheap and their
  // responses are what is measured.
  const leastMs = work.from === "requests" ? 0 : Math.max(work.from === "bullmq" ? 100 : 250, profile.jobMs / workers);
  const everyMs = "perSecond" in work ? Math.max(1000 / work.perSecond, leastMs, 1) : 300;
  for (let offeredNs = 0; !signal.aborted;) {
    const isQueueDrained = async () =>
      needsMore() &&
      activity.workedNs() > offeredNs &&
      areWorkersIdle(testbed, offeredNs, 0) &&
      // A killed worker's job may wait in a set of any name. A new job with the same id would overwrite it.
      !(profile.reusesNames && (await readQueueSizes(testbed, true)).size > 0);
    const isDue =
      work.from === "command"
        ? offeredNs === 0 || testbed.load.isClient() || (await isQueueDrained())
        : work.from === "requests" || load.pending() <= 2 * workers;
    if (isDue && testbed.load.canAdd() && !signal.aborted) {
      offeredNs = journal.now();
      await load.add(1);
    }
    await sleepUnlessAborted(
      journal.now() - startedNs > THROTTLE_SUBMISSIONS_AFTER_MS * 1e6 ? Math.max(everyMs, 500) : everyMs,
      signal,
    );
  }
  await ending;
}

/** Submits another batch of jobs during a shutdown, to catch a worker that takes a new job after SIGTERM. */
async function submitBatchDuring(testbed: ProfiledTestbed, fault: Promise<void>): Promise<void> {
  if (testbed.plan.work.from !== "command" || testbed.profile.reusesNames) return;
  let isOver = false;
  const note = () => {
    isOver = true;
  };
  fault.then(note, note);
  await until(testbed.signal, () => isOver || testbed.load.pending() === 0, Number.POSITIVE_INFINITY);
  if (!isOver && testbed.load.canAdd()) await testbed.load.add(1);
}

const FAILOVER_TIMEOUT_MS = 30_000;

/** Resolves once the workers have started on newly submitted jobs. */
function untilJobsRun({ plan, activity, load, recorder, signal, profile }: ProfiledTestbed): Promise<boolean> {
  const sinceNs = recorder.now();
  // Wait until the whole batch is enqueued, so that the fault hits the workers and not the producer.
  const isAdding = () => plan.work.from === "command" && !load.isClient() && load.pending() > 0;
  return until(signal, () => activity.workedNs() > sinceNs && !isAdding(), 20_000 + profile.paceMs, 10);
}

/**
 * Freezes the Redis primary, and resolves once Sentinel has replaced it. It stays frozen until `release` aborts, to
 * catch clients that never leave a hung server.
 */
async function freezeRedisPrimary(
  testbed: ProfiledTestbed,
  text: string,
  release: AbortController,
): Promise<InjectedFault> {
  const { servers, recorder, clock, signal } = testbed;
  const isReplaced = async () => (await servers.topology.sentinelGroup?.primary().catch(() => 0)) !== 0;
  const hanging = untilJobsRun(testbed).then(async () => {
    const injected = inject(testbed, parseFault(testbed, text), release.signal);
    if (await until(signal, isReplaced, FAILOVER_TIMEOUT_MS * clock.slowdown())) return injected;
    recorder.mark("missed", {
      trial: 0,
      why: "did not trigger a Sentinel failover. Rerun the test on a less busy machine",
    });
    release.abort();
    await injected.over;
    return injected;
  });
  await addJobsUntil(testbed, hanging);
  return await hanging;
}

/**
 * Fails over a cluster, and hits the nodes on which the program has subscribed. Those nodes stay down until `release`
 * aborts.
 */
async function failOverCluster(
  testbed: ProfiledTestbed,
  cluster: ClusterGroup,
  release: AbortSignal,
): Promise<InjectedFault[]> {
  const failing = untilJobsRun(testbed).then(async () => {
    const { brief, lasting } = await listFaultsOnSubscribers(cluster);
    for (const text of brief) await inject(testbed, parseFault(testbed, text)).over;
    const injected: InjectedFault[] = [];
    for (const text of lasting) {
      const fault = inject(testbed, parseFault(testbed, text), release);
      injected.push(fault);
      await fault.begun;
    }
    return injected;
  });
  await addJobsUntil(testbed, failing);
  return await failing;
}

/** Injects a fault that need not hit a particular point in a job, such as a Redis or connection fault. */
async function injectUntargetedFault(testbed: ProfiledTestbed, { text = "", timing }: PlannedTrial): Promise<void> {
  if (timing === "amid" || (timing === "after" && testbed.load.isClient())) {
    const over = untilJobsRun(testbed).then(() => inject(testbed, parseFault(testbed, text)).over);
    return await addJobsUntil(testbed, over);
  }
  const { begun, over } = inject(testbed, parseFault(testbed, text));
  await begun;
  await (timing === "idle" ? over : addJobsUntil(testbed, over));
}

/**
 * The targeted faults that must be tried again: those that found no job, and the kills that may have come before the
 * job's side effect.
 */
type FailedAims = Record<"missed" | "premature", readonly TargetedFault[]>;

/** Injects the faults that must interrupt a job. */
async function injectTargetedFaults(testbed: ProfiledTestbed, trial: PlannedTrial): Promise<FailedAims> {
  const { aims = [], graceful } = trial;
  const arm = (hasBacklog = false) => armTargetedFaults(testbed, aims, hasBacklog);
  const { fired, over, isLockedOut, premature } = await (graceful ? withBacklog(testbed, arm) : arm());
  let isAiming = true;
  const submitted = fired.then(async (left) => {
    isAiming = false;
    testbed.workers.startLate();
    if (graceful && left.length === 0) await submitBatchDuring(testbed, over);
  });
  await addJobsUntil(testbed, Promise.all([over, submitted]), () => isAiming);
  // A counter gets its TTL only once per window, so that moment may rightly not recur.
  const missed = (await fired).filter(({ at }) => at !== "before the TTL");
  const at = missed[0]?.at;
  const what = typeof at === "object" ? `could not be injected after ${at.name}` : "did not hit a running job";
  const why = isLockedOut()
    ? "was not injected at every step, because a lock without a TTL had stopped the job"
    : `${what}. Give the program more jobs`;
  if (at) testbed.recorder.mark("missed", { trial: 0, why });
  return { missed, premature };
}

/** Builds a round: one start of the workers, on which one default fault is tested. */
export const makeFaultRound = (trial: PlannedTrial): RoundSpec => ({
  ...trial,
  name: [trial.fault, trial.role, trial.nth].filter(Boolean).join("-"),
  lastsMs: trial.lastsMs + TRIAL_OVERHEAD_MS,
  async play(round) {
    const testbed = round as ProfiledTestbed;
    const release = new AbortController();
    let failed: FailedAims = { missed: [], premature: [] };
    let lasting: InjectedFault[] = [];
    const { cluster } = testbed.servers.topology;
    const isHealthy = await runTrials(testbed, [trial], async () => {
      if (trial.aims) failed = await injectTargetedFaults(testbed, trial);
      else if (trial.timing === "until replaced") lasting = [await freezeRedisPrimary(testbed, trial.text!, release)];
      else if (cluster && trial.fault === "redis-failover")
        lasting = await failOverCluster(testbed, cluster, release.signal);
      else await injectUntargetedFault(testbed, trial);
    }).finally(() => release.abort());
    await Promise.all(lasting.map(({ over }) => over));
    const aims = [...(testbed.ledger().some(isRepeated) ? [] : failed.premature), ...failed.missed];
    const lateWorkers = aims.some(({ at }) => at === "effect") ? trial.lateWorkers : undefined;
    return { isHealthy, again: aims.length > 0 ? makeFaultRound({ ...trial, aims, lateWorkers }) : undefined };
  },
});

/**
 * Builds the test of the user's own `--faults` plan. It has no warm-up jobs, because the plan's times count from the
 * first job.
 */
export function userFaultsRound(faults: readonly PlannedFault[], roundMs: number): RoundSpec {
  const trials = [...new Set(faults.map(({ name }) => name))].map((fault) => ({
    fault,
    graceful: fault === "worker-terminate",
  }));
  async function injectGiven(testbed: ProfiledTestbed): Promise<void> {
    const { plan, profile, load, activity, workers, moments, journal, loadStartNs } = testbed;
    const workDone = new AbortController();
    const signal = AbortSignal.any([testbed.signal, workDone.signal]);
    setMaxListeners(0, signal);
    const driver = createFaultDriver(testbed, { faults, roundMs, signal });
    try {
      await driver.injectInitial();
      moments.arm(
        workers.all.map((_, index) => driver.triggersFor(index + 1)),
        driver.triggered,
      );
      driver.start(loadStartNs);
      await load.add(jobsOf(plan.work));
      // End the test once all jobs are done and all timed faults are due, because a fault that waits for another job
      // would never fire.
      const timedMs = faults.map(({ trigger }) => (trigger.kind === "at" ? trigger.atMs : 0));
      let busyNs = Math.max(journal.now(), loadStartNs + Math.max(...timedMs) * 1e6);
      let isOver = false;
      const over = driver.allOver().then(() => {
        isOver = true;
      });
      const isIdle = () => {
        if (driver.active().length > 0 || load.pending() > 0 || activity.workedNs() === 0)
          busyNs = Math.max(busyNs, journal.now());
        return (
          plan.work.from !== "program" && areWorkersIdle(testbed, busyNs + TRIAL_OVERHEAD_MS * 1e6, profile.paceMs)
        );
      };
      await until(testbed.signal, () => isOver || isIdle(), Number.POSITIVE_INFINITY);
      workDone.abort();
      await over;
    } finally {
      await driver.healAll();
    }
  }
  return {
    name: GIVEN_STEP,
    lastsMs: roundMs,
    play: async (testbed) => ({
      isHealthy: await runTrials(
        testbed as ProfiledTestbed,
        trials,
        () => injectGiven(testbed as ProfiledTestbed),
        false,
      ),
    }),
  };
}
