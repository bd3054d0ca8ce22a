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
import { isQuiet, readOpenWork, UNSEEN_MS } from "../trial/progress.ts";
import { playTrial } from "../trial/trial.ts";
import { type Aim, aimFaults } from "./aim.ts";
import { withBacklog } from "./backlog.ts";
import { measureWorkers } from "./machine.ts";
import type { MovedTicks } from "./moved-ticks.ts";
import { driverOf, type Injected, inject, planned, type Step, type TrialStage, until } from "./stage.ts";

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
  watchMs?: number;
  /** By how many seconds the moved clock of a worker is behind. */
  clockBehindS?: ((worker: number) => number) | undefined;
  /** Further environment of a worker. */
  environmentOf?(worker: number): Record<string, string>;
}

/** About how long the other parts of a trial take, in ms. */
const PARTS_MS = 3_000;
/** After this time in one fault, work comes only twice a second, in ms. */
const FULL_RATE_MS = 12_000;

/** Why a trial has no fault if its first work was not done. */
export const FAILED_BEFORE = "was left out, as work failed before it";

/** So many periodic commands that have stopped are recorded. */
const MAX_STOPPED = 20;

/**
 * Plays the trials of one round. Resolves with true if the program did well.
 * @param injectFaults resolves when the faults have healed
 * @param warms false: no work comes before the faults
 */
async function playTrials(
  stage: TrialStage,
  trials: readonly (TrialKind & Pick<PlannedTrial, "watchMs">)[],
  injectFaults: () => Promise<void>,
  warms = true,
): Promise<boolean> {
  const { plan, profile, recorder } = stage;
  recorder.mark("trials", { trials: trials.map(pickKind) });
  const isTolerated = trials.some(({ tolerated }) => tolerated);
  let before: Usage[] = [];
  let watchedNs = 0;
  // A tick before the fault would cost a restart. It is needed only where rows of an earlier round may block the job.
  const skipsTick = stage.movedTicks && !stage.servers.postgres;
  const outcome = await playTrial(stage, {
    // A batch that can be added only once is kept for the fault.
    usualMs: warms && !skipsTick && profile.canRepeat ? undefined : profile.paceMs + 1_000,
    isTolerated,
    async inject() {
      before = await measureWorkers(stage);
      recorder.mark("faults-begin", {});
      await (stage.movedTicks ? injectAtTick(stage, stage.movedTicks, injectFaults) : injectFaults());
      watchedNs = recorder.now() + Math.max(0, ...trials.map(({ watchMs = 0 }) => watchMs)) * 1e6;
    },
    async afterFirstAttempt(healedNs, isWell) {
      // After a failed probe, this is of use only to show which role has stopped.
      if (!isTolerated && (isWell || plan.roles)) await noteStoppedCommands(stage, healedNs);
    },
  });
  if (outcome === "failed before") {
    for (const trial of trials.keys()) recorder.mark("missed", { trial, why: FAILED_BEFORE });
    return false;
  }
  await refuseKnownJobs(stage);
  if (outcome === "well") await until(stage.signal, () => recorder.now() >= watchedNs, Number.POSITIVE_INFINITY);
  recorder.mark("usage", { before, after: await measureWorkers(stage) });
  return outcome === "well";
}

/** The faults begin just before a tick, and their planned times count from then. */
async function injectAtTick(stage: TrialStage, ticks: MovedTicks, injectFaults: () => Promise<void>): Promise<void> {
  const tick = await ticks.approach();
  stage.loadStartNs = stage.recorder.now();
  await injectFaults();
  // A queue gives the job of a dead worker to another. That repeat must come before the clocks move, or it would not count.
  const { timeoutsMs, leaseMs } = stage.profile;
  const isReleased = () => stage.activity.heldLocks().every((lock) => lock.sinceNs < tick.opensNs);
  await stage.observation.caughtUp();
  if (timeoutsMs > (leaseMs ?? 0)) await until(stage.signal, isReleased, timeoutsMs);
  // If the effect has not come by then, the healing waits for it.
  await ticks.finish(tick, ticks.habits.runMs);
}

function pickKind({ fault, role, nth, aimed, graceful, tolerated, losesWrites }: TrialKind): TrialKind {
  return { fault, role, nth, aimed, graceful, tolerated, losesWrites };
}

/** Gives the timers of the program a few of their periods, and notes those that stay silent. */
async function noteStoppedCommands(stage: TrialStage, healedNs: number): Promise<void> {
  const { profile, observation, recorder, clock, signal } = stage;
  const findStopped = async () => {
    await observation.noteBlocked();
    return observation.periodicCommands.findStopped(profile.periodicCommands, healedNs);
  };
  const periodMs = Math.max(0, ...(await findStopped()).map(({ kind }) => profile.periodicCommands.get(kind) ?? 0));
  const limitMs = (UNSEEN_MS + 2 * periodMs) * clock.slowdown();
  await until(signal, async () => (await findStopped()).length === 0, limitMs, 250);
  const stopped = (await findStopped()).slice(0, MAX_STOPPED);
  if (stopped.length > 0) recorder.mark("stopped", { habits: stopped, silentMs: (recorder.now() - healedNs) / 1e6 });
}

