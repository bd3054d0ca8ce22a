// Holds a long run to its limits. A limit must hold for the whole run, for each stretch of a few minutes, and in each
// benchmark, so that hours of good figures cannot hide a lock that became slow.

import { formatNanoseconds } from "../../core/words.ts";
import { mergeRoundMetrics } from "../../results/add-figures.ts";
import type { AssertionResult } from "../../results/assertion-schema.ts";
import { describeLimit, findDecidingRow, formatAssertedValue } from "../../results/figures/judged-assertion.ts";
import { collectLockMeasurements } from "../../results/figures/lock-figure.ts";
import { FALSE_ALARM_RATE } from "../../results/figures/machine-delay.ts";
import type { ArmFigures, LatencyBenchmark, LockResult } from "../../results/lock-schema.ts";
import { sum } from "../../statistics/sums.ts";
import { isMeasuredIn, type LockAssertion } from "../assertions/assertion.ts";
import { findMissInStretch, judgeAssertion, judgeBenchmark } from "../assertions/judge.ts";

/** Shorter rounds are joined into blocks of this much load. */
const BLOCK_MS = 30_000;
/** A stretch is the latest blocks without their worst one, so that one odd round fails nothing. */
const STRETCH_BLOCKS = { fewest: 3, most: 7 } as const;
/** A month has 86,400 stretches, so a lock that is exactly at its limit fails by chance in under 1% of such runs. */
const STRETCH_FALSE_ALARM_RATE = 1e-7;

/** Consecutive rounds, with the figures of each lock and baseline in the plan's order. */
interface Block {
  startMs: number;
  loadMs: number;
  arms: ArmFigures[];
}

interface Miss {
  row: AssertionResult;
  /** The load that had passed when the figure first missed its limit. */
  sinceMs: number;
}

export class LimitWatch {
  private readonly assertions: readonly LockAssertion[];
  private blocks: Block[] = [];
  private loadMs = 0;
  /** The worst miss so far, by lock and limit. */
  private readonly misses = new Map<string, Miss>();
  private readonly announced = new Set<string>();

  constructor(assertions: readonly LockAssertion[]) {
    this.assertions = assertions;
  }

  addRound(part: LockResult, loadMs = part.plan.roundMs * part.plan.rounds): void {
    if (this.assertions.length === 0) return;
    const added = { startMs: this.loadMs, loadMs, arms: part.arms.map((arm) => mergeRoundMetrics([arm])) };
    this.loadMs += loadMs;
    const isLastOpen = (this.blocks.at(-1)?.loadMs ?? BLOCK_MS) < BLOCK_MS;
    const block = isLastOpen ? joinBlocks([this.blocks.pop()!, added]) : added;
    this.blocks = [...this.blocks, block].slice(-STRETCH_BLOCKS.most);
    if (block.loadMs < BLOCK_MS || this.blocks.length < STRETCH_BLOCKS.fewest) return;
    for (const [index, { role }] of part.arms.entries())
      for (const assertion of role === "lock" ? this.assertions : []) this.judgeStretch(assertion, part, index);
  }

  /** The limits that a benchmark misses, although the machine cannot explain that. */
  listMissesOf(benchmark: LatencyBenchmark): AssertionResult[] {
    return this.assertions
      .map((assertion) => judgeBenchmark(assertion, benchmark.arm, { latency: benchmark }))
      .filter(({ state }) => state === "violated");
  }

  /** Keeps misses whose measurement a later one replaces. */
  keep(rows: readonly AssertionResult[], sinceMs: number): void {
    for (const row of rows) {
      const known = this.misses.get(idOf(row));
      if (!known || (row.state === "violated" && known.row.state !== "violated"))
        this.misses.set(idOf(row), { row, sinceMs });
      else if (row.state === known.row.state && harmOf(row) > harmOf(known.row)) known.row = row;
    }
  }

  /** Judges each limit for each lock. @param whole the result of all rounds so far */
  judge(whole: LockResult): AssertionResult[] {
    return whole.arms.flatMap((arm, index) =>
      (arm.role === "lock" ? this.assertions : []).map((assertion) => {
        const row = judgeAssertion(assertion, arm.name, collectLockMeasurements(whole, arm));
        const miss = this.misses.get(idOf(row));
        const deciding = findDecidingRow(miss?.row.state === "violated" ? [miss.row] : [row, miss?.row ?? row])!;
        if (deciding.state !== "violated") return deciding;
        // The rounds may show that a figure began to rise before the benchmark that proved it.
        const inRoundsMs = this.findBeginningMs(assertion, whole, index);
        return withBeginning({
          row: deciding,
          sinceMs: earliest([inRoundsMs, deciding === miss?.row ? miss.sinceMs : undefined]) ?? 0,
        });
      }),
    );
  }

