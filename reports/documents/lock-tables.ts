import { commandsPerJob, type LockCall, lockFigures } from "../../harness/results/figures/lock.ts";
import type { ArmResult, Latency, LockResult } from "../../harness/results/lock-schema.ts";
import { type ReportTable, repeatColumn, type TableCell, type TextTone } from "../document.ts";
import { formatMs, formatNumber, formatPercentile, MISSING_VALUE_DASH } from "../format.ts";
import { lockOrBaselineTitle } from "../summary/lock.ts";
import { describeDuplicates } from "../summary/lock-figures.ts";
import { formatMultiplier, latencyInRoundTrips } from "../summary/reference.ts";

interface Measure {
  label: string;
  /** A short explanation that is shown with the table row's label. */
  hint?: string;
  /** True for a sub-row, which is indented below the row that it breaks down. */
  part?: boolean;
  /** True: the central figure of the run, shown in bold. */
  key?: boolean;
  cell(arm: ArmResult): TableCell;
  /** Whether the table row applies to a lock or baseline. A row that applies to none is omitted. */
  shown?(arm: ArmResult): boolean;
}

/**
 * Builds the table of job outcomes for every lock and baseline, including the baseline without the "already done?"
 * check.
 */
export const jobOutcomeTable = (result: LockResult): ReportTable => tableOf(result.arms, measures());

const hasMultiples = (arm: ArmResult): boolean =>
  arm.role === "lock" && latencyInRoundTrips(arm, "acquire") !== undefined;

/** The P50 of acquire and of release, as multiples of a plain round trip. */
function multiples(arm: ArmResult): TableCell {
  if (!hasMultiples(arm)) return emptyTableCell();
  const describe = (call: LockCall) => {
    const multiple = latencyInRoundTrips(arm, call);
    return multiple === undefined ? MISSING_VALUE_DASH : formatMultiplier(multiple);
  };
  return plainTableCell(`${describe("acquire")} / ${describe("release")}`);
}

export function toneOfDuplicates({ jobs, role }: ArmResult): TextTone {
  if (jobs.duplicated === 0) return "good";
  return role === "lock" && jobs.duplicated > jobs.inherentDuplicates ? "bad" : "plain";
}

function tableOf(arms: readonly ArmResult[], all: readonly Measure[]): ReportTable {
  const rows = all.filter(({ shown }) => shown === undefined || arms.some(shown));
  return {
    head: [
      "In the rounds",
      ...arms.map((arm) => ({ text: lockOrBaselineTitle(arm).name, small: lockOrBaselineTitle(arm).role })),
    ],
    align: ["left", ...repeatColumn("right", arms.length)],
    rows: rows.map(({ label, hint, part, key, cell }) => [
      { text: part ? `\u00a0\u00a0${label}` : label, small: hint, tone: key ? "strong" : "plain" },
      ...arms.map(cell),
    ]),
  };
}

function measures(): Measure[] {
  const hadJobs = (arm: ArmResult) => arm.jobs.offered > 0;
  return [
    { label: "Jobs", cell: ({ jobs }) => plainTableCell(formatNumber(jobs.offered)), shown: hadJobs },
    {
      label: lockFigures.duplicates.label,
      key: true,
      cell: (arm) => ({ text: describeDuplicates(arm.jobs), tone: toneOfDuplicates(arm) }),
      shown: hadJobs,
    },
    {
      label: "at the same time",
      hint: "two executions of one job overlapped",
      part: true,
      cell: ({ jobs, role }) => countTableCell(jobs.concurrentDuplicates, role === "lock"),
      shown: ({ jobs }) => jobs.duplicated > 0,
    },
    {
      label: "one after the other",
      hint: "the job's second execution began after the first had ended",
      part: true,
      cell: ({ jobs, role }) =>
        countTableCell(
          jobs.sequentialDuplicates,
          role === "lock" && jobs.sequentialDuplicates > jobs.inherentDuplicates,
        ),
      shown: ({ jobs }) => jobs.duplicated > 0,
    },
    {
      label: "that no lock prevents",
      hint: "after an injected crash, or an acknowledgement whose result is unknown",
      part: true,
      cell: ({ jobs }) => countTableCell(jobs.inherentDuplicates, false),
      shown: ({ jobs }) => jobs.inherentDuplicates > 0,
    },
    {
      label: "Most runs of one job",
      cell: ({ jobs }) => plainTableCell(formatNumber(jobs.maxExecutionsOfOneJob)),
      shown: ({ jobs }) => jobs.maxExecutionsOfOneJob > 1,
    },
    { label: lockFigures.lost.label, cell: ({ jobs }) => countTableCell(jobs.lost, true), shown: hadJobs },
    {
      label: "Dropped by policy",
      cell: ({ jobs }) => countTableCell(jobs.dropped, false),
      shown: ({ jobs }) => jobs.dropped > 0,
    },
    {
      label: "Refused by the lock",
      cell: ({ jobs, role }) => (role === "control" ? emptyTableCell() : plainTableCell(formatNumber(jobs.skipped))),
      shown: ({ jobs, role }) => role === "lock" && jobs.skipped > 0,
    },
    {
      label: 'Stopped by the "already done?" check',
      hint: "before the job began, the queue had handed it to another worker",
      cell: (arm) => plainTableCell(formatNumber(arm.refusedDeliveries)),
      shown: (arm) => arm.refusedDeliveries > 0,
    },
    {
      label: "Plain round trip p50",
      hint: "a PING sent by the same workers over the same network path, just after an acquire",
      cell: ({ role, reference }) =>
        role === "lock" ? plainTableCell(formatMs(reference?.besideAcquire.p50Ms)) : emptyTableCell(),
      shown: hasMultiples,
    },
    { label: "Acquire / release p50, as multiples", part: true, cell: multiples, shown: hasMultiples },
    {
      label: "Done before the load ended, jobs/min",
      hint: "capped by --rate, so it does not show the lock's overhead",
      cell: (arm) => plainTableCell(formatNumber(arm.throughputPerMin)),
      shown: hadJobs,
    },
    {
      label: "Acquire + release, cycles/s",
      cell: (arm) => plainTableCell(formatNumber(arm.cyclesPerSecond)),
      shown: (arm) => arm.cyclesPerSecond !== null,
    },
    {
      label: "Redis commands per job",
      hint: "sent by the lock, including commands inside its scripts",
      cell: (arm) => (arm.role === "control" ? emptyTableCell() : plainTableCell(formatNumber(commandsPerJob(arm), 2))),
      shown: (arm) => arm.role === "lock" && commandsPerJob(arm) !== undefined,
    },
    ...contention,
    { label: "Crashed workers", cell: (arm) => countTableCell(arm.crashes, true), shown: (arm) => arm.crashes > 0 },
  ];
}

