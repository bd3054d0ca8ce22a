// The steps of a real run that have faults. Each plays the common trial, and injects its faults in its own way.
import { setMaxListeners } from "node:events";
import type { PlannedFault } from "../../contracts/fault.ts";
import { UsageError } from "../../core/errors.ts";
import { sleepUnlessAborted } from "../../core/waiting.ts";
import { GIVEN_STEP, jobsOf } from "../../program/plan.ts";
import type { Usage } from "../../program/record/events.ts";
import { quotedLines } from "../../program/shell.ts";
import { nameWrite } from "../infer/early-writes.ts";
import type { TrialKind } from "../judge/record.ts";
import { isQuiet, readOpenWork, UNTRACED_JOB_WAIT_MS } from "../trial/progress.ts";
import { playTrial } from "../trial/trial.ts";
import { type Aim, aimFaults } from "./aim.ts";
import { withBacklog } from "./backlog.ts";
import { measureWorkers } from "./machine.ts";
import type { MovedTicks } from "./moved-ticks.ts";
import { driverOf, type InjectedFault, inject, type ProfiledTestbed, parseFault, type Step, until } from "./testbed.ts";

/** A default fault, and how it is brought about. It has either aims, or a text in the fault language. */
export interface PlannedTrial extends TrialKind {
  fault: string;
  /** About how long the fault and the wait for its jobs take, in ms. */
  lastsMs: number;
  aims?: readonly Aim[];
  text?: string;
  /**
   * `idle`: no work comes while it lasts. `after`: work comes as soon as it has begun. `amid`: it begins while work flows.
   * `until replaced`: so does a fault of the primary, and it stays. The healing is that the sentinels promote a replica.
   */
  timing?: "idle" | "after" | "amid" | "until replaced";
  /** The workers run for at least this long after the fault, in ms, so that their timers meet what it has left. */
  keepRunningMs?: number;
  /** By how many seconds the moved clock of a worker is behind. */
  clockBehindS?: ((worker: number) => number) | undefined;
  environmentOf?(worker: number): Record<string, string>;
}

/** About how long the other parts of a trial take, in ms. */
const TRIAL_OVERHEAD_MS = 3_000;
/** After this time in one fault, work comes only twice a second, in ms. */
const FULL_RATE_MS = 12_000;

/** The reason given for a trial whose warm-up jobs failed. */
export const FAILED_BEFORE = "was skipped, because jobs failed before it was injected";

const MAX_STOPPED = 20;

/**
 * Plays the trials of one round. Resolves with true if the program did well.
 * @param injectFaults resolves when the faults have healed
 * @param warms false: no work comes before the faults
 */
async function playTrials(
  testbed: ProfiledTestbed,
  trials: readonly (TrialKind & Pick<PlannedTrial, "keepRunningMs">)[],
  injectFaults: () => Promise<void>,
  warms = true,
): Promise<boolean> {
  const { plan, profile, recorder } = testbed;
  recorder.mark("trials", { trials: trials.map(pickKind) });
  const isTolerated = trials.some(({ tolerated }) => tolerated);
  let before: Usage[] = [];
  let keepRunningUntilNs = 0;
  // Skip the warm-up tick, which costs a restart, unless rows from an earlier round could block the job.
  const skipsTick = testbed.movedTicks && !testbed.servers.postgres;
  const outcome = await playTrial(testbed, {
    // If `--start` can run only once, skip the warm-up and save its jobs for the fault.
    usualMs: warms && !skipsTick && profile.canRepeat ? undefined : profile.paceMs + 1_000,
    isTolerated,
    interruptsJob: trials.some(({ aimed, graceful, fault }) => (aimed || fault === "worker-kill") && !graceful),
    allowsLoss: trials.every(
      ({ graceful, losesWrites }) => losesWrites || (plan.guarantee === "at-most-once" && !graceful),
    ),
    async inject() {
      before = await measureWorkers(testbed);
      recorder.mark("faults-begin", {});
      await (testbed.movedTicks ? injectAtTick(testbed, testbed.movedTicks, injectFaults) : injectFaults());
      keepRunningUntilNs = recorder.now() + Math.max(0, ...trials.map(({ keepRunningMs = 0 }) => keepRunningMs)) * 1e6;
    },
    async afterFirstAttempt(healedNs, isHealthy) {
      // After a failed probe, stopped timers matter only to show which role is stuck.
      if (!isTolerated && (isHealthy || plan.roles)) await noteStoppedCommands(testbed, healedNs);
    },
  });
  if (outcome === "failed before") {
    for (const trial of trials.keys()) recorder.mark("missed", { trial, why: FAILED_BEFORE });
    return false;
  }
  await refuseKnownJobs(testbed);
  if (outcome === "well")
    await until(testbed.signal, () => recorder.now() >= keepRunningUntilNs, Number.POSITIVE_INFINITY);
  recorder.mark("usage", { before, after: await measureWorkers(testbed) });
  return outcome === "well";
}

