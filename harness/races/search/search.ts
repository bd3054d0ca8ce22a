// Searches a scenario for bugs, in real or virtual time: measures each action alone, then tests races and faults in
// order of priority.

import { createHash } from "node:crypto";
import { ATOMIC } from "../../contracts/app-scenario.ts";
import { describeFault } from "../../contracts/command-fault.ts";
import { COMMAND_FAULTS, type CommandFaultName } from "../../contracts/search-faults.ts";
import { formatCountWithNoun } from "../../core/words.ts";
import { loadSqlParser } from "../../postgres/parser.ts";
import { formatShard } from "../../results/shards.ts";
import { type HttpRouteOutcome, sortRoutes } from "../../results/simulation-schema.ts";
import type { ConfirmedViolation, FaultSearchResult, SearchOptions } from "../../search/explored.ts";
import { suggestLongerSearchTime } from "../../search/first-pass.ts";
import { runParallelWithOrderedResults } from "../../search/pool.ts";
import type { Violation } from "../../search/properties.ts";
import { countShardSchedules, SINGLE_SHARD } from "../../search/split.ts";
import { SearchResultAggregator } from "../../search/tally.ts";
import { requireHarmless } from "../../service/assumptions.ts";
import { askForKeyRule } from "../../service/providers/idempotency-keys.ts";
import { LONG_PAUSE, type ScenarioOutline } from "../../service/scenario/trial.ts";
import { medianOf } from "../../statistics/significance.ts";
import { coversFinding } from "../../verdict/finding-key.ts";
import { ASSUMPTIONS_PROPERTY } from "../../verdict/property.ts";
import { shortenBackgroundWaits } from "./background-windows.ts";
import { Coverage, formatActionNames, listFailedReadStatuses, selectShardTasks } from "./coverage.ts";
import { findTestedProperty, findViolation } from "./finding.ts";
import { Findings } from "./findings.ts";
import { isBeyondLock } from "./job-findings.ts";
import { type JobRedeliveryOptions, JobRedeliveryTester } from "./job-search.ts";
import {
  type JudgedRun,
  mayStillRecover,
  precomputeSequentialRuns,
  runAndCheckSchedule,
  runSchedule,
} from "./judge-run.ts";
import { isLikelyRace, sortByRaceLikelihood } from "./likely-races.ts";
import { BaselineFailedError, FlakyRunError, NoResponseError, Profiler, profileIdleService } from "./profiler.ts";
import { collectWarnings, listScenarioWarnings, listUncomparedData } from "./remarks.ts";
import { RepairWaitQueue } from "./repair-waits.ts";
import { explainUntestedRoutes, listPendingRoutes, listRoutes, warnOfServerErrors } from "./routes.ts";
import { HangsPastLimitError, type Run, type ScenarioRunner } from "./runner.ts";
import { listRaceAndFaultTests, listTwoPauseSchedules, type SearchTask, sortTasks } from "./schedules.ts";

const REQUIRED_TESTS_LABEL = "each pause and each fault";
/** The default CPU time limit for trying each pause and each fault once in virtual time. `--time` overrides it. */
const REQUIRED_TESTS_CPU_LIMIT_MS = 300_000;
/**
 * How many optional test cases each scenario gets on real processes, after the required ones. This is a count, not a
 * time, so that a busy machine tests the same cases.
 */
const MAX_OPTIONAL_TESTS_PER_SCENARIO = 50;
/**
 * If identical sequential runs start to give different results, the service is restarted to clear its memory, at most
 * this many times per action or pair.
 */
const MAX_SERVICE_RESTARTS = 3;
const MIN_RUNS_FOR_TIME_ESTIMATE = 10;

export interface ScenarioSearchOptions extends SearchOptions, JobRedeliveryOptions {
  /** The routes of the user's tests that could not be recorded. */
  unrecorded?: readonly HttpRouteOutcome[] | undefined;
}

