// A campaign is the random search of one CRDT. The main thread hands out chunks (batches of schedule indexes) to worker
// threads, and sums their coverage and failures. When the time or schedule limit is reached, the same threads shrink
// the shortest failures.

import { formatDurationMs } from "../../core/config/units.ts";
import { schedulerTimesMs } from "../../core/process-state.ts";
import type { ReplicaCosts } from "../../results/converge-costs.ts";
import { MAX_DEFAULT_SEARCH_MS, MIN_SCHEDULES } from "../../search/minimum-depth.ts";
import { addCountsByName, sum } from "../../statistics/sums.ts";
import { type Warning, warning } from "../../verdict/warnings.ts";
import type { LongRunOutcome } from "../costs/long-run.ts";
import { VOLUME_LABEL, type VolumeOutcome } from "../costs/volume-run.ts";
import type { CrdtRef, PlanWithDefaults } from "../plan.ts";
import {
  type ClosingSchedule,
  indexOfClosingSchedule,
  LONG_RUN_INDEX,
  VOLUME_RUN_INDEX,
} from "../schedule/schedule.ts";
import type { Counterexample } from "../search/counterexample.ts";
import {
  addFailures,
  countFailures,
  crashOf,
  type FoundFailure,
  MAX_THREAD_CRASHES,
  withoutLesserFailures,
} from "../search/found-failures.ts";
import { Coverage } from "../world/coverage.ts";
import { absoluteNowMs, BrokenThread, OUT_OF_MEMORY } from "../world/heartbeat.ts";
import { type ReportedFailure, reportFailures, shrinkTimeMs } from "./failures.ts";
import { withOpenPool } from "./open-pool.ts";
import type { PooledThread, StartThread, ThreadPool } from "./replica-thread.ts";
import type { AdapterFacts, Chunk, ChunkReport } from "./replica-worker.ts";
import { graceMsOf, warnOfOverrun } from "./time-limit.ts";

interface CampaignOptions {
  startThread: StartThread;
  signal?: AbortSignal | undefined;
  /** Stops the search as soon as one of these checks fails. */
  stopAt?: readonly string[];
  hasKnownFindings?: boolean | undefined;
  onProgress?: (progress: CampaignProgress) => void;
}

interface CampaignProgress {
  phase: "fuzz" | "shrink";
  elapsedMs: number;
  schedules: number;
  schedulesPerSecond: number;
  /** The number of schedules that have failed so far. */
  failed: number;
  found?: Counterexample | undefined;
}

export interface CampaignReport {
  facts: AdapterFacts;
  coverage: Coverage;
  /** The number of failed schedules per check, including those that hung or crashed their thread. */
  counts: Record<string, number>;
  /** The number of schedules that hung or crashed their worker thread. */
  broken: number;
  elapsedMs: number;
  /** The schedules per second, measured about once a second. */
  speeds: readonly number[];
  /** True if the CRDT called the real `Date.now`, which simulated clock skew does not affect. */
  readsClock: boolean;
  interrupted: boolean;
  /** True if the search found no failure, but got too little CPU time to support a pass. */
  wasStarved: boolean;
  /** The shrunk counterexamples to report, shortest first. */
  failures: readonly ReportedFailure[];
  costs?: ReplicaCosts | undefined;
  warnings?: readonly Warning[];
}

/**
 * The target duration of a worker's batch of schedules. Requesting the next batch takes 1 to 2 ms when all cores are
 * busy, which is negligible at this duration.
 */
const CHUNK_MS = 250;
const FIRST_CHUNK = 16;
const MAX_CHUNK = 20_000;
const SLICE_MS = 1_000;
/**
 * On a busy or slow machine, the search is extended in increments of this length, up to a total of
 * `MAX_EXTENDED_SEARCH_MS`.
 */
const EXTENSION_MS = 3_000;
const MAX_EXTENDED_SEARCH_MS = 300_000;
/** A run with a thousand actions can take as long as a hundred schedules, so a shorter search omits it. */
const MIN_SCHEDULES_FOR_LARGE_RUNS = 100;
const MIN_TIME_FOR_LONG_RUN_MS = 10_000;
const MAX_LARGE_RUN_MS = 20_000;
const MAX_VOLUME_RUN_MS = 10_000;

