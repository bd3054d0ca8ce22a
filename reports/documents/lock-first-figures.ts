// The first figures of a lock run: duplicates, acquire and throughput, without and with the lock. The page draws these three.

import { hasGrowingBacklog } from "../../harness/results/add-figures.ts";
import type { ArmResult, Latency, LockResult } from "../../harness/results/lock-schema.ts";
import { hasEnoughSamples } from "../../harness/statistics/quantiles.ts";
import type { Cell, ReportDocument, Table } from "../document.ts";
import { formatMs, formatNumber, formatPercentile } from "../format.ts";
import { type Bar, duplicateBars, throughputBars, valueBars } from "../html/charts/bars.ts";
import { CARD_WIDTH, type HistogramSeries, latencyHistogram } from "../html/charts/histogram.ts";
import type { TimedArm } from "../html/charts/over-time.ts";
import { html, type Markup } from "../html/markup.ts";
import { binLatencies, writeHistogram } from "../summary/histogram.ts";
import { explainPause, findFullLoad, findLatency } from "../summary/lock-benchmarks.ts";
import {
  describeDuplicates,
  firstArms,
  hasOnlyBursts,
  listCauses,
  nameCause,
  nameColumn,
} from "../summary/lock-figures.ts";
import { describeThroughputChange, formatJobsPerSecond, summariseThroughput } from "../summary/throughput.ts";
import { count, hasMultiples, multiples, plain, quiet, toneOfDuplicates } from "./lock-tables.ts";

/** False: the run does not have this figure. */
type Row = Cell[] | false;

/** All first figures as one table. Undefined: nothing was measured. */
export function firstFigures(result: LockResult): Table | undefined {
  const { duplicates, causes, lost, acquire, fullLoad, others, pace } = listRows(result);
  return tableOf(result, [duplicates, ...causes("\u00a0\u00a0"), lost, ...acquire, ...fullLoad, pace, ...others]);
}

/** The figures that the terminal prints for a passing run. */
export function summaryFigures(result: LockResult): Table | undefined {
  const { duplicates, lost, acquire, fullLoad, pace, waits } = listRows(result);
  const isPaceOfInterest = !fullLoad.some(Boolean) || !firstArms(result).every(hasKeptUp);
  return tableOf(result, [
    duplicates,
    lost,
    ...acquire,
    result.config.keys !== "per-job" && waits,
    ...fullLoad,
    isPaceOfInterest && pace,
  ]);
}

/** The three charts, and the first figures that they do not show. */
export function firstCharts(result: LockResult, timed: readonly TimedArm<ArmResult>[]): ReportDocument["charts"] {
  const { causes, lost, others, pace } = listRows(result);
  const arms = timed.filter(({ arm }) => firstArms(result).includes(arm));
  const locks = arms.filter(({ arm }) => arm.role === "lock");
  if (!arms.some(({ arm }) => arm.jobs.offered > 0)) return undefined;
  // The locks come first, as in the chart of throughput.
  const compared = [...locks, ...arms.filter((one) => !locks.includes(one))];
  const hasFullLoad = locks.some(({ arm }) => findFullLoad(result, arm));
  const draw = () => [
    drawDuplicates(compared),
    drawAcquire(result, locks),
    hasFullLoad ? drawFullLoad(result, locks) : drawPace(result, compared),
  ];
  return {
    picture: () => html`<div class="cards">${draw()}</div>`,
    otherFigures: tableOf(result, [...causes("Duplicates from "), lost, hasFullLoad && pace, ...others]),
  };
}

const nameSide = (arm: ArmResult): string => (arm.role === "lock" ? nameColumn(arm) : "no lock");

function tableOf(result: LockResult, all: readonly Row[]): Table | undefined {
  const arms = firstArms(result);
  const rows = all.filter((one) => one !== false);
  if (rows.length === 0) return undefined;
  const table = { head: ["", ...arms.map(nameSide)], align: `l${"r".repeat(arms.length)}`, rows };
  return { ...table, narrow: { ...table, align: table.align.replace("l", "t") } };
}