export class ScenarioSearch {
  private readonly tally: SearchResultAggregator;
  readonly findings: Findings;
  private readonly runner: ScenarioRunner;
  private readonly options: ScenarioSearchOptions;
  private readonly faults: readonly CommandFaultName[];
  private readonly coverage = new Coverage();
  private readonly jobs: JobRedeliveryTester;
  private readonly repairWaits: RepairWaitQueue;
  private postponesRepairWaits = false;
  private readonly profilers: Profiler[] = [];
  private readonly errors = new Map<Profiler, string>();
  private readonly restarts = new Map<string, number>();
  private readonly toleratedTargets = new Set<string>();
  /**
   * The pairs of actions whose race has crashed the service. They are not raced again, because each crash costs a
   * restart.
   */
  private readonly crashed = new Set<string>();
  /** The test cases that have not run yet: those that a pass requires (`firstPass`), and optional ones (`further`). */
  private readonly pending = { firstPass: new Set<SearchTask>(), further: new Set<SearchTask>() };
  private readonly unprofiled: Set<ScenarioOutline>;
  private readonly timesMs: number[] = [];
  private profilingMs = 0;
  /**
   * The time spent on schedules. It excludes one-off work such as starting the service, which would inflate the
   * estimated duration.
   */
  private schedulesMs = 0;
  private isEnded = false;
  private crash: ConfirmedViolation | undefined;

  constructor(runner: ScenarioRunner, options: ScenarioSearchOptions, tally = new SearchResultAggregator()) {
    this.tally = tally;
    this.runner = runner;
    this.options = options;
    this.faults = options.faults ?? options.defaultFaults ?? COMMAND_FAULTS;
    this.findings = new Findings(options);
    this.jobs = new JobRedeliveryTester(options, this.coverage, tally);
    this.repairWaits = new RepairWaitQueue(runner);
    this.unprofiled = new Set(runner.subject.outlines);
  }

  async run(): Promise<void> {
    await loadSqlParser();
    const { outlines } = this.runner.subject;
    // On real processes, a scenario whose setup sends requests needs its own instance of the service, because that
    // setup changes the data.
    const needsOwn = ({ recorded, sharesStart, isJob }: ScenarioOutline) =>
      this.runner.warm && !recorded && !sharesStart && !isJob;
    const groups = Map.groupBy(outlines, (outline) => (needsOwn(outline) ? outline : undefined)).values();
    const { warm } = this.runner;
    if (warm && this.options.isTimeGiven) warm.timeLimitMs = this.options.timeMs;
    try {
      for (const group of groups) await this.search(group);
    } catch (error) {
      if (error instanceof HangsPastLimitError)
        this.tally.markUntested(
          REQUIRED_TESTS_LABEL,
          `The time limit was reached while ${error.message} got no response. Look for a leaked connection or lock in your service, or raise --time.`,
        );
      else if (error instanceof BaselineFailedError) await this.endAt(error);
      else throw error;
    }
    // The findings so far must still be confirmed.
    if (warm) warm.timeLimitMs = Number.POSITIVE_INFINITY;
    if (this.findings.violations.length > 0) this.showProgress("confirming");
    await this.findings.confirmOnFreshProcesses();
    this.addEvidence();
  }

