import { availableParallelism } from "node:os";
import { messageOf, UnavailableError } from "../../core/errors.ts";
import type { SearchBudget } from "../../search/pool.ts";
import {
  isStuck,
  type ProcessOwner,
  startWatchedProcess,
  type WatchedProcess,
} from "../../simulation/process/simulation-process.ts";
import { isNotSimulatedError } from "../../simulation/redis/gaps.ts";
import { type Warning, warning } from "../../verdict/warnings.ts";
import type { LeakFindings } from "../leaks/find-leaks.ts";
import { contentionSchedule } from "./aimed-schedules.ts";
import type { Defect } from "./defects.ts";
import type { LongUseFindings, LongUseOptions } from "./long-use.ts";
import { describeLongLease, findToleranceMargins, type ToleranceMargin } from "./margins.ts";
import { withRenewalMode } from "./observe.ts";
import type { LockUnderSearch } from "./play.ts";
import type { ScheduleRunner } from "./runner.ts";
import { describeScheduleSteps, type KnownDefect, type Schedule } from "./schedule.ts";
import { type LockSearchResult, type SearchOptions, searchForKnownDefect, searchForLockDefects } from "./search.ts";
import { markIfInconclusive, propertiesOfAbortedSearch } from "./table.ts";
import { isSimulatorLimitation } from "./unsimulated.ts";

export interface ExploreOptions
  extends ProcessOwner,
    Pick<
      SearchOptions,
      "seed" | "budget" | "skipFaults" | "isBrief" | "hasKnownFindings" | "onProgress" | "onDefects"
    > {
  /**
   * How many processes run schedules. Default: one for each core, if the search is long enough to pay for their start.
   */
  cores?: number | undefined;
  /** True to resolve with the confirmed defects, if there are any, when the signal ends the search. */
  keepsDefectsOnAbort?: boolean | undefined;
  /** The defect that an emitted regression test looks for, and the schedule that once reproduced it. */
  known?: { schedule: Schedule; defect: KnownDefect } | undefined;
  /**
   * Called if a plain acquire and release fail in the simulation, to tell a broken lock from a simulator limitation.
   * Resolves with true if they fail on real processes too, and throws if the lock cannot work at all.
   */
  failsOnRealProcesses?: (() => Promise<boolean>) | undefined;
}

export interface LockExploration extends LockSearchResult {
  /** The longest pause, delay or clock jump that the lock tolerates. Empty in a regression test or a quick search. */
  margins: ToleranceMargin[];
  /** What the search could not test, as sentences. */
  warnings: Warning[];
  /** Describes the operation that could not be simulated, if one ended the search. */
  gap?: string;
  /** The TTL that the lock gave its key, if it chooses the TTL itself. */
  ownTtlMs?: number | undefined;
  /** Absent in a regression test or a quick search. */
  longUse?: LongUseFindings;
}

/** As in the schedules, a worker runs up to three jobs concurrently. */
const LONG_USE: LongUseOptions = { testsLeaks: true, concurrency: 3 };

/** The extra time for measuring fault tolerance margins, as a fraction of the search's time budget. */
const MARGINS_SHARE = 0.5;
const MARGINS_MISSING = warning(
  "lock: margins not measured",
  "There was not enough time to measure how much delay and clock skew the lock tolerates. Increase --time.",
);

/**
 * Searches for defects of a lock. The schedules run in other processes, and a fresh one confirms each defect.
 * @throws HarnessError when the lock's code keeps a process busy for ever, or blocks it
 */