function listRows(result: LockResult) {
  const arms = firstArms(result);
  const row = (label: string, cell: (arm: ArmResult) => Cell): Cell[] => [label, ...arms.map(cell)];
  const hadJobs = arms.some(({ jobs }) => jobs.offered > 0);
  const acquire = chooseAcquires(result);
  const waits =
    arms.some(hasRepeatedCalls) && jobLatencyRow("Wait for the lock", arms, (arm) => ofLock(arm, arm.grant));
  const changes = arms.map((arm) => summariseFullLoad(result, arm));
  const burstLabel = hasOnlyBursts(result) ? "Acquire just after pauses" : "Acquire in and after pauses";
  return {
    duplicates:
      hadJobs && row("Duplicate jobs", (arm) => ({ text: describeDuplicates(arm.jobs), tone: toneOfDuplicates(arm) })),
    causes: (lead: string) =>
      listCauses(arms).map((cause) =>
        row(`${lead}${nameCause(cause)}`, ({ jobs }) => count(jobs.duplicatesByCause?.[cause] ?? 0, false)),
      ),
    lost: hadJobs && row("Lost jobs", ({ jobs }) => count(jobs.lost, true)),
    acquire: [latencyRow(acquire.label, arms, acquire.pick), histogramRow(arms, acquire.pick)],
    fullLoad: [
      arms.some((arm) => findFullLoad(result, arm)) &&
        row("Peak jobs/s", (arm) => plain(formatJobsPerSecond(findFullLoad(result, arm)?.jobsPerSecond))),
      changes.some(Boolean) && [
        "\u00a0\u00a0change with the lock",
        ...changes.map((one) => (one ? plain(describeThroughputChange(one)) : quiet())),
      ],
    ],
    pace:
      hadJobs &&
      (hasBacklogs(arms)
        ? row(`Kept up with ${nameLoad(result)}`, (arm) =>
            hasKeptUp(arm)
              ? { text: "yes", tone: "good" }
              : { text: `no: ${formatNumber(arm.throughputPerMin)}/min`, tone: "strong" },
          )
        : row("Completed jobs/min", (arm) => plain(formatNumber(arm.throughputPerMin)))),
    waits,
    others: [
      latencyRow("Acquire across a Redis pause", arms, (arm) => findLatency(result, arm)?.underPause?.acquire) ||
        // A single call that overlapped a pause would lie beyond the p99.
        latencyRow(burstLabel, arms, (arm) => ofLock(arm, arm.acquireInBursts), "maxMs"),
      arms.some(hasMultiples) && row("Acquire / release in round trips", multiples),
      waits,
      jobLatencyRow("Response", arms, ({ response }) => response),
    ],
  };
}

function drawDuplicates(arms: readonly TimedArm<ArmResult>[]): Markup {
  return duplicateBars(
    arms.map(({ arm, series }) => {
      // A long run keeps only some of its rounds, so the rate of the whole run may lie outside of them.
      const rates = [arm, ...arm.rounds].map(({ jobs }) => jobs.duplicateRate);
      return { label: nameSide(arm), series, jobs: arm.jobs, range: [Math.min(...rates), Math.max(...rates)] };
    }),
  );
}

type PickLatency = (arm: ArmResult) => Latency | undefined;

const ofLock = ({ role }: ArmResult, latency: Latency | undefined) => (role === "lock" ? latency : undefined);

/** The calls that show what the lock costs. */
function chooseAcquires(result: LockResult): { label: string; pick: PickLatency } {
  const { arms, latency } = result;
  if (latency) return { label: "Acquire", pick: (arm) => findLatency(result, arm)?.acquire };
  return arms.some((arm) => ofLock(arm, arm.acquireOutsideFaults) && arm.acquireOutsideFaults.count < arm.acquire.count)
    ? { label: "Acquire outside pauses", pick: (arm) => ofLock(arm, arm.acquireOutsideFaults) }
    : { label: "Acquire", pick: (arm) => ofLock(arm, arm.acquire) };
}

function drawAcquire(result: LockResult, locks: readonly TimedArm<ArmResult>[]): Markup {
  const { label: title, pick } = chooseAcquires(result);
  const note = "Share of calls by latency.";
  return latencyHistogram({ id: "histogram", title, note, width: CARD_WIDTH }, histogramSeries(locks, pick));
}

/** The histogram of the benchmark phase that includes a Redis pause. Empty if the run had none. */
export function drawAcquireUnderPause(result: LockResult, arms: readonly TimedArm<ArmResult>[]): Markup {
  const note = result.latency?.map(explainPause).find(Boolean);
  const series = histogramSeries(arms, (arm) => findLatency(result, arm)?.underPause?.acquire);
  return latencyHistogram({ id: "histogram-pause", title: "Acquire across a Redis pause", note }, series);
}

function histogramSeries(arms: readonly TimedArm<ArmResult>[], pick: PickLatency): HistogramSeries[] {
  return arms.flatMap(({ arm, label, series }) => {
    const latency = pick(arm);
    if (!latency) return [];
    const tail = chooseTail([latency]);
    return { label, series, latency, more: `${TAIL_NAMES[tail]} ${formatMs(latency[tail])}` };
  });
}

const TEXT_BINS = 16;

function histogramRow(arms: readonly ArmResult[], pick: PickLatency): Row {
  const timed = arms.filter((arm) => pick(arm)?.count);
  const bins = binLatencies(
    timed.flatMap((arm) => pick(arm) ?? []),
    TEXT_BINS,
  );
  if (!bins) return false;
  const cells = arms.map((arm) => {
    const shares = bins.shares[timed.indexOf(arm)];
    return shares?.some(Boolean) ? plain(writeHistogram(shares)) : quiet();
  });
  return [`\u00a0\u00a0histogram, ${formatMs(bins.edgesMs[0])} to ${formatMs(bins.edgesMs.at(-1))}`, ...cells];
}