/** For each closing schedule: its name in reports, the counter that shows it ran, and what it needs in order to run. */
const CLOSING_SCHEDULES = {
  backlog: { label: "a large backlog", isLarge: true, evidence: "backlogs", needs: "use a higher --ops" },
  removals: {
    label: "many removals during a partition",
    isLarge: true,
    evidence: "missed backlogs",
    needs: "it needs two replicas, and --ops 9 or more",
  },
  "wrong clock": {
    label: "syncing after a wrong clock is corrected",
    isLarge: false,
    evidence: "corrected clocks",
    needs: "it needs two replicas that can sync without a third",
  },
} as const satisfies Record<ClosingSchedule, object>;

/**
 * Runs one CRDT's random search on a thread pool, until the time or schedule limit. The findings do not depend on which
 * thread runs which schedule.
 * @throws HarnessError if the adapter cannot be used
 */
export class Campaign {
  private readonly ref: CrdtRef;
  private readonly plan: PlanWithDefaults;
  private readonly options: CampaignOptions;
  private readonly coverage = new Coverage();
  private found = countFailures([]);
  private readonly brokenSchedules: FoundFailure[] = [];
  private readonly waiting: Chunk[] = [];
  /** The number of schedules assigned to worker threads so far. */
  private handedOut = 0;
  private stopped = false;
  private readsClock = false;
  private readonly createdMs = performance.now();
  private startedMs = 0;
  private untilMs: number | undefined;
  private speed = 0;
  private firstChunk = FIRST_CHUNK;
  private readonly speeds: number[] = [];
  private slice = { schedules: 0, startedMs: 0 };

  /** @param plan the run plan, with `schedules` already reduced to this shard's share */
  constructor(ref: CrdtRef, plan: PlanWithDefaults, options: CampaignOptions) {
    this.ref = ref;
    this.plan = plan;
    this.options = options;
  }

  run(): Promise<CampaignReport> {
    return withOpenPool(this.ref, this.plan, this.options, (pool, facts) => this.runOn(pool, facts));
  }

  private async runOn(pool: ThreadPool, facts: AdapterFacts): Promise<CampaignReport> {
    const { timeMs } = this.plan;
    const { signal } = this.options;
    this.startedMs = performance.now();
    this.slice.startedMs = this.startedMs;
    // Start an application with a batch of one schedule, because each can take seconds, and progress is reported only
    // between batches.
    if (facts.actions) this.firstChunk = 1;
    if (timeMs !== undefined) this.untilMs = performance.timeOrigin + this.startedMs + timeMs;
    const hasSearch = this.plan.index !== LONG_RUN_INDEX && this.plan.index !== VOLUME_RUN_INDEX;
    const wasStarved = hasSearch && (await this.workLongEnough(pool.threads));
    const elapsedMs = performance.now() - this.startedMs;
    const untested = await this.close(pool.threads[0]!, facts);
    const { costs, failure, notMeasured } = (await this.runLong(pool.threads[0]!, facts)) ?? {};
    if (notMeasured)
      untested.push(`${costs ? "the cost of merging" : "the long run, which measures costs"} (${notMeasured})`);
    const volume = await this.runVolume(pool, costs !== undefined);
    untested.push(...volume.untested);
    const lateFailures = [
      ...(failure ? [{ index: LONG_RUN_INDEX, counterexample: failure }] : []),
      ...(volume.failure ? [{ index: VOLUME_RUN_INDEX, counterexample: volume.failure }] : []),
    ];
    const lateCounts = lateFailures.map(({ counterexample }) => ({ [counterexample.oracle]: 1 }));
    const broken = this.brokenSchedules.toSorted((a, b) => a.index - b.index);
    if (facts.actions && this.failed > 0) this.noteProgress("shrink");
    const found = withoutLesserFailures(this.found);
    const failures = await reportFailures(pool, [...found.best, ...broken], {
      signal,
      hasKnownFindings: this.options.hasKnownFindings,
      untilMs: this.untilMs === undefined ? undefined : this.untilMs + shrinkTimeMs(timeMs!),
      onProgress: (found) => this.noteProgress("shrink", found),
    });
    const report: CampaignReport = {
      facts: untested.length > 0 ? { ...facts, leftOut: [...(facts.leftOut ?? []), ...untested] } : facts,
      coverage: this.coverage,
      counts: addCountsByName([found.counts, countFailures(broken).counts, ...lateCounts]),
      costs,
      broken: broken.length,
      elapsedMs,
      speeds: this.speeds,
      wasStarved,
      readsClock: this.readsClock,
      interrupted: signal?.aborted ?? false,
      failures: [...failures, ...lateFailures],
    };
    if (!facts.actions || signal?.aborted || broken.length > 0) return report;
    const ofModules = await this.warnOfModuleState(pool.threads[0]!);
    const afterMs = performance.now() - this.startedMs - elapsedMs;
    const overrun = warnOfOverrun(this.plan, { loadMs: this.startedMs - this.createdMs, searchMs: elapsedMs, afterMs });
    return { ...report, warnings: [...ofModules, ...overrun] };
  }

