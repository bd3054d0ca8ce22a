import type { Status } from "../../harness/results/common-schema.ts";
import type { ArmResult, FaultRecord, Latency, LockResult } from "../../harness/results/lock-schema.ts";
import type { Block, Cell, ReportDocument, Section, ShownCause, Table } from "../document.ts";
import { causesOf } from "../evidence/describe.ts";
import { faultsNear } from "../evidence/lanes.ts";
import {
  formatChange,
  formatDuration,
  formatLength,
  formatMs,
  formatNumber,
  formatPercentile,
  formatShare,
  nothing,
  plural,
  targetText,
  visible,
} from "../format.ts";
import { duplicateBars } from "../html/charts/bars.ts";
import { runOverTime, type TimedArm } from "../html/charts/over-time.ts";
import { percentileSpectrum } from "../html/charts/percentiles.ts";
import { choice, sentences } from "../html/components.ts";
import { html, type Markup } from "../html/markup.ts";
import type { SeriesName } from "../html/style.ts";
import {
  adviceSentences,
  armTitle,
  article,
  boundsSentences,
  footnotes,
  isLiteral,
  lockArms,
  mainControl,
  removedSentences,
  repeatsTheArticle,
  throughputChange,
  trialSentences,
} from "../summary/lock.ts";

/** The report of `harness lock`: what went wrong, and the same jobs without and with the lock. */
export function lockDocument(result: LockResult): ReportDocument {
  const { status, plan, parts, seed, durationMs, findings } = result;
  const causes = causesOf(findings).map((cause) => ({ ...cause, faults: faultsNear(result, cause.findings[0]) }));
  const { worst, others } = causeBlocks(status, causes);
  const bars: Block = {
    picture: () => duplicateBars(timedArms(result).filter(({ arm }) => mainArms(result).includes(arm))),
  };
  const faults = plan.profile === null ? "own faults" : `faults ${visible(plan.profile, 60)}`;
  return {
    kind: "lock report",
    setting: `${plural(plan.rounds * (parts?.done ?? 1), "round")} of ${formatDuration(plan.roundMs)} each, ${faults}, seed ${seed}, ${formatLength(durationMs)}.${partsText(parts)}`,
    evidence: worst.length > 0 ? worst : [bars],
    sections: [
      others,
      {
        id: "table",
        title: "Without and with the lock",
        blocks: [
          ...(worst.length > 0 ? [bars] : []),
          { table: mainTable(result) },
          { list: trialSentences(result) },
          {
            details: "Every figure",
            blocks: [
              { table: comparisonTable(result) },
              { list: [...removedSentences(result), ...boundsSentences(result), ...footnotes(result)] },
            ],
          },
          { details: "Every round", blocks: [{ table: roundsTable(result) }] },
        ],
      },
      {
        id: "time",
        title: "Over time",
        lead: "Each dot is a call of acquire: the higher it stands, the longer it took.",
        blocks: [{ picture: () => runOverTime(timedArms(result), result.faults, plan.roundMs) }],
      },
      {
        id: "latency",
        title: "Latency by percentile",
        lead: "Each step to the right shows requests that are ten times rarer.",
        blocks: [{ picture: () => latencies(timedArms(result)) }],
      },
      { id: "advice", title: "Advice", blocks: advice(result) },
      { id: "faults", title: "Plan and faults", blocks: planned(result) },
    ],
  };
}

function partsText(parts: LockResult["parts"]): string {
  if (!parts) return "";
  const { planned, done, shown } = parts;
  const ran = done < planned ? `ended after part ${done} of ${planned}` : `had ${plural(done, "part")}`;
  return ` The run ${ran}. Only part ${shown} is stored, and shown round by round.`;
}

