// The fault search of a simulation. It runs once without faults to record the commands, then distributes fault
// schedules over child processes. Each new violation is shrunk, and confirmed in a fresh process. If nothing fails, a
// last check verifies that runs are deterministic. For speed, simulated processes share loaded packages. If that
// changes a result, the search restarts without sharing.

import { availableParallelism } from "node:os";
import { type CommandFault, describeFault, NO_BUSY_LOOP } from "../../contracts/command-fault.ts";
import { COMMAND_FAULTS, type CommandFaultName, SEARCH_FAULTS } from "../../contracts/search-faults.ts";
import type { ConfirmedViolation, FaultSearchResult, SearchOptions } from "../../search/explored.ts";
import {
  describeTooFewSchedules,
  describeUntestedCommandKinds,
  FAULT_COVERAGE_PROPERTY,
  suggestLongerSearchTime,
} from "../../search/first-pass.ts";
import { KnownFindings } from "../../search/known-findings.ts";
import { describeShallowSearch, MAX_DEFAULT_SEARCH_MS } from "../../search/minimum-depth.ts";
import type { RecordedTimeline, ScheduleRunRequest, ScheduleRunResult } from "../../search/observed.ts";
import { runParallelWithOrderedResults, SCHEDULE_LOOKAHEAD } from "../../search/pool.ts";
import { RUNS_TO_END_PROPERTY, type Violation } from "../../search/properties.ts";
import { listFaultShrinkCandidates, memoizeBySchedule, shrinkCounterexample } from "../../search/shrink.ts";
import { listFaultSimplifications } from "../../search/simpler-faults.ts";
import { countShardSchedules, SINGLE_SHARD } from "../../search/split.ts";
import {
  chooseFaultDurationsMs,
  type EventBudget,
  type FaultSchedule,
  FaultSearchStrategy,
  listFaultVariants,
  SHORT_FAULT_MS,
} from "../../search/strategy.ts";
import { SearchResultAggregator } from "../../search/tally.ts";
import { formatCallSite } from "../../traffic/places/quote-source.ts";
import { coversFinding, pickFindingKey } from "../../verdict/finding-key.ts";
import type { Limit } from "../../verdict/property.ts";
import { type Warning, warning } from "../../verdict/warnings.ts";
import type { ProcessOwner } from "../process/simulation-process.ts";
import type { SimulationRef } from "../scene/definition.ts";
import type { VirtualRun } from "../virtual/runner.ts";
import { makeBudget } from "./budget.ts";
import { countInjections, FollowUps } from "./follow-ups.ts";
import { asShard } from "./shard.ts";
import { type SimulationProcess, startSimulationProcess } from "./virtual-process.ts";

export interface SimulationSearchOptions extends SearchOptions, ProcessOwner {
  /**
   * The search extends its default time limit until it has run this many schedules. If it still runs fewer, its result
   * says so.
   */
  minSchedules?: number | undefined;
  /** Replaces the fault search if the first run shows that the simulation defines scenarios. */
  searchScenarios?(
    begun: BegunSearch,
    options: SimulationSearchOptions,
  ): Promise<{ hasUnconfirmed: boolean; conclude(): FaultSearchResult }>;
}

interface BegunSearch {
  scenarios: unknown;
  first: SimulationProcess;
  start(): SimulationProcess;
  budget: EventBudget | undefined;
  order: Omit<ScheduleRunRequest, "schedule">;
  tally: SearchResultAggregator;
}

/**
 * The CPU time limit, unless `--time` is given, for the search's first pass, which injects each fault at one command of
 * each kind.
 */
const LONGEST_FIRST_PASS_MS = 300_000;
/** The CPU time limit for one schedule with faults, unless `--time` is given. */
const LONGEST_SCHEDULE_MS = 120_000;
/** Extra processes start only after this delay, because a shorter search would end before they are ready. */
const MORE_CORES_AFTER_MS = 300;
/** The minimum CPU time limit for one schedule, however short `--time` is. */
const MIN_SCHEDULE_CPU_MS = 1_000;
/** The maximum number of warnings about leaked resources. Each needs an extra run to find its source lines. */
const MAX_LEAK_WARNINGS = 3;
const DETERMINISTIC = "the same schedule gives the same run";