export async function exploreLock(
  subject: LockUnderSearch,
  options: ExploreOptions,
  start = startRunner,
): Promise<LockExploration> {
  const sofar = { defects: [] as readonly Defect[], tried: { schedules: 0, takeOverOrders: 0, lastNewOrder: 0 } };
  try {
    return await searchAndMeasure(subject, start, {
      ...options,
      onDefects(defects) {
        sofar.defects = defects;
        options.onDefects?.(defects);
      },
      onProgress(progress) {
        sofar.tried.schedules = progress.schedules;
        options.onProgress?.(progress);
      },
    });
  } catch (error) {
    const hasDefect = sofar.defects.some(({ inherent }) => !inherent);
    if (!isSimulatorLimitation(error) && !(hasDefect && options.keepsDefectsOnAbort && options.signal.aborted))
      throw error;
    const message = messageOf(error);
    if (isStuck(error) && !hasDefect) throw error;
    const properties = propertiesOfAbortedSearch(subject.lock.name, sofar.defects, message);
    const nothing = { leftOut: [], further: [], limits: [], suspicions: [], margins: [], warnings: [] };
    return { ...sofar, ...nothing, properties, doubt: undefined, gap: message };
  }
}

async function searchAndMeasure(
  subject: LockUnderSearch,
  start: typeof startRunner,
  options: ExploreOptions,
): Promise<LockExploration> {
  const { budget, known, isBrief, signal, cores = known ? 1 : coresFor(budget) } = options;
  signal.throwIfAborted();
  const processes = Array.from({ length: cores }, () => start(options));
  let confirmer: RunnerProcess | undefined;
  try {
    const runners = processes.map(async ({ call }) => {
      await call("load", subject, known?.defect.tag);
      return (schedule: Schedule) => call("run", schedule);
    });
    // A startup error is reported only once, through the first process.
    for (const runner of runners) runner.catch(() => {});
    await requirePlainUse(processes[0]!, runners[0]!, options);
    const observed = await processes[0]!.call("observe");
    const { renewal, holder, ownLeaseMs, ownTimes, warnings } = observed;
    const searchOptions: SearchOptions = {
      ...options,
      lock: withRenewalMode(subject.lock, renewal),
      holder,
      ownTimes,
      runners,
      async confirm(schedule) {
        confirmer ??= start(options);
        await confirmer.call("load", subject, known?.defect.tag);
        // Record source lines and test causes only for the user's locks. A built-in lock is bundled, and the user would
        // not edit it.
        return (await confirmer.call("run", schedule, subject.lock.family === "own")).outcome;
      },
    };
    const searched = await (known ? searchForKnownDefect(known, searchOptions) : searchForLockDefects(searchOptions));
    const doubt = searched.doubt ?? observed.doubt;
    // A generated regression test checks one defect, so untested properties do not affect its result.
    const tested = searched.properties.filter(({ state }) => state !== "not tested");
    const properties = markIfInconclusive(known && tested.length > 0 ? tested : searched.properties, doubt);
    const explored = { ...searched, properties, doubt, warnings, margins: [], ownTtlMs: ownLeaseMs || undefined };
    if (known || isBrief) return explored;
    const withLongUse = async (rest: LockExploration): Promise<LockExploration> => {
      const longUse = await callLongUseTest(processes[0]!.call, LONG_USE);
      signal.throwIfAborted();
      return { ...rest, longUse };
    };
    if (!holder || searched.hasEndedEarly) return await withLongUse(explored);

    let [turn, usedMs, isCutShort] = [0, 0, false];
    const breaks = async (schedule: Schedule) => {
      const { outcome, cpuMs } = await (await runners[turn++ % runners.length]!)(schedule);
      usedMs += cpuMs;
      options.onProgress?.({ phase: "measuring margins", schedules: searched.tried.schedules, cpuMs: usedMs, budget });
      return outcome?.broke ?? false;
    };
    const isTimeOver = () => (isCutShort = "timeMs" in budget && usedMs > MARGINS_SHARE * budget.timeMs);
    const { holders } = subject.lock.capabilities;
    const broken = searched.defects.map(({ schedule }) => schedule);
    const failsWithoutFault = searched.defects.some(
      ({ inherent, schedule }) =>
        !inherent && describeScheduleSteps({ ...schedule, hasOwnHosts: undefined }).length === 0,
    );
    const margins = [
      ...(await findToleranceMargins({ renewal, holder, holders, broken, failsWithoutFault }, breaks, isTimeOver)),
      ...describeLongLease(ownLeaseMs),
    ];
    return await withLongUse({
      ...explored,
      margins,
      warnings: isCutShort ? [...warnings, MARGINS_MISSING] : warnings,
    });
  } finally {
    for (const each of [...processes, confirmer]) each?.end();
  }
}