/** If the worst cause failed the run, it is shown beside the verdict. The other causes have a section. */
export function causeBlocks(status: Status, causes: readonly ShownCause[]): { worst: Block[]; others: Section } {
  const withVerdict = status === "failed" && causes[0]?.inherent === false ? 1 : 0;
  return {
    worst: withVerdict > 0 ? [{ causes: causes.slice(0, withVerdict) }] : [],
    others: {
      id: "findings",
      title: withVerdict > 0 ? "What else happened" : "What happened",
      blocks: [{ causes: causes.slice(withVerdict) }],
    },
  };
}

/** The advice is only on the page and in Markdown, because the terminal has no room for it. */
function advice(result: LockResult): Block[] {
  const list = adviceSentences(result).map(({ topic, text }) => `${topic}: ${text}`);
  return [
    {
      picture: () => sentences(list),
      instead: { details: "Computed from what this run measured", blocks: [{ list }] },
    },
  ];
}

function planned({ plan, topology, config, faults }: LockResult): Block[] {
  const { file, sha256, faultsText } = plan;
  return [
    {
      details: "The plan",
      blocks: [
        {
          list: [
            `Topology: ${topology}${config.queueOn === "own" ? "; the queue on a server of its own" : ""}.`,
            `File: ${visible(file, 100)}, SHA-256 ${visible(sha256.slice(0, 16))}…`,
            "The seed fixes arrivals, job times, keys and faults. It does not fix how the operating system schedules the processes.",
          ],
        },
        { list: faultsText.split("\n").filter((line) => line !== "") },
      ],
    },
    ...faultDetails(faults),
  ];
}

const maxRounds = 400;

const roundsTable = ({ arms }: LockResult): Table => ({
  head: [
    "Arm and round",
    "Jobs",
    "Twice or more",
    "at once",
    "Lost",
    "Acquire P50",
    "P99",
    "Response P99",
    "Jobs/min",
    "Starts late, P99",
  ],
  align: "lrrrrrrrrr",
  rows: arms
    .flatMap((arm) => arm.rounds.map((round) => ({ ...round, name: armTitle(arm).name })))
    .slice(0, maxRounds)
    .map(({ name, round, jobs, acquire, response, throughputPerMin, starts }) => [
      `${name}, round ${round}`,
      formatNumber(jobs.offered),
      formatNumber(jobs.duplicated),
      formatNumber(jobs.concurrentDuplicates),
      formatNumber(jobs.lost),
      formatMs(acquire.p50Ms),
      formatPercentile(acquire, "p99Ms"),
      formatPercentile(response, "p99Ms"),
      formatNumber(throughputPerMin),
      formatPercentile({ count: jobs.offered, p99Ms: starts.lateP99Ms }, "p99Ms"),
    ]),
});

/** One chart, and a choice of what it shows. */
function latencies(arms: readonly TimedArm<ArmResult>[]): Markup {
  const locks = arms.filter(({ arm }) => arm.role === "lock");
  const spectrum = (
    id: string,
    title: string,
    of: readonly TimedArm<ArmResult>[],
    pick: (arm: ArmResult) => Latency,
  ) => {
    const series = of.map(({ arm, label, series: colour }) => ({ label, series: colour, latency: pick(arm) }));
    return { title, content: percentileSpectrum({ id, title }, series) };
  };
  const charts = [
    spectrum("acquire", "Time to acquire", locks, ({ acquire }) => acquire),
    spectrum("acquire-outside", "Outside pauses and stops", locks, (arm) => arm.acquireOutsideFaults),
    spectrum("response", "From arrival to acknowledgement", arms, ({ response }) => response),
    spectrum("service", "From delivery to acknowledgement", arms, ({ service }) => service),
  ].filter(({ content }) => content.text !== "");
  return charts.length === 0 ? html`` : choice("latency-of", charts);
}

const maxArms = 8;

function timedArms({ arms }: LockResult): TimedArm<ArmResult>[] {
  let locks = 0;
  return arms.slice(0, maxArms).map((arm) => {
    const series: SeriesName =
      arm.role === "lock" ? (`s${(locks++ % 6) + 1}` as SeriesName) : isLiteral(arm) ? "s-literal" : "s-control";
    const control = isLiteral(arm) ? "No lock, no check" : "No lock";
    return { arm, series, label: arm.role === "lock" ? armTitle(arm).name : control };
  });
}