/**
 * Searches for a schedule that violates a property of a simulation, shrinks it, and runs it again in a fresh process.
 */
export async function searchSimulation(
  simulation: SimulationRef,
  options: SimulationSearchOptions,
  startProcess = startSimulationProcess,
): Promise<FaultSearchResult> {
  const started: SimulationProcess[] = [];
  const start = () => started[started.push(startProcess(simulation, options)) - 1]!;
  try {
    const quick = new Search(start, options, false);
    const explored = await quick.run();
    if (!quick.needsFreshPackages) return explored;
    for (const process of started.splice(0)) process.end();
    return await new Search(start, options, true).run();
  } finally {
    for (const process of started) process.end();
  }
}

interface Found {
  schedule: FaultSchedule;
  violation: Violation;
  hasLoopEnded?: boolean | undefined;
}

class Search {
  /**
   * Set if sharing loaded packages between simulated processes changed a run's result. The search must then restart
   * without sharing.
   */
  needsFreshPackages = false;
  private readonly tally = new SearchResultAggregator();
  private readonly leftOut: string[] = [];
  private readonly warnings: Warning[] = [];
  private readonly limits: Limit[] = [];
  private readonly findings: ConfirmedViolation[] = [];
  private hasFound = false;
  /** The names of the faults behind each tolerated busy loop, which is one that stops when its faults end. */
  private readonly loopCauses: CommandFaultName[][] = [];
  private readonly start: () => SimulationProcess;
  private readonly options: SimulationSearchOptions;
  private readonly isFresh: boolean;
  private readonly first: SimulationProcess;
  private readonly known: KnownFindings<VirtualRun>;
  private strategy: FaultSearchStrategy | undefined;
  private followUps: FollowUps | undefined;
  /** Lists simpler alternatives to a list of faults, for the shrinker to try. */
  private simpler: (faults: readonly CommandFault[]) => Iterable<CommandFault[]> = () => [];
  private budget: EventBudget | undefined;
  private isOutOfTime = false;
  private freshProcess: SimulationProcess | undefined;

  constructor(start: () => SimulationProcess, options: SimulationSearchOptions, isFresh: boolean) {
    this.start = start;
    this.options = options;
    this.isFresh = isFresh;
    this.first = start();
    this.known = new KnownFindings(options.known ?? [], (schedule) => this.runIn(this.first, schedule));
  }

