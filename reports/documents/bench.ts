import type { Benchmark, BenchResult } from "../../harness/results/bench-schema.ts";
import type { ReportDocument, ReportTable } from "../document.ts";
import {
  escapeAndTruncate,
  formatDuration,
  formatNumber,
  formatValueWithUnit,
  interruptedHeadline,
  joinWithAnd,
  plural,
} from "../format.ts";
import { benchmarkDotPlot } from "../html/charts/bars.ts";

/** The report of `harness bench`: figures, ratios within the run, goals. */
export function buildBenchReport(result: BenchResult): ReportDocument {
  const { benchmarks, durationMs, environment } = result;
  return {
    kind: "benchmarks",
    setting: `${plural(benchmarks.length, "benchmark")} on ${escapeAndTruncate(environment.cpu, 80)}, ${plural(environment.cores, "core")}, ${formatDuration(durationMs)} in all.`,
    evidence: [],
    sections: [...groupBenchmarks(benchmarks)].map(([group, all], index) => ({
      id: `group-${index}`,
      title: escapeAndTruncate(group, 40),
      blocks: [{ picture: () => benchmarkDotPlot(all) }, { table: benchmarkTable(all) }],
    })),
  };
}

function benchmarkTable(benchmarks: readonly Benchmark[]): ReportTable {
  return {
    head: ["Benchmark", "p50", "p99", "Samples", "Ratio", "Goal"],
    align: ["left", "right", "right", "right", "text", "text"],
    rows: benchmarks.map((one) => [
      escapeAndTruncate(one.name, 60),
      formatValueWithUnit(one.p50, one.unit),
      formatValueWithUnit(one.p99, one.unit),
      formatNumber(one.samples),
      formatBenchmarkRatio(one),
      one.goal === null
        ? ""
        : {
            text: `${one.goal.met ? "✓" : "✗"} ${escapeAndTruncate(one.goal.text, 80)}`,
            tone: one.goal.met ? "good" : "bad",
          },
    ]),
  };
}

/** The one-line verdict of a `harness bench` report. */
export function benchHeadline({ benchmarks, status }: BenchResult): string {
  if (status === "interrupted") return interruptedHeadline;
  const judged = benchmarks.filter(({ goal }) => goal !== null);
  const missed = judged.filter(({ goal }) => goal?.met === false);
  if (judged.length === 0) return `${plural(benchmarks.length, "benchmark")} ran.`;
  if (missed.length === 0) return `All ${plural(judged.length, "goal")} were reached.`;
  const names = missed.slice(0, 3).map(({ name }) => escapeAndTruncate(name, 60));
  const more = missed.length > 3 ? [`${missed.length - 3} more`] : [];
  return `${missed.length} of ${plural(judged.length, "goal")} were missed: ${joinWithAnd([...names, ...more])}.`;
}

/** Formats a benchmark's ratio to its baseline benchmark, with the confidence interval if there are enough rounds. */
export function formatBenchmarkRatio({ ratioTo }: Benchmark): string {
  if (ratioTo === null) return "";
  const peer = escapeAndTruncate(ratioTo.name, 60);
  const { ratio, range } = ratioTo;
  if (range === null || range === undefined) return `too few rounds to compare with ${peer}`;
  const interval = `(${formatRatio(range[0])} to ${formatRatio(range[1])})`;
  if (range[0] > 1 || range[1] < 1) return `${formatRatio(ratio)} × ${peer} ${interval}`;
  return `${range[1] / range[0] < 1.1 ? "as fast as" : "too noisy to rank against"} ${peer} ${interval}`;
}

const formatRatio = (ratio: number): string => formatNumber(ratio, ratio < 10 ? 2 : 0);

export function groupBenchmarks(benchmarks: readonly Benchmark[]): Map<string, Benchmark[]> {
  const groups = new Map<string, Benchmark[]>();
  for (const one of benchmarks) groups.set(one.group, [...(groups.get(one.group) ?? []), one]);
  return groups;
}