  private async search(outlines: readonly ScenarioOutline[]): Promise<void> {
    const { pending, coverage, tally, options, runner } = this;
    const profilers: Profiler[] = [];
    const listed: SearchTask[] = [];
    // With `--tests` there are many requests, so test each one's likeliest races right after measuring it. A sharded
    // run cannot, as it splits the complete list.
    const startsEarly = outlines[0]?.recorded !== undefined && !options.shard;
    const ordered = startsEarly ? sortByRaceLikelihood(outlines) : outlines;
    let waiting: SearchTask[] = [];
    for await (const profiler of this.profileActions(ordered)) {
      const own = [
        ...this.jobs.listTasks(profiler),
        ...(profiler.outline.isJob ? [] : listRaceAndFaultTests(profiler, this.faults)),
      ];
      profilers.push(profiler);
      listed.push(...own);
      if (!startsEarly) continue;
      this.plan(own);
      // Confirming a race needs a sequential run from an earlier second, to detect timestamps. Instead of sleeping for
      // that second, measure the next route.
      const likely = own.filter(isLikelyRace);
      await precomputeSequentialRuns(likely.filter((task) => !this.isRedundant(task)));
      await this.playAll(waiting, () => this.isBudgetSpent());
      waiting = likely;
      if (!ordered[profilers.length]?.recorded?.priority?.isLikelyToRace)
        await this.playAll(waiting, () => this.isBudgetSpent());
    }
    if (!startsEarly) this.plan(selectShardTasks(sortTasks(listed), options.shard));
    const tasks = sortTasks([...pending.firstPass]);
    if (!options.isTimeGiven)
      await precomputeSequentialRuns(tasks.filter(({ profiler }) => profiler.outline.sharesStart));
    if (outlines[0]?.recorded && options.goesOn && options.schedules === undefined)
      await this.playWithRepairWaitsLast(tasks);
    await this.playAll(tasks, () => this.isBudgetSpent());
    if (pending.firstPass.size > 0) return;
    // Report actions that never succeeded. Skip this in a sharded run, where an action may succeed only in a race that
    // another machine tests.
    for (const profiler of profilers)
      if (!profiler.outline.isJobPair && (!options.shard || profiler.profiles.size === 1))
        coverage.checkAnswers(profiler);
    const [before, isBounded] = [tally.schedules, options.isTimeGiven || options.schedules !== undefined];
    const maxFurther = MAX_OPTIONAL_TESTS_PER_SCENARIO * (outlines[0]!.sharesStart ? outlines.length : 1);
    const isDefaultSpent = () =>
      runner.warm ? tally.schedules >= before + maxFurther : runner.spentMs >= options.timeMs;
    const further = [...pending.further].filter(({ profiler }) => profilers.includes(profiler));
    further.sort((a, b) => b.faults.length - a.faults.length);
    await this.playAll(sortTasks(further), () => (isBounded ? this.isBudgetSpent() : isDefaultSpent()));
  }

  /**
   * Runs the test cases and removes them from `tasks`. Stops early if the time limit would leave no room for the
   * postponed waits for data repairs.
   */
  private async playWithRepairWaitsLast(tasks: SearchTask[]): Promise<void> {
    const { repairWaits } = this;
    const isTimeShort = () => this.isBudgetSpent(2 * repairWaits.fullMs);
    this.postponesRepairWaits = true;
    await this.playAll(tasks, isTimeShort);
    this.postponesRepairWaits = false;
    await this.playAll(await repairWaits.release(), () => this.isBudgetSpent());
  }

  private plan(tasks: readonly SearchTask[]): void {
    this.coverage.plan(tasks);
    for (const task of tasks) this.pending[task.phase === "further" ? "further" : "firstPass"].add(task);
  }

  private async *profileActions(outlines: readonly ScenarioOutline[]): AsyncIterable<Profiler> {
    const isOver = () => this.isEnded || this.isBudgetSpent();
    const { runner } = this;
    if (isOver()) return;
    // Measure the idle service's background activity only once for all scenarios that run on the same processes.
    const idle = runner.warm && (await profileIdleService(runner, outlines[0]!.name));
    const shared = idle ? outlines.map((outline) => new Profiler(runner, outline, idle)) : [];
    await shortenBackgroundWaits(shared, isOver);
    for (const [index, outline] of outlines.entries()) {
      if (isOver()) break;
      const profiler = shared[index] ?? new Profiler(runner, outline, await profileIdleService(runner, outline.name));
      this.profilers.push(profiler);
      const spentBeforeMs = runner.spentMs;
      for (const action of outline.actions) {
        if (this.isBudgetSpent()) return;
        this.showProgress("running sequential baselines");
        await profiler.profileAction(action).catch((error: unknown) => {
          // The second job may crash its worker for lack of the data that the user prepared for the first.
          if (error instanceof BaselineFailedError && outline.isJobPair && action !== outline.actions[0]) return;
          if (error instanceof NoResponseError) this.coverage.leaveOut(profiler, action, error.message);
          else if (error instanceof FlakyRunError) this.coverage.noteDrift(profiler, action, error);
          else throw error;
        });
      }
      this.profilingMs += runner.spentMs - spentBeforeMs;
      this.coverage.checkProfiles(profiler);
      this.unprofiled.delete(outline);
      yield profiler;
    }
  }