  async run(): Promise<FaultSearchResult> {
    const { tally } = this;
    const faultFree = { seed: this.options.seed, faults: [] };
    let plain = await this.runIn(this.first, faultFree, { keeps: "commands" });
    while (this.options.collects && plain.violation) {
      await this.known.add(faultFree, plain.violation, 1);
      plain = await this.runIn(this.first, faultFree, { keeps: "commands" });
    }
    this.budget = makeBudget(plain);
    if (plain.scenarios && !plain.violation && plain.gap === undefined)
      return await this.delegateToScenarioSearch(faultFree, plain);
    tally.add(plain);
    await this.known.lookBehind({ schedule: faultFree, run: plain }, 1);
    if (plain.violation) await this.reportAll(faultFree, plain, false);
    // Skip the fault search if the fault-free run already has a violation.
    const isSearched = !plain.violation;
    if (isSearched) await this.search(plain);
    const [confirmed, ...further] = this.findings.sort(compareSeverity);
    const hasGoneOn = this.options.goesOn === true && isSearched;
    if (!this.hasFound && tally.schedules > 1 && !this.isOutOfTime) await this.checkDeterminism(faultFree, plain);
    tally.noteKnown(this.known.passedOver);
    const hasCrashed = hasGoneOn && this.findings.some(({ violation }) => violation.property === "no crash");
    const explored: FaultSearchResult = {
      properties: tally
        .properties(confirmed?.violation, this.options.goesOn ? further.map(({ violation }) => violation) : undefined)
        .filter(({ state }) => !(!isSearched && confirmed && state === "held")),
      leftOut: confirmed && !hasGoneOn ? tally.nameUnfinished(confirmed.violation) : this.leftOut,
      limits: [...this.limits, ...tally.limits],
      ...(tally.assumptions.length > 0 && { assumptions: tally.assumptions }),
      warnings: [...this.warnings, ...(await this.describeResidues()), ...tally.warnings(hasCrashed)],
      schedules: tally.schedules,
      schedulesByFaults: tally.schedulesByFaults,
      covered: this.strategy?.covered,
      struck: tally.struck,
      passedOver: this.known.passedOver,
      confirmed,
      // If a service's fault-free run was inconclusive, attach the timeline, which is the user's only clue to the
      // cause.
      ...(plain.loads &&
        plain.gap !== undefined &&
        !plain.isOutOfTime && { timeline: (await this.recorded(faultFree, this.first)).timeline }),
      ...(further.length > 0 && { further }),
    };
    const { shard } = this.options;
    return shard ? { ...explored, ...asShard(explored, shard, plain, this.strategy?.left) } : explored;
  }

  /** The CPU time limit for one schedule. With `--time`, one schedule may use the whole search's time, but no more. */
  private get mostCpuMs(): number | undefined {
    const { timeMs, isTimeGiven } = this.options;
    return isTimeGiven ? Math.max(MIN_SCHEDULE_CPU_MS, timeMs) : this.budget && LONGEST_SCHEDULE_MS;
  }

  private runIn(process: SimulationProcess, schedule: FaultSchedule, order?: Omit<ScheduleRunRequest, "schedule">) {
    const { isFresh, budget, mostCpuMs } = this;
    const { keys } = this.known;
    const whole = { ...(budget && { budget }), ...(keys.length > 0 && { passesOver: [...keys] }), ...schedule };
    return process.run({ schedule: whole, isFresh, mostCpuMs, ...order });
  }

