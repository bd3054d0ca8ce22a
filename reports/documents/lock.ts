import { beginAlike, findingTag, USUAL_WARNING } from "../../harness/results/causes.ts";
import { allLockFigures, hasFigure } from "../../harness/results/figures/lock.ts";
import {
  collectLockMeasurements,
  isClosedLoop,
  type LockLatency,
  labelWithScope,
} from "../../harness/results/figures/lock-figure.ts";
import type { ArmResult, FaultRecord, LockResult } from "../../harness/results/lock-schema.ts";
import { renumberRounds } from "../../harness/results/unite-rounds.ts";
import { sum } from "../../harness/statistics/sums.ts";
import type { ReportBlock, ReportDocument, ReportSection } from "../document.ts";
import { appendKeyBlockedDuration, groupFindingsByCause } from "../evidence/describe.ts";
import { escapeAndTruncate, formatDuration, formatFaultTargets, formatNumber } from "../format.ts";
import { drawRunTimeChart, type LockChartSeries } from "../html/charts/over-time.ts";
import { percentileSpectrum } from "../html/charts/percentiles.ts";
import { renderSentenceList, renderTabGroup } from "../html/components.ts";
import { html, type Markup } from "../html/markup.ts";
import type { SeriesName } from "../html/style.ts";
import { assertionTable, listChartLimits } from "../summary/assertions.ts";
import { adviseOnJobHandler, describeQueueSettings } from "../summary/handler.ts";
import {
  describeDuplicateRateBounds,
  describeFailureTrials,
  describeLockAdvice,
  describePreventedDuplicates,
  isBaselineWithoutDoneCheck,
  lockOrBaselineTitle,
  lockReportFootnotes,
} from "../summary/lock.ts";
import { warnOfFailedCalls, warnOfStalls } from "../summary/lock-benchmarks.ts";
import { explainBacklog, explainMeasurementMethods } from "../summary/lock-figures.ts";
import { closedLoopSection, closedLoopTable, explainClosedLoop } from "./closed-loop.ts";
import { drawPauseAndStallHistograms, headlineCharts } from "./lock-charts.ts";
import { headlineTable, metricTable } from "./lock-metric-table.ts";
import { describeLockRunSetup, describeRounds, summariseForTerminal } from "./lock-screen.ts";
import { stageTables } from "./lock-stages.ts";
import { jobOutcomeTable, roundsTable } from "./lock-tables.ts";
import { describeLatencyGrowth, describeMemoryUse, longRunSections, timelineTable } from "./long-run.ts";