/** @throws UsageError if the workers take the jobs of a later round, and skip all of them */
async function refuseKnownJobs(stage: TrialStage): Promise<void> {
  const { profile, activity, workers, servers } = stage;
  if (!profile.skipsKnownJobs || activity.done.size > 0 || !servers.node.owned) return;
  if (!stage.ledger().some(({ accepted }) => accepted)) return;
  if ((await readOpenWork(stage, false)).size > 0 || (await servers.stored.givenUp()).length > 0) return;
  throw new UsageError(
    "The same jobs were added again for the next round, but none of them had an effect. The program probably remembers them, for example in a database. " +
      "Let the command that adds the jobs empty this database first. Or give each job a new number: --start 'node enqueue.js {id}'." +
      quotedLines(workers.lastLines()),
    { code: "JOBS_KNOWN" },
  );
}

/** Offers work until `end` resolves, no faster than the workers can do it. A command that adds all jobs runs again if `needsMore`. */
async function offerUntil(stage: TrialStage, end: Promise<unknown>, needsMore = () => false): Promise<void> {
  const { plan, profile, activity, load, journal } = stage;
  const { work, workers } = plan;
  const over = new AbortController();
  const signal = AbortSignal.any([stage.signal, over.signal]);
  const ending = end.finally(() => over.abort());
  ending.catch(() => {});
  const startedNs = journal.now();
  // Requests cost little, and their answers are the measurement.
  const leastMs = work.from === "requests" ? 0 : Math.max(work.from === "bullmq" ? 100 : 250, profile.jobMs / workers);
  const everyMs = "perSecond" in work ? Math.max(1000 / work.perSecond, leastMs, 1) : 300;
  for (let offeredNs = 0; !signal.aborted; ) {
    const isDry = async () =>
      needsMore() &&
      activity.workedNs() > offeredNs &&
      isQuiet(stage, offeredNs, 0) &&
      !(profile.reusesNames && (await readOpenWork(stage, false)).size > 0);
    const isDue =
      work.from === "command"
        ? offeredNs === 0 || stage.load.isClient() || (await isDry())
        : work.from === "requests" || load.pending() <= 2 * workers;
    if (isDue && stage.load.canAdd() && !signal.aborted) {
      offeredNs = journal.now();
      await load.add(1);
    }
    await sleepUnlessAborted(journal.now() - startedNs > FULL_RATE_MS * 1e6 ? Math.max(everyMs, 500) : everyMs, signal);
  }
  await ending;
}

/** A worker that shuts down may still take a job. A batch is often done by then, so another one comes. */
async function offerBatchWhile(stage: TrialStage, fault: Promise<void>): Promise<void> {
  if (stage.plan.work.from !== "command" || stage.profile.reusesNames) return;
  let isOver = false;
  const note = () => {
    isOver = true;
  };
  fault.then(note, note);
  await until(stage.signal, () => isOver || stage.load.pending() === 0, Number.POSITIVE_INFINITY);
  if (!isOver && stage.load.canAdd()) await stage.load.add(1);
}

/** How long sentinels may take to agree on a new primary, in ms. */
const FAILOVER_MS = 30_000;

/** Resolves when the workers have begun with the work that is offered from now on. */
function untilWorkFlows({ plan, activity, load, recorder, signal, profile }: TrialStage): Promise<boolean> {
  const sinceNs = recorder.now();
  // A batch is in Redis first: the trial is about the workers, and not about the script that adds their jobs.
  const isAdding = () => plan.work.from === "command" && !load.isClient() && load.pending() > 0;
  return until(signal, () => activity.workedNs() > sinceNs && !isAdding(), 20_000 + profile.paceMs, 10);
}

/**
 * Lets the primary hang, and resolves when the sentinels have replaced it. A client that never leaves a hung server would go on if that did.
 * So the fault lasts until `release` aborts.
 */
async function hangPrimary(stage: TrialStage, text: string, release: AbortController): Promise<Injected> {
  const { servers, recorder, clock, signal } = stage;
  const isReplaced = async () => (await servers.topology.sentinelGroup?.primary().catch(() => 0)) !== 0;
  const hanging = untilWorkFlows(stage).then(async () => {
    const injected = inject(stage, planned(stage, text), 0, release.signal);
    if (await until(signal, isReplaced, FAILOVER_MS * clock.slowdown())) return injected;
    recorder.mark("missed", { trial: 0, why: "made the sentinels promote no replica. Run it on a quieter machine" });
    release.abort();
    await injected.over;
    return injected;
  });
  await offerUntil(stage, hanging);
  return await hanging;
}