  private async search(plain: VirtualRun): Promise<void> {
    const { tally, options } = this;
    const { seed, timeMs, isTimeGiven, shard = SINGLE_SHARD, schedules: ofAll = plain.options?.schedules } = options;
    const schedules = ofAll && countShardSchedules(ofAll, shard);
    const chosen = options.faults ?? plain.options?.faults;
    const names = chosen === "none" ? [] : (chosen ?? listDefaultFaults(options.defaultFaults, plain));
    if (ofAll === 1 || names.length === 0) this.leftOut.push("faults at commands");
    if (ofAll === 1 || plain.gap !== undefined) return undefined;
    if (names.length > 0 && plain.commands.length === 0 && !plain.schedules)
      return void tally.markUntested(FAULT_COVERAGE_PROPERTY, NO_COMMANDS);
    const variants = listFaultVariants(names, chooseFaultDurationsMs(plain.times!));
    this.simpler = (faults) => listFaultSimplifications(faults, names, Math.ceil(plain.times!.windowMs));
    const atCommands = variants.filter(({ name }) => !plain.schedules || name !== "worker-clock");
    const strategy = new FaultSearchStrategy(
      seed,
      plain.commands,
      atCommands,
      plain.options?.start === undefined,
      shard,
    );
    const followUps = new FollowUps(seed, plain, variants, shard);
    const needsCommands = !plain.schedules?.some(({ faults }) => faults.some(({ name }) => names.includes(name)));
    if (names.length > 0 && strategy.covered.variants === 0 && needsCommands)
      return void tally.markUntested(FAULT_COVERAGE_PROPERTY, noPlaceFor(names));
    this.strategy = names.length > 0 ? strategy : undefined;
    this.followUps = followUps;
    const isFirstPassOver = () => strategy.isFirstPassOver && followUps.left === 0;
    const minimum = schedules === undefined ? Math.ceil((options.minSchedules ?? 0) / shard.count) : 0;
    const findDefaultTimeMs = () => {
      if (!isFirstPassOver()) return LONGEST_FIRST_PASS_MS;
      return tally.schedules < minimum ? MAX_DEFAULT_SEARCH_MS : timeMs;
    };
    const isTimeOver = (cpuMs: number) =>
      isTimeGiven ? cpuMs >= timeMs : schedules === undefined && cpuMs >= findDefaultTimeMs();
    const { runners, addCores } = this.runners({ seed, faults: [] });
    const budget = schedules === undefined ? { timeMs } : { schedules };
    let [drawn, cpuMs] = [1, 0];
    let isEnded = false;
    await runParallelWithOrderedResults<FaultSchedule, VirtualRun>(runners, {
      next: () =>
        drawn++ < (schedules ?? Number.POSITIVE_INFINITY)
          ? (followUps.next(strategy.isFirstPassDrawn) ?? strategy.next())
          : undefined,
      consume: async (schedule, ran) => {
        const run = await this.rerunIfOutdated(schedule, ran);
        tally.add(run);
        cpuMs += run.cpuMs;
        if (cpuMs >= MORE_CORES_AFTER_MS) addCores();
        options.onProgress?.({ phase: "searching", schedules: tally.schedules, cpuMs, budget });
        const struck = { ...schedule, faults: run.struck };
        const isLimit = chosen === undefined && losesWrites(struck);
        const isSound = !run.violation && !run.isCutShort && !isLimit && run.struck.length === schedule.faults.length;
        if (!followUps.has(schedule)) strategy.learn(schedule, isSound ? run.commands : []);
        followUps.learn(schedule, run);
        isEnded = await this.reportAll(struck, run, chosen === undefined);
        this.isOutOfTime = run.isOutOfTime === true;
        return isEnded || this.isOutOfTime || isTimeOver(cpuMs);
      },
    });
    if (!this.hasFound && isFirstPassOver() && isTimeOver(cpuMs) && tally.schedules < minimum)
      this.warnings.push(
        warning(
          "simulation: few schedules",
          describeShallowSearch("this simulation", { schedules: tally.schedules, ms: cpuMs }, minimum),
        ),
      );
    this.leftOut.push(...followUps.skipped);
    if (isEnded || isFirstPassOver()) return;
    const ofFollowUps = `${followUps.left} schedules with a restart, a burst, an added job or worker, or a repeated fault`;
    const left = strategy.leftOfFirstPass + followUps.left;
    if (tally.schedules !== schedules) {
      const missed = strategy.isFirstPassOver
        ? `${ofFollowUps} did not run`
        : describeUntestedCommandKinds(strategy.covered);
      const needed = suggestLongerSearchTime(left, { schedules: tally.schedules, cpuMs });
      return void tally.markUntested(FAULT_COVERAGE_PROPERTY, `The search ran out of time, and ${missed}. ${needed}`);
    }
    if (followUps.left > 0) this.leftOut.push(ofFollowUps);
    if (!strategy.isFirstPassOver) this.leftOut.push(describeTooFewSchedules(schedules, strategy.covered));
    // A search that injected no fault has no verdict. A shard is exempt, because its share may contain no fault.
    if (names.length > 0 && !options.shard && tally.schedulesByFaults.length === 1)
      tally.markUntested(
        FAULT_COVERAGE_PROPERTY,
        `No fault was injected. Trying each fault once needs --schedules ${schedules + left}.`,
      );
  }