/**
 * The table rows on lock contention: how long workers wait for a locked key, and how many Redis commands each lock hold
 * costs.
 */
const contention: Measure[] = [
  {
    label: "Waited for the lock, p50 / max",
    hint: "from the first attempt to the acquisition, for jobs whose first attempt failed",
    cell: ({ contention: own }) => spread(own?.waits),
    shown: ({ contention: own }) => (own?.waits.count ?? 0) > 0,
  },
  {
    label: "Until the next grant, p50 / max",
    hint: "from one holder's release to the next acquisition, when another worker had been refused the key",
    cell: ({ contention: own }) => spread(own?.nextGrants),
    shown: ({ contention: own }) => (own?.nextGrants.count ?? 0) > 0,
  },
  {
    label: "Split votes",
    hint: "several workers asked for a free key concurrently, and none got it",
    cell: ({ contention: own }) =>
      own === undefined ? emptyTableCell() : plainTableCell(formatNumber(own.splitVotes)),
    shown: ({ contention: own }) => (own?.splitVotes ?? 0) > 0,
  },
  {
    label: "Redis commands per hold, mean / most",
    hint: "on the busiest node",
    cell: ({ contention: own }) => {
      const commands = own?.commandsPerHold ?? undefined;
      if (commands === undefined || commands.holds === 0) return emptyTableCell();
      return plainTableCell(`${formatNumber(commands.total / commands.holds, 1)} / ${formatNumber(commands.most)}`);
    },
    shown: ({ contention: own }) => (own?.commandsPerHold?.holds ?? 0) > 0,
  },
  {
    label: "Expired before the grant arrived",
    hint: "the lease had expired when the worker got the answer, after a pause that no lock can notice",
    cell: ({ contention: own }) =>
      own === undefined ? emptyTableCell() : plainTableCell(formatNumber(own.unseenDeadGrants)),
    shown: ({ contention: own }) => (own?.unseenDeadGrants ?? 0) > 0,
  },
  {
    label: "Key without a holder, longest",
    hint: "how long the key stayed in Redis while no worker held the lock; a time above the TTL is reported as a finding",
    cell: ({ contention: own }) =>
      own === undefined ? emptyTableCell() : plainTableCell(formatMs(own.longestOrphanMs)),
    shown: ({ contention: own }) => (own?.longestOrphanMs ?? 0) > 0,
  },
];

function spread(latency: Latency | undefined): TableCell {
  if (latency === undefined || latency.count === 0) return emptyTableCell();
  return plainTableCell(`${formatMs(latency.p50Ms)} / ${formatMs(latency.maxMs)}`);
}

export function countTableCell(value: number, badIfAny: boolean): TableCell {
  if (value === 0) return { text: "0", tone: badIfAny ? "good" : "plain" };
  return { text: formatNumber(value), tone: badIfAny ? "bad" : "plain" };
}

export function plainTableCell(text: string): TableCell {
  return { text, tone: text === MISSING_VALUE_DASH ? "quiet" : "plain" };
}

export function emptyTableCell(): TableCell {
  return { text: MISSING_VALUE_DASH, tone: "quiet" };
}

const maxRounds = 400;

export const roundsTable = ({ arms }: LockResult): ReportTable => ({
  head: [
    "Lock and round",
    "Jobs",
    lockFigures.duplicates.label,
    "concurrently",
    lockFigures.lost.label,
    "Acquire outside pauses p50",
    "p99",
    "Response p99",
    "Done during the load, jobs/min",
    "Starts late, p99",
  ],
  align: ["left", ...repeatColumn("right", 9)],
  rows: arms
    .flatMap((arm) => arm.rounds.map((round) => ({ ...round, name: lockOrBaselineTitle(arm).name })))
    .slice(0, maxRounds)
    .map(({ name, round, jobs, acquireOutsideFaults: acquire, response, throughputPerMin, starts }) => [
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