const maxFaults = 200;

/** Every fault of a run, folded. */
export function faultDetails(faults: readonly FaultRecord[]): Block[] {
  if (faults.length === 0) return [];
  const left = faults.length - maxFaults;
  const rows = faults
    .slice(0, maxFaults)
    .map(({ name, arm, round, target, params, plannedAtMs, injectedAtMs, healedAtMs, error = "" }) => [
      visible(name, 60),
      `${visible(arm, 60)}, round ${round}`,
      targetText(visible(target, 2000)),
      Object.entries(params)
        .map(([key, value]) => `${visible(key, 60)} ${visible(String(value), 60)}`)
        .join(", "),
      plannedAtMs === null ? "on an event" : formatDuration(plannedAtMs),
      formatDuration(injectedAtMs),
      formatDuration(healedAtMs),
      visible(error, 300),
    ]);
  const head = ["Fault", "Arm", "Target", "Parameters", "Planned", "Injected", "Healed", "Error"];
  return [
    {
      details: `Every fault, as it happened (${formatNumber(faults.length)})`,
      blocks: [
        { table: { head, align: "lltlrrrt", rows } },
        ...(left > 0 ? [`${formatNumber(left)} more are in result.json.`] : []),
      ],
    },
  ];
}

interface Measure {
  label: string;
  /** An explanation of the label. */
  hint?: string;
  /** True: part of the row above. */
  part?: boolean;
  /** True: the central figure of the run, shown in bold. */
  key?: boolean;
  /** True: one of the few figures that a reader wants first. */
  main?: boolean;
  /** The article's figures: without its lock, with it, or one of them. */
  article?: string;
  cell(arm: ArmResult): Cell;
  /** The row is left out when this holds for no arm. */
  shown?(arm: ArmResult): boolean;
}

/** Every figure of every arm, beside those of the article if this is its experiment. */
export const comparisonTable = (result: LockResult): Table =>
  tableOf(result.arms, measures(result), repeatsTheArticle(result));

/** The few figures that a reader wants first, without and with the lock. */
function mainTable(result: LockResult): Table {
  return tableOf(
    mainArms(result),
    measures(result).filter(({ main }) => main),
  );
}

function mainArms(result: LockResult): ArmResult[] {
  const control = mainControl(result);
  return [...(control === undefined ? [] : [control]), ...lockArms(result)];
}

function tableOf(arms: readonly ArmResult[], all: readonly Measure[], withArticle = false): Table {
  const rows = all.filter(({ shown }) => shown === undefined || arms.some(shown));
  return {
    head: [
      "Measure",
      ...arms.map((arm) => ({ text: armTitle(arm).name, small: armTitle(arm).role })),
      ...(withArticle ? [{ text: "without → with", small: "the article" }] : []),
    ],
    align: `l${"r".repeat(arms.length + 1)}`,
    rows: rows.map(({ label, hint, part, key, cell, article: quoted = "" }) => [
      // Indent a row that is a part of the row above.
      { text: part ? `\u00a0\u00a0${label}` : label, small: hint, tone: key ? "strong" : "plain" },
      ...arms.map(cell),
      ...(withArticle ? [{ text: quoted, tone: "quiet" as const }] : []),
    ]),
  };
}