/** The faults begin just before a tick, and their planned times count from then. */
async function injectAtTick(
  testbed: ProfiledTestbed,
  ticks: MovedTicks,
  injectFaults: () => Promise<void>,
): Promise<void> {
  const tick = await ticks.approach();
  testbed.loadStartNs = testbed.recorder.now();
  await injectFaults();
  // Wait for a dead worker's job to be redelivered now, because a duplicate after the next clock move is not counted.
  const { timeoutsMs, leaseMs } = testbed.profile;
  const isReleased = () => testbed.activity.heldLocks().every((lock) => lock.sinceNs < tick.opensNs);
  await testbed.observation.caughtUp();
  if (timeoutsMs > (leaseMs ?? 0)) await until(testbed.signal, isReleased, timeoutsMs);
  // If the effect has not come by then, the end of the faults waits for it.
  await ticks.finish(tick, ticks.tickProfile.runMs);
}

function pickKind({ fault, role, nth, aimed, graceful, tolerated, losesWrites }: TrialKind): TrialKind {
  return { fault, role, nth, aimed, graceful, tolerated, losesWrites };
}

/** Gives the timers of the program a few of their periods, and notes those that stay silent. */
async function noteStoppedCommands(testbed: ProfiledTestbed, healedNs: number): Promise<void> {
  const { profile, observation, recorder, clock, signal } = testbed;
  const findStopped = async () => {
    await observation.noteBlocked();
    return observation.periodicCommands.findStopped(profile.periodicCommands, healedNs);
  };
  const periodMs = Math.max(0, ...(await findStopped()).map(({ kind }) => profile.periodicCommands.get(kind) ?? 0));
  const limitMs = (UNTRACED_JOB_WAIT_MS + 2 * periodMs) * clock.slowdown();
  await until(signal, async () => (await findStopped()).length === 0, limitMs, 250);
  const stopped = (await findStopped()).slice(0, MAX_STOPPED);
  if (stopped.length > 0) recorder.mark("stopped", { habits: stopped, silentMs: (recorder.now() - healedNs) / 1e6 });
}

/** @throws UsageError if the workers take the jobs of a later round, and skip all of them */
async function refuseKnownJobs(testbed: ProfiledTestbed): Promise<void> {
  const { profile, activity, workers, servers } = testbed;
  if (!profile.skipsKnownJobs || activity.done.size > 0 || !servers.node.owned) return;
  if (!testbed.ledger().some(({ accepted }) => accepted)) return;
  if ((await readOpenWork(testbed, false)).size > 0 || (await servers.stored.givenUp()).length > 0) return;
  throw new UsageError(
    "The same jobs were added again for the next round, but none of them had an effect. The program probably remembers them, for example in a database. " +
      "Let the command that adds the jobs empty this database first. Or give each job a new number: --start 'node enqueue.js {id}'." +
      quotedLines(workers.lastLines()),
    { code: "JOBS_KNOWN" },
  );
}