  /**
   * Says if the failures need separate modules. Only the user knows whether that state is the application's or the
   * test's.
   */
  private async warnOfModuleState(thread: PooledThread): Promise<Warning[]> {
    const indexes = this.found.best.map(({ index }) => index);
    // A control run that throws or hangs shows nothing about the failures.
    if (indexes.length === 0 || !(await thread.call("passesWithSharedModules", indexes).catch(() => false))) return [];
    const text =
      "the failing schedules pass if the replicas share their module-level variables, which real devices do not. " +
      "If those variables only set up the test, add `sharesModules: true`.";
    return [warning("converge: passes with shared modules", text)];
  }

  /**
   * Runs schedules until the limit, extending the default time on a busy or slow machine. Returns true if the search
   * still got too little CPU time for a verdict.
   */
  private async workLongEnough(threads: readonly PooledThread[]): Promise<boolean> {
    const { waitsForProcessor, timeMs = 0, shard } = this.plan;
    const before = schedulerTimesMs();
    for (;;) {
      await Promise.all(threads.map((thread) => this.work(thread)));
      if (!waitsForProcessor || this.failed > 0 || this.options.signal?.aborted) return false;
      const now = schedulerTimesMs();
      const elapsedMs = performance.now() - this.startedMs;
      // Detect a busy machine by time spent waiting for a CPU. Low CPU usage proves nothing, because replicas may run
      // in an external process.
      const isBusy = now.waitedMs - before.waitedMs > elapsedMs / 2;
      const lacksProcessorTime = isBusy && now.ranMs - before.ranMs < timeMs;
      // Time spent waiting for a CPU does not count, so that a busy machine gives up at the same depth as an idle one.
      const workedMs = elapsedMs - (now.waitedMs - before.waitedMs) / threads.length;
      const lacksSchedules =
        this.coverage.schedules < MIN_SCHEDULES.replicas / shard.count && workedMs < MAX_DEFAULT_SEARCH_MS;
      if (!lacksProcessorTime && !lacksSchedules) return false;
      if (elapsedMs >= MAX_EXTENDED_SEARCH_MS) return true;
      this.untilMs = absoluteNowMs() + EXTENSION_MS;
    }
  }

  /** Runs the closing schedules, once for all shards. Returns what was skipped or did not finish, with the reasons. */
  private async close(thread: PooledThread, { closingSchedules = [] }: AdapterFacts): Promise<string[]> {
    const { index, shard } = this.plan;
    const untested: string[] = [];
    if (index !== undefined || shard.index > 0) return untested;
    for (const name of closingSchedules) {
      if (this.stopped || this.options.signal?.aborted) break;
      const { label, isLarge } = CLOSING_SCHEDULES[name];
      const reason = this.explainSkip(isLarge) ?? (await this.runClosingSchedule(thread, name));
      if (reason) untested.push(`${label} (${reason})`);
    }
    if (this.untilMs !== undefined && closingSchedules.length > 0) this.untilMs = absoluteNowMs();
    return untested;
  }

