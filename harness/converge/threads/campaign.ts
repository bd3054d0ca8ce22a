import { schedulerTimesMs } from "../../core/process-state.ts";
import { MAX_DEFAULT_SEARCH_MS, MIN_SCHEDULES } from "../../search/minimum-depth.ts";
import { addCountsByName, sum } from "../../statistics/sums.ts";
import type { CrdtRef, DecidedPlan } from "../plan.ts";
import type { Counterexample } from "../search/counterexample.ts";
import { addFailures, countFailures, crashOf, type FoundFailure, MAX_BROKEN } from "../search/found-failures.ts";
import { Coverage } from "../world/coverage.ts";
import { absoluteNowMs, BrokenThread, OUT_OF_MEMORY } from "../world/heartbeat.ts";
import { type ReportedFailure, reportFailures, shrinkTimeMs } from "./failures.ts";
import { runModuleControl } from "./module-control.ts";
import { withOpenPool } from "./open-pool.ts";
import type { PooledThread, StartThread, ThreadPool } from "./replica-thread.ts";
import type { AdapterFacts, Chunk, ChunkReport } from "./replica-worker.ts";
import { warnOfOverrun } from "./time-limit.ts";

interface CampaignOptions {
  startThread: StartThread;
  signal?: AbortSignal | undefined;
  /** Stop at the first failure by one of these oracles. */
  stopAt?: readonly string[];
  hasKnownFindings?: boolean | undefined;
  onProgress?: (progress: CampaignProgress) => void;
}

interface CampaignProgress {
  phase: "fuzz" | "shrink";
  elapsedMs: number;
  schedules: number;
  schedulesPerSecond: number;
  /** Schedules that failed so far. */
  failed: number;
  found?: Counterexample | undefined;
}

export interface CampaignReport {
  facts: AdapterFacts;
  coverage: Coverage;
  /** How many schedules failed by each oracle, with those that broke their thread. */
  counts: Record<string, number>;
  /** How many schedules hung or ended their thread. */
  broken: number;
  elapsedMs: number;
  /** The schedules per second, measured about once a second. */
  speeds: readonly number[];
  /** True: the type asked for the time of the machine. */
  readsClock: boolean;
  interrupted: boolean;
  /** True: nothing was found, and the machine was too busy to give the campaign its processor time. */
  wasStarved: boolean;
  /** The failures to report, shrunk and described, in the order of `bestFirst`. */
  failures: readonly ReportedFailure[];
  /** The outcome of a control in which replicas share no modules, if it differs from the search's. */
  withSeparateModules?: "passed" | "failed" | undefined;
  warnings?: readonly string[];
}

/** The time that a chunk should take. It is long compared with the wait for the next chunk: 1 to 2 ms if all cores are busy. */
const CHUNK_MS = 250;
const FIRST_CHUNK = 16;
const MAX_CHUNK = 20_000;
const SLICE_MS = 1_000;
/** On a busy or slow machine, a campaign goes on in steps of this length, and ends after `LONGEST_MS` in any case. */
const EXTENSION_MS = 3_000;
const LONGEST_MS = 300_000;

/**
 * Spreads a campaign's schedules over threads until a limit is reached. The findings do not depend on which thread runs
 * which schedule.
 * @throws HarnessError when the adapter cannot be used
 */
export class Campaign {
  private readonly ref: CrdtRef;
  private readonly plan: DecidedPlan;
  private readonly options: CampaignOptions;
  private readonly coverage = new Coverage();
  private found = countFailures([]);
  private readonly brokenSchedules: FoundFailure[] = [];
  private readonly waiting: Chunk[] = [];
  /** How many schedules of the shard were handed out. */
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