  /** Delegates to the scenario search, and then checks that the simulation is deterministic. */
  private async delegateToScenarioSearch(faultFree: FaultSchedule, plain: VirtualRun): Promise<FaultSearchResult> {
    const { first, start, budget, isFresh, mostCpuMs, tally, options } = this;
    const { faults = plain.options?.faults, schedules = plain.options?.schedules } = options;
    const { hasUnconfirmed, conclude } = await options.searchScenarios!(
      { scenarios: plain.scenarios, first, start, budget, tally, order: { isFresh, mostCpuMs } },
      { ...options, schedules, faults: faults === "none" ? [] : faults },
    );
    if (hasUnconfirmed && !isFresh) this.needsFreshPackages = true;
    else if (tally.schedules > 0 && !conclude().confirmed) await this.checkDeterminism(faultFree, plain);
    return conclude();
  }

  /**
   * Builds a warning for each leaked resource that no finding already covers, with the source lines of the faults that
   * cause the leak.
   */
  private async describeResidues(): Promise<Warning[]> {
    const { cwd = process.cwd() } = this.options;
    const warnings: Warning[] = [];
    const told = new Set<string>();
    for (const { subject, schedule } of this.followUps?.residues ?? []) {
      if (warnings.length >= MAX_LEAK_WARNINGS || told.has(subject)) continue;
      if (this.findings.some(({ residue }) => residue?.[subject])) continue;
      const { residue, timeline } = await this.recorded(schedule, this.first, { findsPlaces: true });
      if (!residue?.[subject]) continue;
      for (const other of Object.keys(residue)) told.add(other);
      const faults = timeline.faults.map(({ fault, ...where }) => describeFault(fault, formatCallSite(where, cwd)));
      const cause =
        faults.length > 0
          ? `The fault: ${faults.join(" ")}`
          : "This failure happens without any fault, given enough concurrent requests.";
      warnings.push(warning("simulation: leak", `Left behind: ${Object.values(residue).join(" ")} ${cause}`));
    }
    return warnings;
  }

  /**
   * Reruns a schedule that stopped at a violation which the search has meanwhile reported for an earlier schedule. The
   * rerun continues past that violation, as it would on one core. Otherwise the result would depend on the number of
   * cores.
   */
  private async rerunIfOutdated(schedule: FaultSchedule, run: VirtualRun): Promise<VirtualRun> {
    const isOutdated = this.options.goesOn && this.known.isOutdated(run);
    return isOutdated ? await this.runIn(this.first, schedule, findOrder(schedule)) : run;
  }

  /** Shrinks and confirms the new violations of a run. Resolves with true if the search ends here. */
  private async reportAll(struck: FaultSchedule, run: VirtualRun, hasLimits: boolean): Promise<boolean> {
    const found = await this.findViolation(struck, run, hasLimits);
    if (!found) return false;
    this.hasFound = true;
    const confirmed = await this.confirm(found);
    if (confirmed) this.findings.push(confirmed);
    // Do not announce a failure of the first, fault-free run yet. It must first be confirmed on real processes.
    if (confirmed && this.tally.schedules > 1) this.options.onConfirmed?.(this.findings.toSorted(compareSeverity));
    // Always stop at a busy loop or a run that never ends, because further schedules with that bug would be very slow.
    if (!confirmed || !this.options.goesOn || [NO_BUSY_LOOP, RUNS_TO_END_PROPERTY].includes(found.violation.property)) {
      if (confirmed && this.options.goesOn) this.leftOut.push(`the schedules after number ${this.tally.schedules}`);
      return true;
    }
    this.known.noteReported(confirmed.violation);
    // Replay the schedule while ignoring the reported violation, which may have hidden another one.
    return await this.reportAll(struck, (await this.known.replay(struck)).run, hasLimits);
  }