  /** Runs the long run, once for all shards. Returns undefined if it does not apply. */
  private async runLong(thread: PooledThread, facts: AdapterFacts): Promise<LongRunOutcome | undefined> {
    const { index, shard, mode, assertions } = this.plan;
    const isAlone = index === LONG_RUN_INDEX;
    if (!isAlone && (index !== undefined || shard.index > 0)) return undefined;
    if (mode !== "fuzz" || facts.forbidsBacklog || this.stopped || this.options.signal?.aborted) return undefined;
    const isOptional = !isAlone && assertions === undefined;
    // A share of a short --time would let the machine's speed decide whether a run has costs.
    const lacksTime = isOptional && (this.plan.timeMs ?? Infinity) < MIN_TIME_FOR_LONG_RUN_MS;
    const timeAdvice = lacksTime ? `use --time ${formatDurationMs(MIN_TIME_FOR_LONG_RUN_MS)} or more` : undefined;
    const notMeasured = isAlone ? undefined : (this.explainSkip(isOptional) ?? timeAdvice);
    if (notMeasured) return this.failed > 0 && !facts.actions ? undefined : { notMeasured };
    try {
      const outcome = await thread.call("measureCosts", isOptional ? MAX_LARGE_RUN_MS : undefined);
      if (isAlone) this.coverage.take({ ...outcome.coverage, schedules: 1 });
      return outcome;
    } catch (error) {
      if (!(error instanceof BrokenThread)) throw error;
      return error.wasStopped ? undefined : { notMeasured: `a step ${error.message}` };
    }
  }

  /** Runs the volume run. It follows the long run, so the reason for skipping that one covers both. */
  private async runVolume(pool: ThreadPool, hasLongRunPassed: boolean): Promise<VolumeOutcome> {
    const { index } = this.plan;
    const isAlone = index === VOLUME_RUN_INDEX;
    if (!(isAlone || (hasLongRunPassed && index === undefined)) || this.options.signal?.aborted)
      return { untested: [] };
    try {
      const outcome = await pool.callWithUsualStack("testVolume", isAlone ? undefined : MAX_VOLUME_RUN_MS);
      if (isAlone) this.coverage.take({ ...outcome.coverage, schedules: 1 });
      return outcome;
    } catch (error) {
      if (!(error instanceof BrokenThread)) throw error;
      return { untested: error.wasStopped ? [] : [`${VOLUME_LABEL} (a step ${error.message})`] };
    }
  }

  private explainSkip(isLarge: boolean): string | undefined {
    const { shard, schedules = Number.POSITIVE_INFINITY } = this.plan;
    if (this.failed > 0 && !this.options.hasKnownFindings) return "it runs once the other schedules pass";
    const isShort = isLarge && schedules * shard.count < MIN_SCHEDULES_FOR_LARGE_RUNS;
    return isShort ? `use --schedules ${MIN_SCHEDULES_FOR_LARGE_RUNS} or more` : undefined;
  }

  /** Returns the reason if the schedule did not test what it is meant to. */
  private async runClosingSchedule(thread: PooledThread, name: ClosingSchedule): Promise<string | undefined> {
    const graceMs = Math.min(MAX_LARGE_RUN_MS, graceMsOf(this.plan) ?? MAX_LARGE_RUN_MS);
    const first = indexOfClosingSchedule(name);
    const chunk = { first, stride: 1, count: 1, untilMs: absoluteNowMs(), graceMs };
    try {
      const { coverage, found } = await thread.call("runChunk", chunk);
      this.found = addFailures([this.found, found]);
      // A closing schedule is a check after the search, so it does not count towards --schedules.
      this.coverage.take({ ...coverage, schedules: 0 });
      const { evidence, needs } = CLOSING_SCHEDULES[name];
      if (coverage.schedules > 0)
        return found.best.length > 0 || this.coverage.evidence.has(evidence) ? undefined : needs;
      return `it took over ${formatDurationMs(graceMs)}; use --index ${first} to run it without a time limit`;
    } catch (error) {
      if (!(error instanceof BrokenThread)) throw error;
      if (!error.wasStopped) this.brokenSchedules.push(crashOf(error));
      return undefined;
    }
  }