  /** @param plan its `schedules` counts only the schedules of this shard */
  constructor(ref: CrdtRef, plan: DecidedPlan, options: CampaignOptions) {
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
    // An application's schedule can take seconds, and progress is reported only between chunks.
    if (facts.actions) this.firstChunk = 1;
    if (timeMs !== undefined) this.untilMs = performance.timeOrigin + this.startedMs + timeMs;
    const wasStarved = await this.workLongEnough(pool.threads);
    const elapsedMs = performance.now() - this.startedMs;
    const broken = this.brokenSchedules.toSorted((a, b) => a.index - b.index);
    if (facts.actions && this.failed > 0) this.noteProgress("shrink");
    const report: CampaignReport = {
      facts,
      coverage: this.coverage,
      counts: addCountsByName([this.found.counts, countFailures(broken).counts]),
      broken: broken.length,
      elapsedMs,
      speeds: this.speeds,
      wasStarved,
      readsClock: this.readsClock,
      interrupted: signal?.aborted ?? false,
      failures: await reportFailures(pool, [...this.found.best, ...broken], {
        signal,
        hasKnownFindings: this.options.hasKnownFindings,
        untilMs: this.untilMs === undefined ? undefined : this.untilMs + shrinkTimeMs(timeMs!),
        onProgress: (found) => this.noteProgress("shrink", found),
      }),
    };
    if (!facts.actions || signal?.aborted || broken.length > 0) return report;
    const search = { schedules: this.coverage.schedules, elapsedMs, failed: this.found.best };
    const { outcome, warning } = await runModuleControl(pool.threads[0]!, this.ref, this.plan, search);
    const afterMs = performance.now() - this.startedMs - elapsedMs;
    const overrun = warnOfOverrun(this.plan, { loadMs: this.startedMs - this.createdMs, searchMs: elapsedMs, afterMs });
    return { ...report, withSeparateModules: outcome, warnings: [...(warning ? [warning] : []), ...overrun] };
  }

  /** Works until a limit is reached. Returns true if the machine was too busy for a verdict. */
  private async workLongEnough(threads: readonly PooledThread[]): Promise<boolean> {
    const { waitsForProcessor, timeMs = 0, shard } = this.plan;
    const before = schedulerTimesMs();
    for (;;) {
      await Promise.all(threads.map((thread) => this.work(thread)));
      if (!waitsForProcessor || this.failed > 0 || this.options.signal?.aborted) return false;
      const now = schedulerTimesMs();
      const elapsedMs = performance.now() - this.startedMs;
      // A replica in another language uses little processor time of this process, also on a quiet machine.
      const isBusy = now.waitedMs - before.waitedMs > elapsedMs / 2;
      const lacksProcessorTime = isBusy && now.ranMs - before.ranMs < timeMs;
      const lacksSchedules =
        this.coverage.schedules < MIN_SCHEDULES.replicas / shard.count && elapsedMs < MAX_DEFAULT_SEARCH_MS;
      if (!lacksProcessorTime && !lacksSchedules) return false;
      if (elapsedMs >= LONGEST_MS) return true;
      this.untilMs = absoluteNowMs() + EXTENSION_MS;
    }
  }

  private get failed(): number {
    return sum(Object.values(this.found.counts), (count) => count) + this.brokenSchedules.length;
  }

  /** One thread takes chunks until there are none. */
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
    // Chunks get smaller towards the end, so that the threads finish together.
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

  /** The results of the chunk were lost with the thread. So the chunk runs again, without the schedule that broke the thread. */
  private noteBroken({ first, stride, count }: Chunk, broken: BrokenThread): void {
    const { index, message } = broken;
    this.brokenSchedules.push(crashOf(broken));
    // A type that ran out of memory would do so again, and filling the memory takes seconds each time.
    if (this.brokenSchedules.length >= MAX_BROKEN || message === OUT_OF_MEMORY) this.stopped = true;
    const ran = (index - first) / stride;
    if (!Number.isInteger(ran) || ran < 0 || ran >= count) {
      // The thread ended before it had begun with the chunk.
      this.waiting.push({ first, stride, count });
      return;
    }
    if (ran > 0) this.waiting.push({ first, stride, count: ran });
    if (ran + 1 < count) this.waiting.push({ first: index + stride, stride, count: count - ran - 1 });
  }
}