  private get maxSchedules(): number {
    const { schedules, shard = SINGLE_SHARD } = this.options;
    return schedules === undefined ? Number.POSITIVE_INFINITY : countShardSchedules(schedules, shard);
  }

  private isBudgetSpent(reserveMs = 0): boolean {
    const { isTimeGiven, timeMs, schedules } = this.options;
    const defaultMs =
      this.runner.warm || schedules !== undefined ? Number.POSITIVE_INFINITY : REQUIRED_TESTS_CPU_LIMIT_MS;
    return (
      this.tally.schedules >= this.maxSchedules || this.runner.spentMs + reserveMs >= (isTimeGiven ? timeMs : defaultMs)
    );
  }

  private async playAll(tasks: SearchTask[], isOver: () => boolean): Promise<void> {
    const { pending, runner } = this;
    const close = (task: SearchTask) => pending.firstPass.delete(task) || pending.further.delete(task);
    let inFlight = 0;
    const otherWorkMs = runner.spentMs - this.schedulesMs;
    const campaign = {
      next: () => {
        if (this.isEnded || inFlight >= runner.concurrency) return undefined;
        while (tasks[0] && this.isRedundant(tasks[0])) close(tasks.shift()!);
        if (tasks.length === 0 || isOver()) return undefined;
        inFlight += 1;
        return tasks.shift();
      },
      consume: async (task: SearchTask, run: Run | undefined) => {
        if (this.isEnded || this.tally.schedules >= this.maxSchedules) return true;
        await this.judgeWithRestarts(task, run);
        if (!this.repairWaits.tasks.includes(task)) close(task);
        inFlight -= 1;
        this.schedulesMs = runner.spentMs - otherWorkMs;
        this.showProgress("searching");
        return this.isEnded;
      },
    };
    const play = (task: SearchTask) =>
      runSchedule(task.profiler, task).catch((error: unknown) =>
        error instanceof FlakyRunError ? undefined : Promise.reject(error),
      );
    await runParallelWithOrderedResults<SearchTask, Run | undefined>([play], campaign, runner.concurrency);
  }

  private isRedundant(task: SearchTask): boolean {
    const { profiler, trial, phase, faults } = task;
    if (trial.actions.length === 2 && this.crashed.has(formatActionNames(task))) return true;
    if ((phase === "kills" || trial.mode === "redelivered-and-killed") && !this.runner.warm!.canKill) return true;
    if (
      trial.mode === "interleaved" &&
      faults[0]?.name === LONG_PAUSE &&
      this.toleratedTargets.has(formatActionNames(task))
    )
      return true;
    if (this.jobs.isRedundant(task)) return true;
    return (
      this.coverage.findReason(profiler, trial.actions) !== undefined || this.findings.isAlreadyReported(profiler, task)
    );
  }