  private get failed(): number {
    return sum(Object.values(this.found.counts), (count) => count) + this.brokenSchedules.length;
  }

  /** Feeds batches of schedules to one worker thread until none are left. */
  private async work(thread: PooledThread): Promise<void> {
    for (let chunk = this.nextChunk(); chunk !== undefined; chunk = this.nextChunk()) {
      try {
        this.take(await thread.call("runChunk", chunk));
      } catch (error) {
        if (!(error instanceof BrokenThread)) throw error;
        if (!error.wasStopped) this.noteBroken(chunk, error);
      }
    }
  }

  private nextChunk(): Chunk | undefined {
    const { schedules = Number.POSITIVE_INFINITY, shard } = this.plan;
    const { signal, stopAt } = this.options;
    if (this.stopped || signal?.aborted || this.isTimeUp()) return undefined;
    const { untilMs } = this;
    const waiting = this.waiting.shift();
    if (waiting !== undefined) return { ...waiting, untilMs, stopAt };
    const perChunk = this.speed === 0 ? this.firstChunk : Math.ceil(this.speed * CHUNK_MS);
    // Make the batches smaller towards the end of the search, so that the threads finish together.
    const rest = schedules - this.handedOut;
    const count = Math.min(
      perChunk,
      MAX_CHUNK,
      rest,
      Math.max(1, Math.ceil(rest / Math.max(1, this.plan.threads) / 2)),
    );
    if (count <= 0) return undefined;
    const first = shard.index + this.handedOut * shard.count;
    this.handedOut += count;
    return { first, stride: shard.count, count, untilMs, stopAt };
  }

  private isTimeUp(): boolean {
    return this.untilMs !== undefined && absoluteNowMs() >= this.untilMs;
  }

  private take(report: ChunkReport): void {
    this.coverage.take(report.coverage);
    this.found = addFailures([this.found, report.found]);
    this.readsClock ||= report.readsClock === true;
    if (report.elapsedMs > 0) this.speed = report.ran / report.elapsedMs;
    if (this.options.stopAt?.some((oracle) => oracle in report.found.counts)) this.stopped = true;
    this.noteSpeed(report.ran);
  }

  private noteSpeed(schedules: number): void {
    const nowMs = performance.now();
    this.slice.schedules += schedules;
    if (nowMs - this.slice.startedMs >= SLICE_MS) {
      this.speeds.push(Math.round((this.slice.schedules / (nowMs - this.slice.startedMs)) * 1_000));
      this.slice = { schedules: 0, startedMs: nowMs };
    }
    this.noteProgress("fuzz");
  }

  private noteProgress(phase: CampaignProgress["phase"], found?: Counterexample): void {
    const elapsedMs = performance.now() - this.startedMs;
    this.options.onProgress?.({
      phase,
      elapsedMs,
      schedules: this.coverage.schedules,
      schedulesPerSecond: Math.round((this.coverage.schedules / elapsedMs) * 1_000),
      failed: this.failed,
      found,
    });
  }

  /**
   * Records a hung or crashed schedule, and requeues the rest of its batch, whose results were lost with the thread.
   */
  private noteBroken({ first, stride, count }: Chunk, broken: BrokenThread): void {
    const { index, message } = broken;
    this.brokenSchedules.push(crashOf(broken));
    // Stop at the first out-of-memory crash, because it would recur, and filling the heap takes seconds each time.
    if (this.brokenSchedules.length >= MAX_THREAD_CRASHES || message === OUT_OF_MEMORY) this.stopped = true;
    const ran = (index - first) / stride;
    if (!Number.isInteger(ran) || ran < 0 || ran >= count) {
      // The thread died before it started this batch, so requeue all of it.
      this.waiting.push({ first, stride, count });
      return;
    }
    if (ran > 0) this.waiting.push({ first, stride, count: ran });
    if (ran + 1 < count) this.waiting.push({ first: index + stride, stride, count: count - ran - 1 });
  }
}