  /**
   * Returns a run's violation, unless it is a known finding or is tolerated as "not guaranteed".
   * @param hasLimits whether any violation may be tolerated. False if the user chose the faults
   */
  private async findViolation(struck: FaultSchedule, ran: VirtualRun, hasLimits: boolean): Promise<Found | undefined> {
    const { known, tally } = this;
    const played = known.isOutdated(ran) ? await known.replay(struck) : { schedule: struck, run: ran };
    const { schedule, run } = await known.lookBehind(played, tally.schedules);
    const { violation, hasLoopEnded } = run;
    if (!violation) return undefined;
    if (hasLoopEnded && hasLimits) return void (await this.noteLoop(schedule, violation));
    const failed = { schedule, violation, hasLoopEnded };
    const found = hasLimits && losesWrites(schedule) ? await this.unlessLimit(failed) : failed;
    if (!found || !this.options.collects) return found;
    await known.add(found.schedule, found.violation, tally.schedules);
    // Replay the schedule while ignoring the known violation, which may have hidden another one.
    return await this.findViolation(struck, (await known.replay(struck)).run, hasLimits);
  }

  /**
   * Creates one schedule runner per core. All but the first start only when `addCores` is called, and join once
   * they have loaded the code.
   */
  private runners(faultFree: FaultSchedule) {
    const runnerOf = (process: SimulationProcess) => (schedule: FaultSchedule) =>
      this.runIn(process, schedule, findOrder(schedule));
    const { promise: wanted, resolve: addCores } = Promise.withResolvers<void>();
    const cores = Math.min(this.options.cores ?? availableParallelism(), SCHEDULE_LOOKAHEAD / 2);
    const others = Array.from({ length: cores - 1 }, async () => {
      await wanted;
      const runner = runnerOf(this.start());
      await runner(faultFree);
      return runner;
    });
    return { runners: [runnerOf(this.first), ...others], addCores };
  }

  /**
   * Filters out a violation that occurs only when Redis loses an acknowledged write, which no client can prevent. The
   * first such violation of each property is recorded as "not guaranteed".
   */
  private async unlessLimit(found: Found): Promise<Found | undefined> {
    const { schedule } = found;
    const others = schedule.faults.filter((fault) => !losesWrite(fault));
    // Retry without the faults that lose writes. If the remaining faults still cause a violation, it is a real bug.
    if (others.length > 0) {
      const { violation, struck, hasLoopEnded } = await this.runIn(this.first, { ...schedule, faults: others });
      if (violation && !hasLoopEnded) return { schedule: { ...schedule, faults: struck }, violation };
    }
    const { property } = found.violation;
    if (this.limits.some((limit) => limit.property === property)) return undefined;
    const small = await this.shrunk(found);
    if (!losesWrites(small.schedule)) return small;
    const steps = small.schedule.faults.map((fault) => describeFault(fault)).join(" ");
    this.limits.push({
      property,
      message: `"${property}" breaks if Redis loses a write that it has acknowledged: ${steps}`,
    });
    return undefined;
  }

  /**
   * Records a busy loop that stops when its faults end as "not guaranteed". Such runs are slow, so if a single fault
   * causes the loop, later schedules use only short durations of that fault.
   */
  private async noteLoop(schedule: FaultSchedule, violation: Violation): Promise<void> {
    const isKnown = (names: readonly string[]) =>
      names.every((name) => schedule.faults.some((one) => one.name === name));
    if (this.loopCauses.some(isKnown)) return;
    const small = await this.shrunk({ schedule, violation, hasLoopEnded: true }, withFewerFaults);
    const { faults } = small.schedule;
    this.loopCauses.push(faults.map(({ name }) => name));
    const lasting = faults.length === 1 && faults[0]!.ms! > SHORT_FAULT_MS ? faults[0]!.name : undefined;
    if (lasting) this.strategy!.keepShort(lasting);
    const sentences = [
      `"${NO_BUSY_LOOP}" breaks until the faults are healed:`,
      ...faults.map((fault) => describeFault(fault)),
      ...small.violation.message
        .split("\n")
        .slice(0, 2)
        .filter((line) => !line.startsWith("at ")),
      ...(lasting ? [`For the rest of the search, ${lasting} was limited to ${SHORT_FAULT_MS} ms.`] : []),
    ];
    this.limits.push({ property: NO_BUSY_LOOP, message: sentences.join(" ") });
  }