  /**
   * Checks a run's result. If identical sequential runs disagree, restarts the service to clear its in-memory state,
   * and runs the test case again.
   */
  private async judgeWithRestarts(task: SearchTask, run: Run | undefined): Promise<void> {
    try {
      await this.recordResult(task, await runAndCheckSchedule(task.profiler, task, undefined, run));
    } catch (error) {
      if (!(error instanceof FlakyRunError)) throw error;
      const restarts = this.restarts.get(formatActionNames(task)) ?? 0;
      if (!run || restarts >= MAX_SERVICE_RESTARTS) {
        for (const action of task.trial.actions) this.coverage.noteDrift(task.profiler, action, error);
        return;
      }
      this.restarts.set(formatActionNames(task), restarts + 1);
      await this.runner.warm!.restart();
      await this.judgeWithRestarts(task, undefined);
    }
  }

  private async recordResult(task: SearchTask, judged: JudgedRun): Promise<void> {
    const { profiler, trial, faults } = task;
    const { run, ruling } = judged;
    const isRefused = run.outcome?.answers.some(({ status }) => status === 429);
    // A 429 or a skipped command may mean that an in-memory rate limiter or cache made this run pass trivially. Another
    // sequential run would reveal that.
    if (this.runner.warm && (isRefused || (faults.length > 0 && run.struck.length === 0)))
      for (const action of new Set(trial.actions))
        await profiler.findBaselines({ mode: "serial", actions: [action] }, "one more");
    const violation = findViolation(profiler, judged);
    if (
      violation &&
      ruling &&
      this.postponesRepairWaits &&
      mayStillRecover(profiler, judged) &&
      !this.findings.isKnown(violation, task)
    )
      return this.repairWaits.postpone(task, judged);
    const checked = this.coverage.noteRun(task, run) ? [...run.checked, findTestedProperty(trial)] : run.checked;
    this.tally.add({ ...run, checked, remarks: collectWarnings(profiler, judged) });
    if (this.runner.warm && run.violation && trial.actions.length === 2) this.crashed.add(formatActionNames(task));
    this.timesMs.push(run.spentMs ?? 0);
    this.isEnded ||= run.isOutOfTime === true;
    if (ruling?.grade === "only an error")
      this.errors.set(profiler, run.outcome!.answers.map(({ status }) => status || "no answer").join(" and "));
    // A test of jobs asks about such hosts in its own table.
    const [assumedHost] = (ruling?.grade === "held" && !profiler.outline.isJob && run.outcome!.assumedIdempotent) || [];
    if (assumedHost) this.tally.markUntested(ASSUMPTIONS_PROPERTY, askForKeyRule(assumedHost));
    this.jobs.noteOutcome(task, judged, violation !== undefined);
    if (violation) {
      if (!this.jobs.tolerate(task, judged, violation)) await this.report(task, judged, violation);
      return;
    }
    const seconds = run.struck.length > 0 ? listTwoPauseSchedules(task, run.commands) : [];
    for (const next of [...this.jobs.listFollowUpTasks(task, judged), ...seconds]) this.pending.further.add(next);
  }

  private async report(task: SearchTask, judged: JudgedRun, violation: Violation): Promise<void> {
    const target = formatActionNames(task);
    const repairWaitMs = this.repairWaits.shortenedMs.get(task);
    const { tally, options } = this;
    const { run } = judged;
    const { property, message } = violation;
    const hasLeaseExpired = run.struck[0]?.name === LONG_PAUSE;
    if (run.hasLoopEnded || (hasLeaseExpired && isBeyondLock(judged) && !options.namedFaults?.includes(LONG_PAUSE))) {
      const when = hasLeaseExpired ? "if a lease expires while its holder is paused" : "until the faults are healed";
      const sentences = [
        `"${property}" breaks ${when}:`,
        ...run.struck.map((fault) => describeFault(fault)),
        message.split("\n", 1)[0],
      ];
      if (hasLeaseExpired) sentences.push(`With --only-faults ${LONG_PAUSE}, this fails the run.`);
      if (!this.toleratedTargets.has(target)) tally.noteLimit({ property, message: sentences.join(" ") });
      this.toleratedTargets.add(target);
    } else if (await this.findings.addViolation(task.profiler, judged, violation, tally.schedules, repairWaitMs)) {
      if (task.profiler.outline.isJobPair) this.jobs.pairs.noteFinding(task, judged);
      options.onConfirmed?.(this.findings.confirmed);
      // Stop at the first bug, unless asked to continue. A simulated crash or busy loop always ends the search, because
      // most later runs would hit it too.
      this.isEnded ||= !options.goesOn || (!run.outcome && !this.runner.warm);
    }
  }

