import type { Finding } from "../../contracts/check.ts";
import type { LockSearchFaultName } from "../../contracts/command-fault.ts";
import type { ScenarioLock } from "../../contracts/scenario.ts";
import type { HarnessError } from "../../core/errors.ts";
import { randomStream } from "../../core/random-stream.ts";
import { formatCountWithNoun } from "../../core/words.ts";
import {
  runParallelWithOrderedResults,
  type ScheduleExecutor,
  type SearchBudget,
  type SearchProgress,
} from "../../search/pool.ts";
import type { Property } from "../../verdict/property.ts";
import { contentionSchedule, targetedSchedules } from "./aimed-schedules.ts";
import { acquireTimeoutSchedules } from "./deadlines.ts";
import { type Defect, DefectCollector, type DefectCollectorOptions, type FindingExample } from "./defects.ts";
import { type Fault, isRealFault } from "./faults.ts";
import type { FirstLockHolder } from "./faults-at-commands.ts";
import type { ScheduleOutcome } from "./observe.ts";
import { LongTimerTestPlanner } from "./own-timers.ts";
import { extendForJobRetry, type LockTimings, listUntestedWaits, schedulesForLockTimings } from "./own-times.ts";
import { handOverSchedules, raceSchedules, sameProcessSchedules } from "./races.ts";
import { drawRandomSchedule, mutateSchedule } from "./random-schedules.ts";
import { recoverySchedules } from "./recovery.ts";
import { LeftoverStateTestPlanner } from "./reuse.ts";
import type { ScheduleRun } from "./runner.ts";
import { type KnownDefect, type Schedule, withKeyPerJob } from "./schedule.ts";
import { PropertyResultAggregator } from "./table.ts";
import { isSimulatorLimitation } from "./unsimulated.ts";

export interface SearchCoverage {
  schedules: number;
  /** The search's coverage: how many distinct sequences of lock calls and outcomes it has seen. */
  takeOverOrders: number;
  /** The number of the last schedule that produced a new sequence of lock calls. */
  lastNewOrder: number;
}

export interface SearchOptions extends Pick<DefectCollectorOptions, "confirm" | "onDefects" | "isBrief"> {
  lock: ScenarioLock;
  /** The first holder's commands, at which faults are aimed. Undefined if no worker can acquire the lock. */
  holder: FirstLockHolder | undefined;
  ownTimes?: LockTimings | undefined;
  seed: number;
  budget: SearchBudget;
  /** The faults to exclude from all schedules. */
  skipFaults?: readonly LockSearchFaultName[] | undefined;
  /**
   * True if the user has accepted some findings as known. The search then must not stop at a violation, which may be
   * one of them.
   */
  hasKnownFindings?: boolean | undefined;
  runners: readonly (ScheduleExecutor<Schedule, ScheduleRun> | Promise<ScheduleExecutor<Schedule, ScheduleRun>>)[];
  onProgress?(progress: SearchProgress): void;
}

export interface LockSearchResult {
  tried: SearchCoverage;
  defects: readonly Defect[];
  properties: Property[];
  leftOut: string[];
  /** Violations of properties that no reported defect covers. */
  further: Finding[];
  /** One example of each failure that no lock can prevent. */
  limits: Finding[];
  /** Examples of warnings, which do not fail the run. */
  suspicions: FindingExample[];
  /** Why the lock cannot pass even if no defect was found, as a sentence. */
  doubt: string | undefined;
  /** True: the lock has failed, and further schedules were too slow or could not run. */
  hasEndedEarly?: boolean;
}

/** The corpus size: how many schedules with new coverage are kept for mutation. */
const MAX_KEPT = 200;

/**
 * How much processor time a search spends on further defects once its verdict is certain, unless `--time` gives it
 * more.
 */
const AFTER_VIOLATION_MS = 20_000;