  private shrunk(found: Found, smallerThan = (one: FaultSchedule) => this.smallerSchedules(one)): Promise<Found> {
    const findAgain = memoizeBySchedule(async (schedule: FaultSchedule): Promise<Found | undefined> => {
      const { onProgress, timeMs } = this.options;
      onProgress?.({ phase: "shrinking", schedules: this.tally.schedules, cpuMs: 0, budget: { timeMs } });
      const { violation, struck, hasLoopEnded } = await this.runIn(this.first, schedule);
      // Shrinking must preserve the violation. In particular, an endless busy loop must not shrink to one that ends
      // with its fault.
      const isSame =
        violation?.property === found.violation.property &&
        violation.kind === found.violation.kind &&
        (!hasLoopEnded || found.hasLoopEnded);
      return isSame ? { schedule: { ...schedule, faults: struck }, violation } : undefined;
    });
    return shrinkCounterexample(found, smallerThan, findAgain);
  }

  private *smallerSchedules(schedule: FaultSchedule): Generator<FaultSchedule> {
    const { startMs, ...atUsualStart } = schedule;
    if (startMs !== undefined) yield atUsualStart;
    for (const faults of [...listFaultShrinkCandidates(schedule.faults), ...this.simpler(schedule.faults)])
      yield { ...schedule, faults };
  }

  private async confirm(found: Found): Promise<ConfirmedViolation | undefined> {
    this.options.onFound?.(found.violation);
    this.freshProcess ??= this.start();
    const { schedule } = await this.shrunk(found);
    const run = await this.recorded(schedule, this.freshProcess, { findsPlaces: true });
    const { violation, timeline } = run;
    if (violation) {
      const isBusy = violation.property === NO_BUSY_LOOP;
      // Rerun with slower timing, to see whether the violation needs exact timing. Skip this for the default fault-free
      // run, which may be long.
      const slower =
        !isBusy && (schedule.faults.length > 0 || schedule.startMs !== undefined)
          ? await this.runIn(this.first, schedule, { follows: timeline.order })
          : run;
      const needsExactTiming = slower.violation?.property !== violation.property;
      const stored = { ...schedule };
      if (run.options?.start) stored.startMs ??= run.options.start.getTime();
      if (isBusy) stored.budget = this.budget;
      if (run.hasWaitedForStart) stored.waitsForStarts = true;
      if (run.hasKeptHttpAlive) stored.keepsHttpAlive = true;
      const passed = this.known.keys.filter((key) => run.passedOver?.some((one) => coversFinding(key, one)));
      if (passed.length > 0) stored.passesOver = passed.map((key) => ({ ...pickFindingKey(key), causes: key.causes }));
      return {
        schedule: stored,
        violation,
        timeline,
        residue: run.residue,
        foundAfter: this.tally.schedules,
        needsExactTiming,
      };
    }
    const difference = firstDifference(timeline, (await this.recorded(schedule, this.first)).timeline);
    this.needsFreshPackages = difference === undefined && !this.isFresh;
    this.tally.markUntested(
      found.violation.property,
      `The search found a violation, but it did not reproduce in a fresh process. ${run.gap ?? difference ?? KEEPS_STATE}`,
    );
    return undefined;
  }

  /**
   * Runs a schedule in two processes with freshly loaded packages, and checks that both runs match each other and the
   * search's earlier run.
   */
  private async checkDeterminism(schedule: FaultSchedule, searched: ScheduleRunResult): Promise<void> {
    const [one, other] = await Promise.all([
      this.recorded(schedule, this.start()),
      this.recorded(schedule, this.first),
    ]);
    const difference = one.gap ?? firstDifference(one.timeline, other.timeline);
    if (difference === undefined && one.shape === searched.shape && !one.violation) return;
    this.needsFreshPackages = difference === undefined && !this.isFresh;
    this.tally.markUntested(DETERMINISTIC, difference ?? KEEPS_STATE);
  }