  /** Ends the search because a fault-free run crashed or used an unsupported feature. */
  private async endAt({ run, show }: BaselineFailedError): Promise<void> {
    this.isEnded = true;
    this.tally.add(run);
    if (!run.violation) return;
    if (this.options.known?.some((key) => coversFinding(key, run.violation!))) {
      this.tally.noteKnown([run.violation]);
      return void this.tally.markUntested(
        REQUIRED_TESTS_LABEL,
        "The sequential baseline itself hits a known finding, so other runs cannot be compared with it.",
      );
    }
    const { violation, stored, timeline } = run.timeline ? run : await show();
    if (violation) this.crash = { schedule: stored, violation, timeline: timeline! };
    else this.tally.markUntested(run.violation.property, describeUnreproducedViolation(run.violation));
  }

  private showProgress(phase: "running sequential baselines" | "searching" | "confirming"): void {
    const { onProgress, timeMs } = this.options;
    const { tally, pending, profilers, unprofiled, runner } = this;
    // To estimate the remaining work, assume that each action not measured yet needs the average number of test runs.
    const perAction = (tally.schedules + pending.firstPass.size) / Math.max(1, profilers.length);
    const left = pending.firstPass.size + Math.round(perAction * unprofiled.size);
    const remainingMs =
      runner.warm && this.timesMs.length >= MIN_RUNS_FOR_TIME_ESTIMATE
        ? (left * this.schedulesMs) / tally.schedules + (unprofiled.size * this.profilingMs) / profilers.length
        : undefined;
    onProgress?.({ phase, schedules: tally.schedules, cpuMs: runner.spentMs, budget: { timeMs }, left, remainingMs });
  }

  /** Records what the search has and has not tested, for the verdict. */
  private addEvidence(): void {
    const { tally, findings, pending, unprofiled } = this;
    const isCutShort = tally.schedules >= this.maxSchedules;
    this.coverage.addEvidence(tally, isCutShort);
    this.jobs.reportUntested();
    tally.noteKnown([...findings.passedOver.values()]);
    const spent = { schedules: tally.schedules, cpuMs: this.runner.spentMs };
    if (!this.isEnded && unprofiled.size > 0)
      tally.markUntested(
        REQUIRED_TESTS_LABEL,
        "The search ended before it reached every action. Raise or remove --time and --schedules.",
      );
    if (!this.isEnded && !isCutShort && pending.firstPass.size > 0)
      tally.markUntested(
        REQUIRED_TESTS_LABEL,
        `The time limit was reached. ${suggestLongerSearchTime(pending.firstPass.size, spent)}`,
      );
    const routes = this.listRoutes();
    const tooFew =
      routes && (routes.length > 0 || !this.options.shard) && explainUntestedRoutes(routes, this.runner.subject);
    if (tooFew) tally.markUntested("routes", tooFew);
    if (this.profilers.some((profiler) => listFailedReadStatuses(profiler).includes(404)))
      for (const { name, message } of requireHarmless(this.runner.subject, "404 in observe"))
        tally.markUntested(name, message);
    for (const violation of findings.unconfirmed)
      tally.markUntested(violation.property, describeUnreproducedViolation(violation));
  }