/** @throws UnavailableError if the lock's plain acquire and release fail only in the simulation */
async function requirePlainUse(
  { call }: RunnerProcess,
  loading: Promise<unknown>,
  { failsOnRealProcesses, signal }: ExploreOptions,
): Promise<void> {
  if (!failsOnRealProcesses) return void (await loading);
  const trying = loading.then(() => call("tryPlainUse"));
  const failure = await trying.catch((error: unknown) => {
    if (signal.aborted || isNotSimulatedError(error) || isStuck(error)) throw error;
    return messageOf(error).replace(/\.$/, "");
  });
  if (failure === undefined || (await failsOnRealProcesses())) return void (await trying);
  throw new UnavailableError(`The simulation cannot run a plain acquire and release of this lock: ${failure}.`, {
    code: "NOT_SIMULATED",
  });
}

/** Chooses the number of search processes. Each needs about a second and a few hundred schedules to warm up. */
function coresFor(budget: SearchBudget): number {
  const worthIt = "timeMs" in budget ? budget.timeMs / 4_000 : budget.schedules / 400;
  return Math.max(1, Math.min(availableParallelism(), Math.floor(worthIt)));
}

type RunnerProcess = WatchedProcess<ScheduleRunner>;

const startRunner = (owner: ProcessOwner): RunnerProcess =>
  startWatchedProcess("harness/lock/explore/entry.js", "inherit", owner);

/** Plays one schedule without faults. True: two workers held one key at once. */
export async function violatesExclusionWithoutFaults(subject: LockUnderSearch, owner: ProcessOwner): Promise<boolean> {
  const { call, end } = startRunner(owner);
  try {
    await call("load", subject);
    const { outcome } = await call("run", contentionSchedule(withRenewalMode(subject.lock, "none")));
    return outcome?.properties.some(({ name, state }) => name === "mutual exclusion" && state === "violated") === true;
  } finally {
    end();
  }
}

/**
 * Counts a lock's commands, round trips and sleeps per call, and tests its long use. Uses a fresh process, so that
 * state left by a search cannot affect them. A lock that cannot be simulated gets no counts.
 */
export async function measureInFreshProcess(
  subject: LockUnderSearch,
  { countsCosts, ...options }: LongUseOptions & { countsCosts: boolean },
  owner: ProcessOwner,
): Promise<{ costs: Awaited<ReturnType<ScheduleRunner["measureCosts"]>>; longUse: LongUseFindings }> {
  const { call, end } = startRunner({ ...owner, isBrief: true });
  try {
    const loadError = await call("load", subject).then(
      () => undefined,
      (error: unknown) => ({ error }),
    );
    if (loadError)
      return { costs: undefined, longUse: withoutLongUse(options, { gaps: [explainGap(loadError.error)] }) };
    const costs = countsCosts ? await call("measureCosts").catch(() => undefined) : undefined;
    return { costs, longUse: await callLongUseTest(call, options) };
  } finally {
    end();
  }
}

/** A test that breaks off, except at a limit of the simulation, cannot pass. It may have run out of memory. */
const callLongUseTest = (call: RunnerProcess["call"], options: LongUseOptions): Promise<LongUseFindings> =>
  call("testLongUse", options).catch((error: unknown) =>
    withoutLongUse(
      options,
      isSimulatorLimitation(error)
        ? { gaps: [explainGap(error)] }
        : { doubt: `The leak test ended early: ${messageOf(error)}` },
    ),
  );

const explainGap = (error: unknown): string =>
  `any call, because the lock could not be simulated (${messageOf(error).split(/\.(?: |$)/)[0]})`;

const withoutLongUse = ({ testsLeaks }: LongUseOptions, why: Partial<LeakFindings>): LongUseFindings => ({
  leaks: testsLeaks ? { calls: 0, found: [], kept: [], gaps: [], ...why } : undefined,
  waiters: undefined,
});