/** The report of `harness lock`: what went wrong, and the same jobs without and with the lock. */
export function buildLockReport(result: LockResult): ReportDocument {
  const { plan, parts, findings, suspicions = [] } = result;
  // Each part of a long run numbers its rounds from 1.
  const stored = parts ? renumberRounds(result, (parts.shown - 1) * plan.rounds) : result;
  const metrics = metricTable(result);
  const method = isClosedLoop(result) ? [] : explainMeasurementMethods(result);
  return {
    kind: "lock report",
    setting: describeLockRunSetup(result),
    ...(isClosedLoop(result)
      ? {
          figures: closedLoopTable(result),
          figureNotes: [...explainClosedLoop(result), ...describeLatencyGrowth(result), ...describeMemoryUse(result)],
        }
      : {
          charts: headlineCharts(result, timedArms(result)),
          figures: headlineTable(result),
          figureNotes: [
            ...adviseOnJobHandler(result),
            ...describeQueueSettings(result),
            ...explainBacklog(result),
            ...describeLatencyGrowth(result),
            ...describeMemoryUse(result),
          ],
          // With `--sweep`, print the full report instead of the one-screen summary, which would show only one step.
          terminalSummary: result.sweep ? undefined : summariseForTerminal(result),
        }),
    warnings: [
      // Skip a warning about a mistake that also failed the run, for example in a trial or the search.
      ...describeWarnings(
        suspicions.filter(
          (warning) =>
            findingTag(warning) !== USUAL_WARNING &&
            !findings.some((one) => !one.inherent && one.arm === warning.arm && beginAlike(one, warning)),
        ),
      ),
      ...warnOfFailedCalls(result),
      ...warnOfStalls(result),
    ],
    overview: assertionTable(result),
    evidence: [],
    sections: [
      ...(isClosedLoop(result) ? [closedLoopSection(result)] : []),
      { id: "stages", title: "Stages of the load", blocks: stageTables(result) },
      ...longRunSections(result),
      {
        id: "table",
        title: "Figures",
        notInTerminal: true,
        blocks: [
          {
            details: "Every figure",
            blocks: [
              ...(metrics ? [{ table: metrics }] : []),
              { table: jobOutcomeTable(result) },
              {
                list: [
                  ...describePreventedDuplicates(result),
                  ...describeDuplicateRateBounds(result),
                  ...lockReportFootnotes(result),
                ],
              },
            ],
          },
          {
            details: "Every round",
            blocks: [{ table: result.parts?.timeline.length ? timelineTable(result) : roundsTable(result) }],
          },
          ...(method.length > 0 ? [{ details: "How they were measured", blocks: [{ list: method }] }] : []),
        ],
      },
      {
        id: "trials",
        title: "Trials",
        lead: "Harder cases for the lock. They count for the verdict, but not in the figures. To test your own worker, use `harness app`.",
        notInTerminal: true,
        blocks: [
          {
            list: [
              ...describeFailureTrials(result),
              ...describeWarnings(suspicions.filter((one) => findingTag(one) === USUAL_WARNING)),
            ],
          },
        ],
      },
      {
        id: "pause",
        title: "Latency with pauses",
        blocks: [{ picture: () => drawPauseAndStallHistograms(result, timedArms(result)) }],
      },
      overTimeSection(stored),
      {
        id: "latency",
        title: "Latency by percentile",
        lead: "Each step to the right is a higher percentile, with a tenth as many requests above it.",
        blocks: [{ picture: () => latencies(result, timedArms(result)) }],
      },
      { id: "advice", title: "Advice", blocks: advice(result) },
      { id: "faults", title: "Plan and faults", blocks: planned(stored) },
    ],
  };
}

/** A long run stores the rounds of only one part, so the chart names these rounds and counts only their duplicates. */
function overTimeSection(result: LockResult): ReportSection {
  const { plan, parts, faults } = result;
  const arms = timedArms(result).map(({ arm, ...style }) => {
    const duplicated = parts ? sum(arm.rounds, ({ jobs }) => jobs.duplicated) : arm.jobs.duplicated;
    return { ...style, arm: { ...arm, jobs: { ...arm.jobs, duplicated } } };
  });
  const scope = parts && parts.done > 1 ? `This chart shows only ${nameStoredRounds(parts, plan.rounds)}. ` : "";
  return {
    id: "time",
    title: "Over time",
    lead: `${scope}Each dot is one acquire call. Higher dots took longer.`,
    blocks: [{ picture: () => drawRunTimeChart(arms, faults, plan.roundMs) }],
  };
}

function nameStoredRounds({ shown, done }: NonNullable<LockResult["parts"]>, roundsPerPart: number): string {
  const [first, last] = [(shown - 1) * roundsPerPart + 1, shown * roundsPerPart].map((round) => formatNumber(round));
  return `${first === last ? `round ${first}` : `rounds ${first} to ${last}`} of ${formatNumber(done * roundsPerPart)}`;
}

const describeWarnings = (suspicions: LockResult["findings"]): string[] =>
  groupFindingsByCause(suspicions).map(
    ({ arm, title, root }) => `${arm}: ${appendKeyBlockedDuration(title, root)}. This alone does not fail the run.`,
  );

/**
 * Builds the report's recommendations, such as a suitable TTL. They appear only in HTML and Markdown, because the
 * terminal has no room.
 */
function advice(result: LockResult): ReportBlock[] {
  const list = describeLockAdvice(result).map(({ topic, text }) => `${topic}: ${text}`);
  return [
    {
      picture: () => renderSentenceList(list),
      instead: { details: "Computed from what this run measured", blocks: [{ list }] },
    },
  ];
}

