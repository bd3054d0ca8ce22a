import type { Finding } from "../../contracts/check.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import type { ModuleRef } from "../../contracts/module-ref.ts";
import { UsageError } from "../../core/errors.ts";
import { loadModule } from "../../core/load-module.ts";
import { planMatrixCell } from "../../lock/matrix/cell-plan.ts";
import type { MatrixLock, MatrixWorkloads } from "../../lock/matrix/cells.ts";
import { jobFromModule } from "../../lock/worker/lock-worker.ts";
import type { VirtualWorld } from "../../simulation/servers/world.ts";
import type { Property } from "../../verdict/property.ts";
import { readCallOption } from "../call/call.ts";
import { analyzeLockRound, type LockRound } from "../checks/round.ts";
import { validGrantChecker } from "../checks/valid-grant.ts";
import { hostNameOf } from "../host-name.ts";
import { judgeLock } from "../judge.ts";
import { loadCustomChecks } from "../own-checks.ts";
import { type LoadWorkloads, loadModulesPerSimulatedProcess } from "../virtual/load-copies.ts";
import { simulateRounds } from "../virtual/simulate.ts";
import type { LoadWorkerModules } from "../virtual/worker.ts";
import type { Fault } from "./faults.ts";
import { KeyspaceMonitor, removeRedisItem } from "./keyspace-monitor.ts";
import { type LeftoverRedisItem, listLeftoverRedisItems } from "./leftovers.ts";
import type { FaultedCallSite, LockCallSiteRecorder } from "./lock-calls.ts";
import { type LockTimer, TimerMonitor } from "./own-timers.ts";
import { MAX_WORKERS, needsProxy, type Schedule, scheduleToScenario } from "./schedule.ts";

/** The lock under test, with the queue, jobs and checks that a search needs to run it. */
export interface LockUnderSearch {
  lock: MatrixLock;
  /** The module that implements the job queue. */
  queue: ModuleRef;
  jobs: Readonly<Record<string, ModuleRef & { needsFencing: boolean }>>;
  /** The modules with the user's own checks. */
  checks?: readonly string[] | undefined;
}

/**
 * Converts a schedule to a plan, for either virtual time or real processes.
 * @throws UsageError if its faults conflict
 */
export function planOfSchedule(schedule: Schedule, subject: LockUnderSearch): LockPlan {
  return {
    ...planMatrixCell(cellOf(schedule, subject), workloadsOf(subject)),
    proxied: needsProxy(schedule),
    slowsFloods: !schedule.isMeasured,
    excusesLimits: true,
    hasOwnHosts: schedule.hasOwnHosts,
    ownTimerMs: schedule.ownTimerMs,
    checks: subject.checks,
  };
}

function planIfPossible(schedule: Schedule, subject: LockUnderSearch): LockPlan | undefined {
  // A failover permanently stops the primary, so any other Redis fault would wait forever for that server.
  const names = schedule.faults.map(({ name }) => name);
  const ofRedis = names.filter((name) => name.startsWith("redis-"));
  if (ofRedis.length > 1 && ofRedis.includes("redis-failover")) return undefined;
  try {
    return planOfSchedule(schedule, subject);
  } catch (error) {
    if (error instanceof UsageError) return undefined;
    throw error;
  }
}

const cellOf = (schedule: Schedule, { lock }: LockUnderSearch) => ({
  id: "explored",
  repeat: 1,
  lock,
  scenario: scheduleToScenario(schedule),
  seed: schedule.seed,
});

const workloadsOf = ({ queue, jobs }: LockUnderSearch): MatrixWorkloads => ({
  queue: () => ({ module: queue, ack: ["inside", "after"] }),
  job: (name) => jobs[name]!,
  scenarios: "",
});

/** The result of running one schedule. `broke` is true after any failure, even one that no lock can prevent. */
export interface ExecutedSchedule {
  round: LockRound;
  leftovers: readonly LeftoverRedisItem[];
  /** The violations, the warnings that explain them, and the failures that no lock can prevent. */
  findings: readonly Finding[];
  /** Suspicious behavior that did no harm. */
  warnings: readonly Finding[];
  broke: boolean;
  /**
   * Whether each lock property passed, failed or was not tested in this schedule. The search merges these results over
   * all schedules.
   */
  properties: Property[];
  leftOut: string[];
  /** Set if a check threw an error, as a sentence. Then the schedule may have a defect that nobody saw. */
  checkError: string | undefined;
  /** The long timers that the lock set. Absent: they were not watched. */
  timers?: LockTimer[] | undefined;
  /** The lock call that each fault hit. Absent if no stack traces were captured. */
  faultCalls?: (FaultedCallSite | undefined)[] | undefined;
}