/**
 * Searches for defects. Targeted schedules run first, starting with the fault-free ones, together with follow-ups for
 * their warnings. These do not depend on the seed. Random schedules then alternate with further follow-ups. The same
 * seed and schedule count give the same verdict on any machine.
 */
export async function searchForLockDefects(
  options: SearchOptions,
  accepts?: DefectCollectorOptions["accepts"],
): Promise<LockSearchResult> {
  const { lock, holder, ownTimes, seed, budget } = options;
  const run = new Search(options, { accepts });
  const { tried, defects, kept, commands } = run;
  const faultFree = contentionSchedule(lock);
  const long =
    holder && ownTimes
      ? [...schedulesForLockTimings(ownTimes, holder.worker, faultFree), ...acquireTimeoutSchedules(ownTimes, holder)]
      : [];
  const aimed = [
    faultFree,
    ...(holder ? [...targetedSchedules(holder, faultFree, lock), ...raceSchedules(holder, faultFree)] : []),
    ...(holder ? [...sameProcessSchedules(holder, faultFree), ...handOverSchedules(holder, faultFree)] : []),
    ...long,
    ...(options.hasKnownFindings ? recoverySchedules(holder, faultFree) : []),
  ]
    .filter(({ faults }) => faults.every(run.isWanted))
    .sort((a, b) => Number(a.faults.some(isRealFault)) - Number(b.faults.some(isRealFault)));
  const ofWarning = () => run.provocation("aimed") ?? run.provocation("warnings");
  await run.all(() => (aimed.length > 0 ? { schedule: aimed.shift()!, role: "aimed" } : ofWarning()));
  await defects.reportWaiting();

  const isOver = (): boolean => {
    if ("schedules" in budget) return tried.schedules >= budget.schedules;
    const hasFailed = defects.hasViolation && !options.hasKnownFindings;
    return run.cpuMs >= budget.timeMs && (hasFailed || tried.schedules >= (budget.minSchedules ?? 0));
  };
  let draws = 0;
  const next = (): PlannedSchedule => {
    const random = randomStream(seed, "schedule", ++draws);
    const provocation = draws % 2 === 0 ? (ofWarning() ?? run.provocation("limits")) : undefined;
    if (provocation) return provocation;
    const known = { capabilities: lock.capabilities, commands: [...commands] };
    const varies = kept.length > 0 && draws % 3 === 0;
    const schedule = varies ? mutateSchedule(random.pick(kept), random, known) : drawRandomSchedule(random, known);
    return { schedule, role: "random" };
  };
  if (!isOver()) await run.all(next, isOver);
  // A warning counts as harmless only after its follow-up schedules have run, even if it appeared in the last schedule.
  await run.all(() => run.provocation("aimed"));
  return await run.result();
}

/** The most schedules that a regression test runs after the targeted ones, so that it ends within a minute. */
const MAX_SCHEDULES_AGAIN = 500;

/**
 * Checks for a known defect. Its stored schedule targets the lock's old commands and timing, so a changed lock can pass
 * it and still have the bug. If the schedule passes, the original search is repeated, and only this defect counts.
 */
export async function searchForKnownDefect(
  { schedule, defect }: { schedule: Schedule; defect: KnownDefect },
  options: SearchOptions,
): Promise<LockSearchResult> {
  const once = new Search(options, { keepsSchedules: true });
  const given: PlannedSchedule[] = [{ schedule, role: "given" }];
  await once.all(() => given.pop());
  await once.defects.reportWaiting();
  if (once.defects.all.some(({ inherent }) => !inherent)) return await once.result();
  // A changed lock's commands reorder the schedules, so the defect may appear later than before.
  const budget = { schedules: Math.min(2 * defect.foundAfter, MAX_SCHEDULES_AGAIN) };
  const isAsked = (tag: string) => mistakeOf(tag) === mistakeOf(defect.tag);
  return await searchForLockDefects({ ...options, seed: defect.seed, budget, isBrief: true }, isAsked);
}