  /** The limits that have failed for good since the last call. An average of the run so far may still recover. */
  listNews(whole: LockResult): AssertionResult[] {
    const news = this.judge(whole).filter((row) => {
      const assertion = this.assertions.find(({ text }) => text === row.text)!;
      const isFinal = this.misses.get(idOf(row))?.row.state === "violated" || !mayRecover(assertion);
      return row.state === "violated" && isFinal && !this.announced.has(idOf(row));
    });
    for (const row of news) this.announced.add(idOf(row));
    return news;
  }

  private judgeStretch(assertion: LockAssertion, part: LockResult, armIndex: number): void {
    if (!mayRecover(assertion)) return;
    const { name } = part.arms[armIndex]!;
    const harms = this.blocks.map((block) => harmOf(judgeAssertion(assertion, name, sourceOf(block, part, armIndex))));
    const stretch = joinBlocks(this.blocks.toSpliced(harms.indexOf(Math.max(...harms)), 1));
    const row = findMissInStretch(assertion, name, sourceOf(stretch, part, armIndex), STRETCH_FALSE_ALARM_RATE);
    if (row) this.keep([row], this.findBeginningMs(assertion, part, armIndex) ?? stretch.startMs);
  }

  /** The start of the first recent block that misses a limit by itself. */
  private findBeginningMs(assertion: LockAssertion, part: LockResult, armIndex: number): number | undefined {
    const { name } = part.arms[armIndex]!;
    const first = this.blocks.find((block) =>
      findMissInStretch(assertion, name, sourceOf(block, part, armIndex), FALSE_ALARM_RATE),
    );
    return first?.startMs;
  }
}

const idOf = ({ arm, text }: AssertionResult): string => `${arm}\n${text}`;

const earliest = (timesMs: readonly (number | undefined)[]): number | undefined =>
  timesMs.filter((ms) => ms !== undefined).toSorted((a, b) => a - b)[0];

const harmOf = ({ operator, value }: AssertionResult): number =>
  value === null ? Number.NEGATIVE_INFINITY : operator.startsWith("<") ? value : -value;

/** Whether later rounds can bring a figure back within its limit. They cannot lower a maximum or a total. */
function mayRecover(assertion: LockAssertion): boolean {
  const [{ figure, percentile }] = assertion.aggregates;
  const isTotal = figure.type === "count" && assertion.unit !== "share";
  return isMeasuredIn(assertion, "rounds") && !isTotal && percentile !== "max" && !figure.isExtreme;
}

function joinBlocks(blocks: readonly Block[]): Block {
  const loadsMs = blocks.map(({ loadMs }) => loadMs);
  const arms = blocks[0]!.arms.map((_, index) =>
    mergeRoundMetrics(
      blocks.map((block) => block.arms[index]!),
      loadsMs,
    ),
  );
  return { startMs: blocks[0]!.startMs, loadMs: sum(loadsMs, (ms) => ms), arms };
}

/** A block as if it were a whole run without benchmarks. */
function sourceOf({ loadMs, arms }: Block, part: LockResult, armIndex: number) {
  const result: LockResult = {
    ...part,
    plan: { ...part.plan, roundMs: loadMs, rounds: 1 },
    arms: part.arms.map((arm, index) => ({ ...arm, ...arms[index] })),
    status: "passed",
    parts: undefined,
    latency: undefined,
  };
  return collectLockMeasurements(result, result.arms[armIndex]!);
}

/** Says when a figure left its limit, unless it missed it from the start. */
function withBeginning({ row, sinceMs }: Miss): AssertionResult {
  if (sinceMs === 0) return row;
  const label = row.message.slice(0, row.message.indexOf(" is "));
  const change = `${row.operator.startsWith("<") ? "rose" : "fell"} ${describeLimit(row, false)}`;
  const reached = [formatAssertedValue(row), row.where].filter(Boolean).join(" ");
  return { ...row, message: `${label} ${change} after ${formatLoadTime(sinceMs)} of load, and reached ${reached}.` };
}

function formatLoadTime(ms: number): string {
  const minutes = Math.round(ms / 60_000);
  if (ms < 120_000) return formatNanoseconds(Math.round(ms / 1_000) * 1e9);
  return minutes < 60 ? `${minutes} min` : `${Math.floor(minutes / 60)} h ${minutes % 60} min`;
}