/** Offers work until `end` resolves, no faster than the workers can do it. A command that adds all jobs runs again if `needsMore`. */
async function offerUntil(testbed: ProfiledTestbed, end: Promise<unknown>, needsMore = () => false): Promise<void> {
  const { plan, profile, activity, load, journal } = testbed;
  const { work, workers } = plan;
  const over = new AbortController();
  const signal = AbortSignal.any([testbed.signal, over.signal]);
  const ending = end.finally(() => over.abort());
  ending.catch(() => {});
  const startedNs = journal.now();
  // Do not throttle HTTP requests: they are cheap, and their responses are what is measured.
  const leastMs = work.from === "requests" ? 0 : Math.max(work.from === "bullmq" ? 100 : 250, profile.jobMs / workers);
  const everyMs = "perSecond" in work ? Math.max(1000 / work.perSecond, leastMs, 1) : 300;
  for (let offeredNs = 0; !signal.aborted; ) {
    const isQueueDrained = async () =>
      needsMore() &&
      activity.workedNs() > offeredNs &&
      isQuiet(testbed, offeredNs, 0) &&
      !(profile.reusesNames && (await readOpenWork(testbed, false)).size > 0);
    const isDue =
      work.from === "command"
        ? offeredNs === 0 || testbed.load.isClient() || (await isQueueDrained())
        : work.from === "requests" || load.pending() <= 2 * workers;
    if (isDue && testbed.load.canAdd() && !signal.aborted) {
      offeredNs = journal.now();
      await load.add(1);
    }
    await sleepUnlessAborted(journal.now() - startedNs > FULL_RATE_MS * 1e6 ? Math.max(everyMs, 500) : everyMs, signal);
  }
  await ending;
}

/** Adds another batch during a shutdown, to test a worker that takes a new job after SIGTERM. */
async function offerBatchWhile(testbed: ProfiledTestbed, fault: Promise<void>): Promise<void> {
  if (testbed.plan.work.from !== "command" || testbed.profile.reusesNames) return;
  let isOver = false;
  const note = () => {
    isOver = true;
  };
  fault.then(note, note);
  await until(testbed.signal, () => isOver || testbed.load.pending() === 0, Number.POSITIVE_INFINITY);
  if (!isOver && testbed.load.canAdd()) await testbed.load.add(1);
}

/** How long sentinels may take to agree on a new primary, in ms. */
const FAILOVER_MS = 30_000;

/** Resolves when the workers have begun with the work that is offered from now on. */
function untilWorkFlows({ plan, activity, load, recorder, signal, profile }: ProfiledTestbed): Promise<boolean> {
  const sinceNs = recorder.now();
  // Wait until the whole batch is enqueued, so that the fault hits the workers and not the producer.
  const isAdding = () => plan.work.from === "command" && !load.isClient() && load.pending() > 0;
  return until(signal, () => activity.workedNs() > sinceNs && !isAdding(), 20_000 + profile.paceMs, 10);
}

/**
 * Lets the primary hang, and resolves when the sentinels have replaced it. A client that never leaves a hung server would go on if that did.
 * So the fault lasts until `release` aborts.
 */
async function hangPrimary(testbed: ProfiledTestbed, text: string, release: AbortController): Promise<InjectedFault> {
  const { servers, recorder, clock, signal } = testbed;
  const isReplaced = async () => (await servers.topology.sentinelGroup?.primary().catch(() => 0)) !== 0;
  const hanging = untilWorkFlows(testbed).then(async () => {
    const injected = inject(testbed, parseFault(testbed, text), 0, release.signal);
    if (await until(signal, isReplaced, FAILOVER_MS * clock.slowdown())) return injected;
    recorder.mark("missed", { trial: 0, why: "did not trigger a Sentinel failover. Run it on a quieter machine" });
    release.abort();
    await injected.over;
    return injected;
  });
  await offerUntil(testbed, hanging);
  return await hanging;
}

/** A fault of Redis or of the connections, or one of a worker that needs no aim. */
async function injectUnaimed(
  testbed: ProfiledTestbed,
  { text = "", timing }: PlannedTrial,
  trial: number,
): Promise<void> {
  if (timing === "amid" || (timing === "after" && testbed.load.isClient())) {
    const over = untilWorkFlows(testbed).then(() => inject(testbed, parseFault(testbed, text), trial).over);
    return await offerUntil(testbed, over);
  }
  const { begun, over } = inject(testbed, parseFault(testbed, text), trial);
  await begun;
  await (timing === "idle" ? over : offerUntil(testbed, over));
}

/**
 * One round of default trials. Several share a round if each would wait for the same long timeouts. Then the aimed faults come first, and
 * the others begin when these have.
 */