/**
 * Treats all ownership violations as one bug, because they differ only in the command that changed another worker's
 * key.
 */
const mistakeOf = (tag: string): string => (tag.startsWith("ownership: ") ? "ownership" : tag);

interface PlannedSchedule {
  schedule: Schedule;
  role: "aimed" | "random" | "provocation" | "given";
  /** True if this follow-up schedule decides whether a warning or a long timer is harmless. */
  testsWarning?: boolean;
}

/** The state of one search. */
class Search {
  readonly tried: SearchCoverage = { schedules: 0, takeOverOrders: 0, lastNewOrder: 0 };
  readonly defects: DefectCollector;
  readonly kept: Schedule[] = [];
  readonly commands = new Set<string>();
  cpuMs = 0;
  private readonly options: SearchOptions;
  private readonly orders = new Set<string>();
  private readonly table = new PropertyResultAggregator();
  private readonly timers: LongTimerTestPlanner;
  private readonly reuses: LeftoverStateTestPlanner;
  private readonly accepts: DefectCollectorOptions["accepts"];
  /** How many targeted schedules could not run because their faults conflict. Random schedules are simply redrawn. */
  private unplayed = 0;
  private checkError: string | undefined;
  /** Why the search ended before all of its schedules had run. */
  private earlyEnd: string | undefined;
  /** The error that ended a process. No further schedule runs, but the violations so far are still confirmed. */
  private failure: HarnessError | undefined;

  constructor(options: SearchOptions, rules: Pick<DefectCollectorOptions, "accepts" | "keepsSchedules">) {
    this.options = options;
    this.accepts = rules.accepts;
    this.timers = new LongTimerTestPlanner(options.lock.capabilities.nodes);
    this.reuses = new LeftoverStateTestPlanner(options.lock.capabilities, options.ownTimes);
    const play = async (schedule: Schedule) => {
      if (this.failure) return undefined;
      const runner = await options.runners[0]!;
      const { outcome, cpuMs = 0 } = (await runner(schedule).catch(this.noteFailure)) ?? {};
      this.cpuMs += cpuMs;
      this.showProgress("shrinking");
      if (outcome) this.table.addIncidents(schedule, outcome);
      return outcome;
    };
    this.defects = new DefectCollector({ ...options, ...rules, play, cpuMs: () => this.cpuMs });
  }

  readonly isWanted = ({ name }: Fault): boolean => !this.options.skipFaults?.some((skipped) => skipped === name);

  private readonly noteFailure = (error: unknown): undefined => {
    if (!isSimulatorLimitation(error)) throw error;
    this.failure ??= error;
    this.earlyEnd = "the simulation could not run one of them";
  };

  /**
   * Ends the search some time after its first violation, because a broken lock can make every schedule slow, for
   * example by retrying without a pause.
   */
  private async endIfDecided(): Promise<void> {
    const {
      defects,
      cpuMs,
      options: { budget },
    } = this;
    const deadlineMs = Math.max(
      defects.firstViolationAtMs + AFTER_VIOLATION_MS,
      "timeMs" in budget ? 2 * budget.timeMs : 0,
    );
    if (cpuMs <= deadlineMs || this.options.hasKnownFindings) return;
    await defects.reportWaiting();
    if (defects.hasViolation) this.earlyEnd ??= "the lock had already failed";
  }

  provocation(of: keyof DefectCollector["provocations"]): PlannedSchedule | undefined {
    const schedule = this.defects.provocations[of].pop();
    return schedule && { schedule, role: "provocation", testsWarning: of === "aimed" };
  }