interface PlayOptions {
  /** If set, records the source line of each Redis command. */
  calls?: LockCallSiteRecorder;
  /** The Redis items that an earlier run of this schedule leaked. This run deletes each one as soon as it is leaked. */
  removed?: readonly LeftoverRedisItem[];
}

/** Runs a schedule in virtual time. Resolves with undefined if its faults conflict. */
export type SchedulePlayer = (schedule: Schedule, options?: PlayOptions) => Promise<ExecutedSchedule | undefined>;

/** Returns each simulated worker's function that loads its copy of the lock. */
export type LoadLockCopies = (hasOwnHosts: boolean) => Promise<LoadWorkloads[]>;

export function createLockCopyLoader({ lock: { module }, jobs }: LockUnderSearch): LoadLockCopies {
  // A package may read the host name while loading, so workers with separate host names need separate module copies.
  const copiesByHosts = new Map<boolean, Promise<LoadWorkloads[]>>();
  const paths = { lock: module.path, call: readCallOption(module.options), job: jobs.webhook!.path };
  return (hasOwnHosts) =>
    copiesByHosts.getOrInsertComputed(hasOwnHosts, () => {
      const hosts = Array.from({ length: MAX_WORKERS }, (_, index) => hostNameOf({ hasOwnHosts }, index + 1));
      return loadModulesPerSimulatedProcess({ ...paths, workers: MAX_WORKERS }, hosts);
    });
}

/**
 * Creates the function that runs a schedule against the lock in virtual time, and checks the result.
 * @param defect a kind of finding that counts as a violation, even if it is normally a warning or not guaranteed
 */
export function createSchedulePlayer(
  subject: LockUnderSearch,
  defect?: string,
  loadCopies = createLockCopyLoader(subject),
): SchedulePlayer {
  let checks: ReturnType<typeof loadCustomChecks> | undefined;
  const starters = new Map<string, Promise<LoadWorkerModules>>();
  // The built-in jobs are stateless, so all workers can share one job module.
  async function starterFor({ job: { path }, hasOwnHosts = false }: LockPlan): Promise<LoadWorkerModules> {
    const loaded = await loadCopies(hasOwnHosts);
    const job = jobFromModule(await loadModule(path), path);
    return async (worker) => ({ ...(await loaded[worker - 1]!()), job });
  }
  return async (schedule, { calls, removed = [] } = {}) => {
    const plan = planIfPossible(schedule, subject);
    if (!plan) return undefined;
    const startProcess = await starters.getOrInsertComputed(`${plan.job.path} ${plan.hasOwnHosts}`, () =>
      starterFor(plan),
    );
    checks ??= loadCustomChecks(plan);
    await checks;
    const { areTimersExact } = schedule;
    // Track timers only for the user's locks. A built-in lock is bundled with the worker's code, so their timers cannot
    // be told apart.
    const timers = subject.lock.family === "own" && !schedule.judgesOnlyGrants ? new TimerMonitor() : undefined;
    const keyspace = new KeyspaceMonitor();
    const onWorld = (world: VirtualWorld) => {
      keyspace.watch(world);
      for (const leftover of removed) world.time.at(leftover.sinceNs + 1, () => removeRedisItem(world, leftover));
      calls?.watch(world);
      timers?.watch(world);
    };
    const armRounds = await simulateRounds({
      plan,
      startProcess,
      areTimersExact,
      onWorld,
      onEvent: keyspace.onEvent,
    }).finally(() => calls?.stop());
    const { events } = armRounds[0]!;
    calls?.addPlaces(events);
    const planAlone = (fault: Fault) => planOfSchedule({ ...schedule, faults: [fault] }, subject).rounds[0]!.faults[0]!;
    const { findings, limits, checkErrors, ...judged } = judgeLock(
      { plan, armRounds },
      { defect, checks: await checks },
    );
    const { properties, leftOut, warnings, broke } = judged;
    const round = analyzeLockRound(armRounds[0]!, plan);
    const counts = (property: string | undefined) =>
      !schedule.judgesOnlyGrants || property === validGrantChecker.property;
    return {
      round,
      leftovers: listLeftoverRedisItems(round, keyspace.items),
      findings: [...findings, ...limits].filter(({ property }) => counts(property)),
      warnings: warnings.filter(({ property }) => counts(property)),
      properties: properties.filter(({ name }) => counts(name)),
      leftOut,
      broke,
      checkError: checkErrors[0],
      timers: timers?.timersIn(round),
      faultCalls: calls && schedule.faults.map((fault) => calls.findCall(planAlone(fault), events)),
    };
  };
}