function measures(result: LockResult): Measure[] {
  const faulty = result.faults.length > 0;
  const hadJobs = (arm: ArmResult) => arm.jobs.offered > 0;
  return [
    { label: "Jobs", main: true, cell: ({ jobs }) => plain(formatNumber(jobs.offered)), shown: hadJobs },
    {
      label: "Ran twice or more",
      key: true,
      main: true,
      article: `${formatShare(article.without.duplicateRate)} → 0 in ${article.with.hours} h`,
      cell: ({ jobs, role }) =>
        jobs.duplicated === 0
          ? { text: "0", tone: "good" }
          : {
              text: `${formatNumber(jobs.duplicated)} (${formatShare(jobs.duplicateRate)})`,
              tone: role === "lock" && jobs.duplicated > jobs.inherentDuplicates ? "bad" : "plain",
            },
      shown: hadJobs,
    },
    {
      label: "at the same time",
      hint: "two executions of one job overlapped",
      part: true,
      cell: ({ jobs, role }) => count(jobs.concurrentDuplicates, role === "lock"),
      shown: ({ jobs }) => jobs.duplicated > 0,
    },
    {
      label: "one after the other",
      hint: "the second execution began when the first had ended",
      part: true,
      cell: ({ jobs, role }) =>
        count(jobs.sequentialDuplicates, role === "lock" && jobs.sequentialDuplicates > jobs.inherentDuplicates),
      shown: ({ jobs }) => jobs.duplicated > 0,
    },
    {
      label: "that any lock has",
      hint: "after a planned kill, or an acknowledgement whose result is unknown",
      part: true,
      cell: ({ jobs }) => count(jobs.inherentDuplicates, false),
      shown: ({ jobs }) => jobs.inherentDuplicates > 0,
    },
    {
      label: "Most runs of one job",
      cell: ({ jobs }) => plain(formatNumber(jobs.maxExecutionsOfOneJob)),
      shown: ({ jobs }) => jobs.maxExecutionsOfOneJob > 1,
    },
    { label: "Lost", main: true, cell: ({ jobs }) => count(jobs.lost, true), shown: hadJobs },
    {
      label: "Dropped by policy",
      cell: ({ jobs }) => count(jobs.dropped, false),
      shown: ({ jobs }) => jobs.dropped > 0,
    },
    {
      label: "Refused by the lock",
      cell: ({ jobs, role }) => (role === "control" ? quiet() : plain(formatNumber(jobs.skipped))),
      shown: ({ jobs, role }) => role === "lock" && jobs.skipped > 0,
    },
    {
      label: "Stopped by the check",
      hint: "the delivery check saw that the job belonged to another worker by then",
      cell: (arm) => plain(formatNumber(arm.refusedDeliveries)),
      shown: (arm) => arm.refusedDeliveries > 0,
    },
    {
      label: "Acquire P50",
      main: true,
      article: `~${article.with.acquireP50Ms} ms`,
      cell: (arm) => latency(arm, arm.acquire.p50Ms),
      shown: (arm) => arm.acquire.count > 0,
    },
    {
      label: "Acquire P99",
      main: true,
      article: `~${article.with.acquireP99Ms} ms`,
      cell: (arm) => (arm.role === "control" ? quiet() : plain(formatPercentile(arm.acquire, "p99Ms"))),
      shown: (arm) => arm.acquire.count > 0,
    },
    ...(faulty ? outsideFaults : []),
    {
      label: "Response P99",
      hint: "planned arrival to acknowledgement",
      cell: (arm) => plain(formatPercentile(arm.response, "p99Ms")),
      shown: (arm) => arm.response.count > 0,
    },
    {
      label: "Throughput, jobs/min",
      main: true,
      article: `${formatNumber(article.without.throughputPerMin)} → ${formatNumber(article.with.throughputPerMin)} (−1.7 %)`,
      cell: (arm) => throughput(result, arm),
      shown: hadJobs,
    },
    {
      label: "Acquire + release, cycles/s",
      main: true,
      cell: (arm) => plain(formatNumber(arm.cyclesPerSecond)),
      shown: (arm) => arm.cyclesPerSecond !== null,
    },
    ...contention,
    { label: "Crashed workers", cell: (arm) => count(arm.crashes, true), shown: (arm) => arm.crashes > 0 },
  ];
}