  private async recorded(
    schedule: FaultSchedule,
    process: SimulationProcess,
    more?: Pick<ScheduleRunRequest, "findsPlaces">,
  ) {
    const run = await this.runIn(process, schedule, {
      isFresh: true,
      keeps: "timeline",
      mostCpuMs: undefined,
      ...more,
    });
    return { ...run, timeline: run.timeline! };
  }
}

const NO_COMMANDS =
  "No process sent a database command during the workload (sim.run), so no fault could be injected. Pass --faults none, or use harness app without --virtual, which does not need commands to inject faults.";
const noPlaceFor = (names: readonly CommandFaultName[]): string =>
  `No process sent a command during sim.run at which ${names.join(" or ")} could be injected. Choose other faults.`;
const KEEPS_STATE =
  "The code keeps state from one schedule to the next, for example in a Node core module or a built-in object.";

/**
 * Returns the request options that make an alternative workload's fault-free run record its commands, so that later
 * schedules can target faults at them. Returns undefined for any other schedule.
 */
const findOrder = ({ trial, faults }: FaultSchedule): Pick<ScheduleRunRequest, "keeps"> | undefined =>
  trial && faults.length === 0 ? { keeps: "commands" } : undefined;

/**
 * Orders violations for the report: those that need no fault first, then by severity, then by the fewest faults, as the
 * likeliest to happen.
 */
const compareSeverity = (one: ConfirmedViolation, other: ConfirmedViolation): number =>
  Math.sign(countInjections(one.schedule)) - Math.sign(countInjections(other.schedule)) ||
  (one.violation.rank ?? 0) - (other.violation.rank ?? 0) ||
  countInjections(one.schedule) - countInjections(other.schedule);

/**
 * Lists the faults to inject by default. Drops `wanted` faults for servers that the program never uses, unless that
 * would leave none.
 */
function listDefaultFaults(
  wanted: readonly CommandFaultName[] | undefined,
  plain: VirtualRun,
): readonly CommandFaultName[] {
  if (!wanted) return COMMAND_FAULTS.filter((name) => !SEARCH_FAULTS[name].isOptional);
  const isUsed = (name: CommandFaultName) =>
    name.startsWith("postgres-") ? plain.options?.postgres : !/^(redis-|managed-|refuse)/.test(name) || plain.usesRedis;
  return wanted.some(isUsed) ? wanted.filter(isUsed) : wanted;
}

function* withFewerFaults(schedule: FaultSchedule): Generator<FaultSchedule> {
  const { faults } = schedule;
  if (faults.length > 1) for (const index of faults.keys()) yield { ...schedule, faults: faults.toSpliced(index, 1) };
}

const losesWrite = ({ name }: CommandFault): boolean => SEARCH_FAULTS[name].losesWrite === true;
const losesWrites = ({ faults }: FaultSchedule): boolean => faults.some(losesWrite);

/** Names the first entry in which two runs of one schedule differ. Output that no property reads does not count. */
function firstDifference(...timelines: [RecordedTimeline, RecordedTimeline]): string | undefined {
  const [one = [], other = []] = timelines.map(({ entries, hashes }) =>
    hashes.map((hash, at) => ({ hash, entry: entries[at] })).filter(({ entry }) => !entry?.isUnread),
  );
  const longer = one.length >= other.length ? one : other;
  const index = longer.findIndex((_, at) => one[at]?.hash !== other[at]?.hash);
  if (index < 0) return undefined;
  const [first, second] = [one, other].map((run) => {
    const entry = run[index]?.entry;
    return entry ? `${entry.process} at ${entry.atMs.toFixed(1)} ms: ${entry.text}` : "nothing more";
  });
  const again = first === second ? "its bytes differed" : `it was ${second}`;
  return `The code is not deterministic. The first difference was ${first}. In another run of the same schedule, ${again}. Look for external inputs, such as memory use, machine load, or a file.`;
}