  /** The report's row for each route so far. Undefined unless the requests were recorded with `--tests`. */
  listRoutes(): HttpRouteOutcome[] | undefined {
    const { unrecorded } = this.options;
    const { outlines } = this.runner.subject;
    const profilers = this.profilers
      .filter(({ outline }) => !this.unprofiled.has(outline))
      .sort((a, b) => outlines.indexOf(a.outline) - outlines.indexOf(b.outline));
    // Test cases that the user's own `--schedules` limit cut off are not reported as pending.
    const pending = this.tally.schedules >= this.maxSchedules ? [] : [...this.pending.firstPass];
    return (
      unrecorded &&
      sortRoutes([
        ...listRoutes(profilers, this.coverage, this.findings, this.errors, pending),
        ...this.jobs.listRoutes([...this.findings.violations, ...this.findings.passedOver.values()], pending),
        ...listPendingRoutes(this.unprofiled),
        ...unrecorded,
      ])
    );
  }

  get result(): FaultSearchResult {
    const { tally, findings, profilers, options } = this;
    const [confirmed, ...further] = [...findings.confirmed, ...(this.crash ? [this.crash] : [])];
    const routes = this.listRoutes();
    const isCutOff = confirmed && this.isEnded;
    const otherShards = options.shard
      ? [`all but shard ${formatShard(options.shard)} of the search (combine the shards with harness merge)`]
      : [];
    // Hash the search's inputs, so that only matching shards are merged. Omit request order and priority, because
    // parallel tests vary them between machines.
    const fingerprint = createHash("sha256")
      .update(
        JSON.stringify([this.runner.subject, this.faults], (name, value) =>
          name === "origin" || name === "priority" ? undefined : value,
        ),
      )
      .digest("hex");
    return {
      properties: tally
        .properties(
          confirmed?.violation,
          further.map(({ violation }) => violation),
        )
        .filter(({ state }) => !isCutOff || state === "violated"),
      leftOut: [...(isCutOff ? tally.nameUnfinished(confirmed.violation) : this.listLeftOut()), ...otherShards],
      limits: [...tally.limits],
      ...(tally.assumptions.length > 0 && { assumptions: tally.assumptions }),
      warnings: [
        ...new Set([
          ...profilers.flatMap(listScenarioWarnings),
          ...warnOfServerErrors(routes ?? []),
          ...findings.warnings,
          ...tally.warnings(),
        ]),
      ],
      schedules: tally.schedules,
      scheduleMs: this.timesMs.length > 0 ? medianOf(this.timesMs) : undefined,
      struck: tally.struck,
      passedOver: [...findings.passedOver.values()].map(({ rank: _, ...known }) => known),
      confirmed,
      ...(further.length > 0 && { further }),
      ...(routes && { routes }),
      ...(options.shard && {
        share: { fingerprint, kindsLeft: [], commandsLeft: [], unreached: [], leftOut: otherShards },
      }),
    };
  }

  private listLeftOut(): string[] {
    const { pending, coverage } = this;
    const hasFaults =
      this.faults.length > 0 && (this.options.shard || Object.keys(coverage.listTried(ATOMIC)).length > 0);
    const counted: [number, string][] = [
      [pending.firstPass.size, "with one pause or fault"],
      [coverage.missed.size, "whose target command was never sent"],
      [pending.further.size, "with two pauses or an unlikely pause (raise --time to run them)"],
    ];
    return [
      ...counted.filter(([size]) => size > 0).map(([size, what]) => `${formatCountWithNoun(size, "schedule")} ${what}`),
      this.profilers[0]?.outline.isJob
        ? "a third delivery of a job, and interleavings that need two pauses"
        : `interleavings that need three pauses, and ${hasFaults ? "two simultaneous faults" : "faults"}`,
      ...this.jobs.listLeftOut(),
      ...((hasFaults && this.runner.warm?.faultsLeftOut) || []),
      ...this.runner.leftOut,
      ...listUncomparedData(this.profilers, this.tally.masked),
    ];
  }
}

const describeUnreproducedViolation = ({ message }: Violation): string =>
  `One run violated this property, but the violation could not be reproduced: ${message.split("\n", 1)[0]}`;