function planned(result: LockResult): ReportBlock[] {
  const { plan, topology, config, faults } = result;
  const { file, sha256, faultsText } = plan;
  return [
    {
      details: "The plan",
      blocks: [
        {
          list: [
            describeRounds(result),
            `Topology: ${topology}${config.queueOn === "own" ? ", with a separate server for the queue" : ""}.`,
            `File: ${escapeAndTruncate(file, 100)}, SHA-256 ${escapeAndTruncate(sha256.slice(0, 16))}…`,
            "The seed determines job arrivals, job times, keys and faults, but not how the operating system schedules the processes.",
          ],
        },
        { list: faultsText.split("\n").filter((line) => line !== "") },
      ],
    },
    ...faultDetails(faults),
  ];
}

/** The percentile charts, with a tab for each latency. Those of the benchmarks come first. */
function latencies(result: LockResult, arms: readonly LockChartSeries<ArmResult>[]): Markup {
  const measured = arms.map((one) => ({ ...one, from: collectLockMeasurements(result, one.arm) }));
  const charts = allLockFigures
    .filter((figure): figure is LockLatency => figure.type === "latency" && !figure.showsMaximum)
    .toSorted((a, b) => Number(a.phase === "rounds") - Number(b.phase === "rounds"))
    .flatMap((figure) => {
      const own = measured.filter(({ from }) => hasFigure(figure, from));
      if (own.length === 0) return [];
      const [id, title] = [`${figure.name}-${figure.phase}`, labelWithScope(figure, own[0]!.from)];
      const series = own.map(({ label, series, from }) => ({ label, series, latency: figure.read(from)! }));
      return { title, content: percentileSpectrum({ id, title }, series, listChartLimits(result, figure.name)) };
    })
    .filter(({ content }) => content.text !== "");
  return charts.length === 0 ? html`` : renderTabGroup("latency-of", charts);
}

const maxArms = 8;

function timedArms({ arms, plan }: LockResult): LockChartSeries<ArmResult>[] {
  let locks = 0;
  return arms.slice(0, maxArms).map((arm) => {
    const series: SeriesName =
      arm.role === "lock"
        ? (`s${(locks++ % 6) + 1}` as SeriesName)
        : isBaselineWithoutDoneCheck(arm)
          ? "s-literal"
          : "s-control";
    const control = `No lock, ${isBaselineWithoutDoneCheck(arm) || plan.handler === "plain" ? "without" : "with"} "already done?"`;
    return { arm, series, label: arm.role === "lock" ? lockOrBaselineTitle(arm).name : control };
  });
}

const maxFaults = 200;

/** A collapsible table of the run's faults. */
export function faultDetails(faults: readonly FaultRecord[]): ReportBlock[] {
  if (faults.length === 0) return [];
  const left = faults.length - maxFaults;
  const rows = faults
    .slice(0, maxFaults)
    .map(({ name, arm, round, target, params, plannedAtMs, injectedAtMs, healedAtMs, error = "" }) => [
      escapeAndTruncate(name, 60),
      `${escapeAndTruncate(arm, 60)}, round ${round}`,
      formatFaultTargets(escapeAndTruncate(target, 2000)),
      Object.entries(params)
        .map(([key, value]) => `${escapeAndTruncate(key, 60)} ${escapeAndTruncate(String(value), 60)}`)
        .join(", "),
      plannedAtMs === null ? "on an event" : formatDuration(plannedAtMs),
      formatDuration(injectedAtMs),
      formatDuration(healedAtMs),
      escapeAndTruncate(error, 300),
    ]);
  const head = ["Fault", "Round", "Target", "Parameters", "Planned", "Injected", "Healed", "Error"];
  return [
    {
      details: `Every fault, as it happened (${formatNumber(faults.length)})`,
      blocks: [
        { table: { head, align: ["left", "left", "text", "left", "right", "right", "right", "text"], rows } },
        ...(left > 0 ? [`${formatNumber(left)} more are in result.json.`] : []),
      ],
    },
  ];
}