/** A fault of Redis or of the connections, or one of a worker that needs no aim. */
async function injectUnaimed(stage: TrialStage, { text = "", timing }: PlannedTrial, trial: number): Promise<void> {
  if (timing === "amid" || (timing === "after" && stage.load.isClient())) {
    const over = untilWorkFlows(stage).then(() => inject(stage, planned(stage, text), trial).over);
    return await offerUntil(stage, over);
  }
  const { begun, over } = inject(stage, planned(stage, text), trial);
  await begun;
  await (timing === "idle" ? over : offerUntil(stage, over));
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
    lastsMs: Math.max(...trials.map(({ lastsMs }) => lastsMs)) + PARTS_MS,
    environmentOf: first.environmentOf,
    clockBehindS: first.clockBehindS,
    async play(round) {
      const stage = round as TrialStage;
      const again: PlannedTrial[] = [];
      const unaimed = [...trials.entries()].filter(([, { text }]) => text !== undefined);
      async function injectAimed(): Promise<void> {
        const takeAim = (hasBacklog = false) => aimFaults(stage, aims, hasBacklog);
        const { fired, over } = await (first.graceful ? withBacklog(stage, takeAim) : takeAim());
        let isAiming = true;
        const others = fired.then(async (left) => {
          isAiming = false;
          for (const [index, trial] of trials.entries()) {
            const own = left.filter((aim) => aim.trial === index);
            const writes = own.filter(({ at }) => typeof at === "object");
            const [write] = writes.flatMap(({ at }) => (typeof at === "object" ? nameWrite(at) : []));
            const isMissed = own.length === trial.aims?.length;
            if (!isMissed && write === undefined) continue;
            const what = write ? `never came between ${write} and the effect of its job` : "took no job from a worker";
            stage.recorder.mark("missed", { trial: index, why: `${what}. Give the program more jobs` });
            again.push({ ...trial, aims: isMissed ? own : writes });
          }
          if (first.graceful && left.length === 0) await offerBatchWhile(stage, over);
          await Promise.all(unaimed.map(([index, { text = "" }]) => inject(stage, planned(stage, text), index).over));
        });
        await offerUntil(stage, Promise.all([over, others]), () => isAiming);
      }
      const release = new AbortController();
      let lasting: Injected | undefined;
      const isWell = await playTrials(stage, trials, async () => {
        if (aims.length > 0) await injectAimed();
        else if (first.timing === "until replaced") lasting = await hangPrimary(stage, first.text!, release);
        else await injectUnaimed(stage, first, 0);
      }).finally(() => release.abort());
      await lasting?.over;
      return { isWell, again: again.length > 0 ? trialStep(again) : undefined };
    },
  };
}

/** The faults that the user has chosen, with the jobs of `--jobs`. Their times count from the first job, so no work comes before. */
export function givenStep(faults: readonly PlannedFault[], roundMs: number): Step {
  const trials = [...new Set(faults.map(({ name }) => name))].map((fault) => ({
    fault,
    graceful: fault === "worker-terminate",
  }));
  async function injectGiven(stage: TrialStage): Promise<void> {
    const { plan, profile, load, activity, workers, moments, journal, loadStartNs } = stage;
    const workDone = new AbortController();
    const signal = AbortSignal.any([stage.signal, workDone.signal]);
    setMaxListeners(0, signal);
    const driver = driverOf(stage, { faults, roundMs, signal });
    try {
      await driver.injectInitial();
      moments.arm(
        workers.all.map((_, index) => driver.triggersFor(index + 1)),
        driver.triggered,
      );
      driver.start(loadStartNs);
      await load.add(jobsOf(plan.work));
      // When all jobs are done, a fault that waits for a job would wait for ever.
      const timedMs = faults.map(({ trigger }) => (trigger.kind === "at" ? trigger.atMs : 0));
      let busyNs = Math.max(journal.now(), loadStartNs + Math.max(...timedMs) * 1e6);
      let isOver = false;
      const over = driver.allOver().then(() => {
        isOver = true;
      });
      const isIdle = () => {
        if (driver.active().length > 0 || load.pending() > 0 || activity.workedNs() === 0)
          busyNs = Math.max(busyNs, journal.now());
        return plan.work.from !== "program" && isQuiet(stage, busyNs + PARTS_MS * 1e6, profile.paceMs);
      };
      await until(stage.signal, () => isOver || isIdle(), Number.POSITIVE_INFINITY);
      workDone.abort();
      await over;
    } finally {
      await driver.healAll();
    }
  }
  return {
    name: GIVEN_STEP,
    lastsMs: roundMs,
    play: async (stage) => ({
      isWell: await playTrials(stage as TrialStage, trials, () => injectGiven(stage as TrialStage), false),
    }),
  };
}