const outsideFaults: Measure[] = [
  {
    label: "P50 outside pauses",
    hint: "outside the windows of pauses and stops",
    part: true,
    article: `~${article.with.acquireP50Ms} ms`,
    cell: (arm) => latency(arm, arm.acquireOutsideFaults.p50Ms),
    shown: (arm) => arm.acquireOutsideFaults.count > 0,
  },
  {
    label: "P99 outside pauses",
    part: true,
    article: `~${article.with.acquireP99Ms} ms`,
    cell: (arm) => (arm.role === "control" ? quiet() : plain(formatPercentile(arm.acquireOutsideFaults, "p99Ms"))),
    shown: (arm) => arm.acquireOutsideFaults.count > 0,
  },
];

/** How long workers wait for a held key, and how many commands a hold costs. */
const contention: Measure[] = [
  {
    label: "Waited for the lock, P50 / max",
    hint: "jobs that were not granted at their first try, from its call to the grant",
    cell: ({ contention: own }) => spread(own?.waits),
    shown: ({ contention: own }) => (own?.waits.count ?? 0) > 0,
  },
  {
    label: "Until the next grant, P50 / max",
    hint: "from the end of a hold to the next grant, when another worker had been refused the key",
    cell: ({ contention: own }) => spread(own?.nextGrants),
    shown: ({ contention: own }) => (own?.nextGrants.count ?? 0) > 0,
  },
  {
    label: "Split votes",
    hint: "several workers asked for a free key at once, and none got it",
    cell: ({ contention: own }) => (own === undefined ? quiet() : plain(formatNumber(own.splitVotes))),
    shown: ({ contention: own }) => (own?.splitVotes ?? 0) > 0,
  },
  {
    label: "Redis commands per hold, mean / most",
    hint: "on the node that got most of them",
    cell: ({ contention: own }) => {
      const commands = own?.commandsPerHold ?? undefined;
      if (commands === undefined || commands.holds === 0) return quiet();
      return plain(`${formatNumber(commands.total / commands.holds, 1)} / ${formatNumber(commands.most)}`);
    },
    shown: ({ contention: own }) => (own?.commandsPerHold?.holds ?? 0) > 0,
  },
  {
    label: "Expired before the grant arrived",
    hint: "the lease was over when the worker got the answer, after a pause that no lock can notice",
    cell: ({ contention: own }) => (own === undefined ? quiet() : plain(formatNumber(own.unseenDeadGrants))),
    shown: ({ contention: own }) => (own?.unseenDeadGrants ?? 0) > 0,
  },
  {
    label: "Key without a holder, longest",
    hint: "the key was on a server though no worker believed it held the lock; longer than the TTL is a finding",
    cell: ({ contention: own }) => (own === undefined ? quiet() : plain(formatMs(own.longestOrphanMs))),
    shown: ({ contention: own }) => (own?.longestOrphanMs ?? 0) > 0,
  },
];

function spread(latency: Latency | undefined): Cell {
  if (latency === undefined || latency.count === 0) return quiet();
  return plain(`${formatMs(latency.p50Ms)} / ${formatMs(latency.maxMs)}`);
}

function throughput(result: LockResult, arm: ArmResult): Cell {
  const text = formatNumber(arm.throughputPerMin);
  const change = throughputChange(result, arm);
  return plain(change === undefined ? text : `${text} (${formatChange(change)})`);
}

function latency(arm: ArmResult, ms: number | null): Cell {
  return arm.role === "control" ? quiet() : plain(formatMs(ms));
}

function count(value: number, badIfAny: boolean): Cell {
  if (value === 0) return { text: "0", tone: badIfAny ? "good" : "plain" };
  return { text: formatNumber(value), tone: badIfAny ? "bad" : "plain" };
}

function plain(text: string): Cell {
  return { text, tone: text === nothing ? "quiet" : "plain" };
}

function quiet(): Cell {
  return { text: nothing, tone: "quiet" };
}