  /** Runs schedules until there is none, or until `isOver`. */
  async all(next: () => PlannedSchedule | undefined, isOver = () => false): Promise<void> {
    if (this.earlyEnd) return;
    const { lock, runners, ownTimes } = this.options;
    const ofPlanned = runners.map(async (runner) => {
      const run = await runner;
      return ({ schedule }: PlannedSchedule) => run(schedule);
    });
    await runParallelWithOrderedResults(ofPlanned, {
      next: () => {
        const planned = next();
        if (!planned) return undefined;
        const schedule = extendForJobRetry(
          { ...planned.schedule, faults: planned.schedule.faults.filter(this.isWanted) },
          ownTimes,
        );
        return { ...planned, schedule: lock.capabilities.oncePerKey ? withKeyPerJob(schedule) : schedule };
      },
      consume: async (planned, { outcome, cpuMs }) => {
        this.cpuMs += cpuMs;
        if (outcome) await this.learn(planned, outcome);
        else if (planned.role === "aimed" || planned.testsWarning) this.unplayed += 1;
        await this.endIfDecided();
        return this.earlyEnd !== undefined || isOver();
      },
    }).catch(this.noteFailure);
  }

  private showProgress(phase: SearchProgress["phase"] = "searching"): void {
    const { onProgress, budget } = this.options;
    onProgress?.({ phase, schedules: this.tried.schedules, cpuMs: this.cpuMs, budget });
  }

  private async learn({ schedule, role }: PlannedSchedule, outcome: ScheduleOutcome): Promise<void> {
    const { tried, orders, kept, defects } = this;
    const { order } = outcome;
    tried.schedules += 1;
    this.showProgress();
    this.checkError ??= outcome.checkError;
    this.table.add(schedule, outcome, this.accepts);
    this.table.addIncidents(schedule, outcome);
    for (const command of outcome.commands) this.commands.add(command);
    await defects.collect(schedule, outcome, tried.schedules);
    defects.aimAtWarnings(schedule, outcome, role === "provocation");
    defects.provocations.aimed.unshift(...this.timers.follow(schedule, outcome.timers ?? []).reverse());
    // A follow-up schedule adds many jobs. If it were followed up or mutated again, schedules would keep growing.
    if (role === "provocation") return;
    // A schedule that waits for the lock's own TTL or timeouts is too slow to rerun with more jobs.
    if (schedule.visibilityMs !== undefined) return;
    defects.provocations.aimed.unshift(...this.reuses.follow(schedule, outcome.aftereffects ?? []));
    defects.planProvocations(schedule, outcome, randomStream(schedule.seed, "provocation", tried.schedules));
    if (order === undefined || orders.has(order)) return;
    orders.add(order);
    tried.takeOverOrders = orders.size;
    tried.lastNewOrder = tried.schedules;
    // Keep only random schedules for mutation, because targeted schedules and their variants are slow to run.
    if (role === "random") kept.push(schedule);
    if (kept.length > MAX_KEPT) kept.shift();
  }

  async result(): Promise<LockSearchResult> {
    const { tried, defects, table } = this;
    const suspicions = await defects.suspicions();
    if (this.failure && !defects.hasViolation) throw this.failure;
    const unfinished = this.options.hasKnownFindings ? this.failure?.message : undefined;
    const doubt = defects.doubt() ?? this.checkError ?? unfinished;
    const { leftOut, ...judged } = table.result(defects.all);
    const { skipFaults = [], ownTimes } = this.options;
    if (this.earlyEnd) leftOut.push(`the remaining schedules, because ${this.earlyEnd}`);
    if (ownTimes) leftOut.push(...listUntestedWaits(ownTimes));
    leftOut.push(...this.timers.listUnfollowed(), ...this.reuses.listUnfollowed());
    if (this.unplayed > 0)
      leftOut.push(`${formatCountWithNoun(this.unplayed, "aimed schedule")} whose faults are mutually exclusive`);
    return {
      tried,
      defects: defects.all,
      ...judged,
      leftOut: skipFaults.length > 0 ? [`${skipFaults.join(", ")} (--skip-faults)`, ...leftOut] : leftOut,
      limits: [...table.limits.values()],
      suspicions,
      doubt,
      hasEndedEarly: this.earlyEnd !== undefined,
    };
  }
}