export function trialStep(trials: readonly PlannedTrial[]): Step {
  const [first] = trials as [PlannedTrial];
  const aims = trials.flatMap(({ aims = [] }, trial) => aims.map((aim) => ({ ...aim, trial })));
  return {
    name: trials.length > 1 ? "crash" : [first.fault, first.role, first.nth].filter(Boolean).join("-"),
    lastsMs: Math.max(...trials.map(({ lastsMs }) => lastsMs)) + TRIAL_OVERHEAD_MS,
    environmentOf: first.environmentOf,
    clockBehindS: first.clockBehindS,
    async play(round) {
      const testbed = round as ProfiledTestbed;
      const again: PlannedTrial[] = [];
      const unaimed = [...trials.entries()].filter(([, { text }]) => text !== undefined);
      async function injectAimed(): Promise<void> {
        const takeAim = (hasBacklog = false) => aimFaults(testbed, aims, hasBacklog);
        const { fired, over } = await (first.graceful ? withBacklog(testbed, takeAim) : takeAim());
        let isAiming = true;
        const others = fired.then(async (left) => {
          isAiming = false;
          for (const [index, trial] of trials.entries()) {
            const own = left.filter((aim) => aim.trial === index);
            const writes = own.filter(({ at }) => typeof at === "object");
            const [write] = writes.flatMap(({ at }) => (typeof at === "object" ? nameWrite(at) : []));
            const isMissed = own.length === trial.aims?.length;
            if (!isMissed && write === undefined) continue;
            const what = write
              ? `could not be injected between ${write} and the effect of its job`
              : "did not hit a running job";
            testbed.recorder.mark("missed", { trial: index, why: `${what}. Give the program more jobs` });
            again.push({ ...trial, aims: isMissed ? own : writes });
          }
          if (first.graceful && left.length === 0) await offerBatchWhile(testbed, over);
          await Promise.all(
            unaimed.map(([index, { text = "" }]) => inject(testbed, parseFault(testbed, text), index).over),
          );
        });
        await offerUntil(testbed, Promise.all([over, others]), () => isAiming);
      }
      const release = new AbortController();
      let lasting: InjectedFault | undefined;
      const isHealthy = await playTrials(testbed, trials, async () => {
        if (aims.length > 0) await injectAimed();
        else if (first.timing === "until replaced") lasting = await hangPrimary(testbed, first.text!, release);
        else await injectUnaimed(testbed, first, 0);
      }).finally(() => release.abort());
      await lasting?.over;
      return { isHealthy, again: again.length > 0 ? trialStep(again) : undefined };
    },
  };
}

/** The faults that the user has chosen, with the jobs of `--jobs`. Their times count from the first job, so no work comes before. */
export function userFaultsStep(faults: readonly PlannedFault[], roundMs: number): Step {
  const trials = [...new Set(faults.map(({ name }) => name))].map((fault) => ({
    fault,
    graceful: fault === "worker-terminate",
  }));
  async function injectGiven(testbed: ProfiledTestbed): Promise<void> {
    const { plan, profile, load, activity, workers, moments, journal, loadStartNs } = testbed;
    const workDone = new AbortController();
    const signal = AbortSignal.any([testbed.signal, workDone.signal]);
    setMaxListeners(0, signal);
    const driver = driverOf(testbed, { faults, roundMs, signal });
    try {
      await driver.injectInitial();
      moments.arm(
        workers.all.map((_, index) => driver.triggersFor(index + 1)),
        driver.triggered,
      );
      driver.start(loadStartNs);
      await load.add(jobsOf(plan.work));
      // When all jobs are done, a fault that waits for a job would wait forever.
      const timedMs = faults.map(({ trigger }) => (trigger.kind === "at" ? trigger.atMs : 0));
      let busyNs = Math.max(journal.now(), loadStartNs + Math.max(...timedMs) * 1e6);
      let isOver = false;
      const over = driver.allOver().then(() => {
        isOver = true;
      });
      const isIdle = () => {
        if (driver.active().length > 0 || load.pending() > 0 || activity.workedNs() === 0)
          busyNs = Math.max(busyNs, journal.now());
        return plan.work.from !== "program" && isQuiet(testbed, busyNs + TRIAL_OVERHEAD_MS * 1e6, profile.paceMs);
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
      isHealthy: await playTrials(
        testbed as ProfiledTestbed,
        trials,
        () => injectGiven(testbed as ProfiledTestbed),
        false,
      ),
    }),
  };
}