const TAIL_NAMES = { p99Ms: "p99", p90Ms: "p90", maxMs: "max" } as const;
type Tail = keyof typeof TAIL_NAMES;

/** The highest percentile for which every distribution has enough samples, or else the maximum. */
function chooseTail(latencies: readonly Latency[]): Tail {
  const fewest = Math.min(...latencies.map(({ count }) => count));
  if (hasEnoughSamples(fewest, 0.99)) return "p99Ms";
  return hasEnoughSamples(fewest, 0.9) ? "p90Ms" : "maxMs";
}

function latencyRow(label: string, arms: readonly ArmResult[], pick: PickLatency, chosen?: Tail): Row {
  const measured = arms.flatMap((arm) => pick(arm) ?? []).filter(({ count }) => count > 0);
  if (measured.length === 0) return false;
  const key = chosen ?? chooseTail(measured);
  const cells = arms.map(pick).map((latency) => {
    if (latency === undefined || latency.count === 0) return quiet();
    const [middle, tail] = [formatPercentile(latency, "p50Ms"), formatMs(latency[key])];
    const hasOneUnit = middle.split(" ")[1] === tail.split(" ")[1];
    return plain(`${hasOneUnit ? middle.split(" ")[0] : middle} / ${tail}`);
  });
  return [`${label} p50 / ${TAIL_NAMES[key]}`, ...cells];
}

/** A job that never got so far has no such time. These are the slowest jobs, so the label says if there are any. */
function jobLatencyRow(label: string, arms: readonly ArmResult[], pick: PickLatency): Row {
  const missing = Math.max(0, ...arms.map((arm) => arm.jobs.offered - (pick(arm)?.count ?? arm.jobs.offered)));
  return latencyRow(missing === 0 ? label : `${label} (${formatNumber(missing)} never)`, arms, pick);
}

/** If 99 % of the jobs got the lock with their first call, the time to the grant only repeats that of acquire. */
const hasRepeatedCalls = ({ role, jobs, grant, contention }: ArmResult): boolean =>
  role === "lock" &&
  grant !== undefined &&
  (grant.count < jobs.offered || (contention?.waits.count ?? 0) > 0.01 * grant.count);

function summariseFullLoad(result: LockResult, arm: ArmResult) {
  const slices = findFullLoad(result, arm)?.slices;
  return slices && summariseThroughput(slices);
}

function drawFullLoad(result: LockResult, locks: readonly TimedArm<ArmResult>[]): Markup {
  const baseline = firstArms(result).find(({ role }) => role === "control");
  const withoutLock = baseline && findFullLoad(result, baseline)?.jobsPerSecond;
  const bars = locks.flatMap(({ arm, series }) => {
    const withLock = findFullLoad(result, arm)?.jobsPerSecond;
    if (withLock === undefined) return [];
    return { label: nameSide(arm), series, throughput: summariseFullLoad(result, arm) ?? { withLock, withoutLock } };
  });
  return throughputBars(bars, { label: "no lock", series: "s-control" });
}

/** Older results have no backlog, and count the jobs that were done after the load, too. */
const hasBacklogs = (arms: readonly ArmResult[]): boolean => arms.every(({ backlog }) => backlog !== undefined);

/** Jobs that still run when the load ends are no backlog. So the rate of done jobs is given only for workers that fell behind. */
const hasKeptUp = (arm: ArmResult): boolean =>
  !hasGrowingBacklog(arm) && arm.jobs.executed + arm.jobs.dropped >= arm.jobs.offered;

function countOfferedPerMin(result: LockResult): number {
  const { plan, parts } = result;
  const offered = Math.max(0, ...firstArms(result).map(({ jobs }) => jobs.offered));
  return (offered * 60_000) / (plan.roundMs * plan.rounds * (parts?.done ?? 1));
}

export const nameLoad = (result: LockResult): string =>
  result.status === "interrupted" ? "the load" : `${formatNumber(countOfferedPerMin(result))} jobs/min`;

/** Stands for the throughput of a run that did not measure it at full load. */
function drawPace(result: LockResult, arms: readonly TimedArm<ArmResult>[]): Markup {
  const bars = arms.map(({ arm, series }): Bar => {
    const bar = { label: nameSide(arm), series, value: arm.throughputPerMin, text: formatNumber(arm.throughputPerMin) };
    if (!hasBacklogs([arm])) return bar;
    if (!hasKeptUp(arm)) return { ...bar, text: `${bar.text}, behind ${nameLoad(result)}` };
    const value = result.status === "interrupted" ? bar.value : countOfferedPerMin(result);
    return { ...bar, value, text: `kept up with ${nameLoad(result)}` };
  });
  const note = "This run did not measure peak throughput.";
  return valueBars({ title: "Jobs/min at the given load", note, bars, leastEnd: 4, formatTick: formatNumber });
}
