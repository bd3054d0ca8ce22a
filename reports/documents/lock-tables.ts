import { commandsPerJob, hasGrowingBacklog } from "../../harness/results/add-figures.ts";
import type { ArmResult, Latency, LockResult } from "../../harness/results/lock-schema.ts";
import type { Cell, Table } from "../document.ts";
import { formatChange, formatMs, formatNumber, formatPercentile, formatShare, nothing } from "../format.ts";
import { armTitle, article, lockArms, mainControl, repeatsTheArticle, throughputChange } from "../summary/lock.ts";
import { firstArms, listCauses, nameCause, nameColumn } from "../summary/lock-figures.ts";
import { formatMultiple, inRoundTrips, type LockCall } from "../summary/reference.ts";
import { formatJobsPerSecond } from "../summary/throughput.ts";

interface Measure {
  label: string;
  /** An explanation of the label. */
  hint?: string;
  /** True: part of the row above. */
  part?: boolean;
  /** True: the central figure of the run, shown in bold. */
  key?: boolean;
  /** The article's figures: without its lock, with it, or one of them. */
  article?: string;
  cell(arm: ArmResult): Cell;
  /** The row is left out when this holds for no arm. */
  shown?(arm: ArmResult): boolean;
}

/** Every figure of every arm, beside those of the article if this is its experiment. */
export const comparisonTable = (result: LockResult): Table =>
  tableOf(result.arms, measures(result), repeatsTheArticle(result));

/** The few figures that a reader wants first, without and with the lock. Undefined: nothing was measured. */
export function firstFigures(result: LockResult): Table | undefined {
  const arms = firstArms(result);
  const { plan, parts, fullLoad = [] } = result;
  const row = (label: string, cell: (arm: ArmResult) => Cell): Cell[] => [label, ...arms.map(cell)];
  const offered = Math.max(0, ...arms.map(({ jobs }) => jobs.offered));
  const offeredPerMin = (offered * 60_000) / (plan.roundMs * plan.rounds * (parts?.done ?? 1));
  const rate = result.status === "interrupted" ? "the load" : `${formatNumber(offeredPerMin)} jobs/min`;
  // Older results have no backlog, and count the jobs that were done after the load, too.
  const pace = arms.every(({ backlog }) => backlog !== undefined)
    ? row(`Kept up with ${rate}`, keptUp)
    : row("Jobs/min done in the end", (arm) => plain(formatNumber(arm.throughputPerMin)));
  const atFullLoad = ({ name }: ArmResult) =>
    plain(formatJobsPerSecond(fullLoad.find(({ arm }) => arm === name)?.jobsPerSecond));
  const acquires = arms.some(
    (arm) => ofLock(arm, arm.acquireOutsideFaults) && arm.acquireOutsideFaults.count < arm.acquire.count,
  )
    ? latencyRow("Acquire outside pauses", arms, (arm) => ofLock(arm, arm.acquireOutsideFaults))
    : latencyRow("Acquire", arms, (arm) => ofLock(arm, arm.acquire));
  const rows = [
    offered > 0 && row("Jobs", ({ jobs }) => plain(formatNumber(jobs.offered))),
    offered > 0 && row("Ran twice", ranTwice),
    ...listCauses(arms).map((cause) =>
      row(`\u00a0\u00a0${nameCause(cause)}`, ({ jobs }) => count(jobs.duplicatesByCause?.[cause] ?? 0, false)),
    ),
    offered > 0 && row("Lost", ({ jobs }) => count(jobs.lost, true)),
    acquires,
    latencyRow("Acquire in pause and burst", arms, (arm) => ofLock(arm, arm.acquireInBursts)),
    arms.some(hasMultiples) && row("Acquire / release in round trips", multiples),
    arms.some(hasRepeatedCalls) && jobLatencyRow("First call to grant", arms, (arm) => ofLock(arm, arm.grant)),
    jobLatencyRow("Response", arms, ({ response }) => response),
    offered > 0 && pace,
    fullLoad.length > 0 && row("Jobs/s at full load", atFullLoad),
  ].filter((one) => one !== false);
  if (rows.length === 0) return undefined;
  const table = { head: ["", ...arms.map(nameColumn)], align: `l${"r".repeat(arms.length)}`, rows };
  return { ...table, narrow: { ...table, align: table.align.replace("l", "t") } };
}

const hasMultiples = (arm: ArmResult): boolean => arm.role === "lock" && inRoundTrips(arm, "acquire") !== undefined;

/** The P50 of acquire and of release, as multiples of a plain round trip. */
function multiples(arm: ArmResult): Cell {
  if (!hasMultiples(arm)) return quiet();
  const describe = (call: LockCall) => {
    const multiple = inRoundTrips(arm, call);
    return multiple === undefined ? nothing : formatMultiple(multiple);
  };
  return plain(`${describe("acquire")} / ${describe("release")}`);
}

/** Jobs that still run when the load ends are no backlog. So the rate of done jobs is given only for workers that fell behind. */
function keptUp(arm: ArmResult): Cell {
  const { offered, executed, dropped } = arm.jobs;
  if (!hasGrowingBacklog(arm) && executed + dropped >= offered) return { text: "yes", tone: "good" };
  return { text: `no: ${formatNumber(arm.throughputPerMin)}/min`, tone: "strong" };
}

/** If 99 % of the jobs got the lock with their first call, the time to the grant only repeats that of acquire. */
const hasRepeatedCalls = ({ role, jobs, grant, contention }: ArmResult): boolean =>
  role === "lock" &&
  grant !== undefined &&
  (grant.count < jobs.offered || (contention?.waits.count ?? 0) > 0.01 * grant.count);

type PickLatency = (arm: ArmResult) => Latency | undefined;

const ofLock = ({ role }: ArmResult, latency: Latency | undefined) => (role === "lock" ? latency : undefined);

/** The P50 and the P99 of a latency. With fewer than 100 values, the P99 would only be the maximum, and is called so. */
function latencyRow(label: string, arms: readonly ArmResult[], pick: PickLatency): Cell[] | false {
  const counts = arms.flatMap((arm) => pick(arm)?.count || []);
  if (counts.length === 0) return false;
  const hasP99 = Math.min(...counts) >= 100;
  const cells = arms.map(pick).map((latency) => {
    if (latency === undefined || latency.count === 0) return quiet();
    const [middle, tail] = [formatMs(latency.p50Ms), formatMs(latency[hasP99 ? "p99Ms" : "maxMs"])];
    const hasOneUnit = middle.split(" ")[1] === tail.split(" ")[1];
    return plain(`${hasOneUnit ? middle.split(" ")[0] : middle} / ${tail}`);
  });
  return [`${label} P50 / ${hasP99 ? "P99" : "max"}`, ...cells];
}

/** A job that never got so far has no such time. These are the slowest jobs, so the label says if there are any. */
function jobLatencyRow(label: string, arms: readonly ArmResult[], pick: PickLatency): Cell[] | false {
  const missing = Math.max(0, ...arms.map((arm) => arm.jobs.offered - (pick(arm)?.count ?? arm.jobs.offered)));
  return latencyRow(missing === 0 ? label : `${label} (${formatNumber(missing)} never)`, arms, pick);
}

function ranTwice({ jobs, role }: ArmResult): Cell {
  if (jobs.duplicated === 0) return { text: "0", tone: "good" };
  return {
    text: `${formatNumber(jobs.duplicated)} (${formatShare(jobs.duplicateRate)})`,
    tone: role === "lock" && jobs.duplicated > jobs.inherentDuplicates ? "bad" : "plain",
  };
}

export function mainArms(result: LockResult): ArmResult[] {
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
    { label: "Jobs", cell: ({ jobs }) => plain(formatNumber(jobs.offered)), shown: hadJobs },
    {
      label: "Ran twice or more",
      key: true,
      article: `${formatShare(article.without.duplicateRate)} → 0 in ${article.with.hours} h`,
      cell: ranTwice,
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
    { label: "Lost", cell: ({ jobs }) => count(jobs.lost, true), shown: hadJobs },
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
      label: "Stopped by the re-check",
      hint: "the re-check saw that the job belonged to another worker by then",
      cell: (arm) => plain(formatNumber(arm.refusedDeliveries)),
      shown: (arm) => arm.refusedDeliveries > 0,
    },
    {
      label: "Acquire P50",
      article: `~${article.with.acquireP50Ms} ms`,
      cell: (arm) => latency(arm, arm.acquire.p50Ms),
      shown: (arm) => arm.acquire.count > 0,
    },
    {
      label: "Acquire P99",
      article: `~${article.with.acquireP99Ms} ms`,
      cell: (arm) => (arm.role === "control" ? quiet() : plain(formatPercentile(arm.acquire, "p99Ms"))),
      shown: (arm) => arm.acquire.count > 0,
    },
    ...(faulty ? outsideFaults : []),
    {
      label: "Plain round trip P50",
      hint: "a PING of the same workers on the same path, just after an acquire",
      cell: ({ role, reference }) => (role === "lock" ? plain(formatMs(reference?.besideAcquire.p50Ms)) : quiet()),
      shown: hasMultiples,
    },
    { label: "Acquire / release P50, as multiples", part: true, cell: multiples, shown: hasMultiples },
    {
      label: "First call to grant P99",
      hint: "of a job, with all its refusals; without jobs that never got the lock",
      cell: ({ role, grant }) => (role === "lock" && grant ? plain(formatPercentile(grant, "p99Ms")) : quiet()),
      shown: ({ role, grant }) => role === "lock" && (grant?.count ?? 0) > 0,
    },
    {
      label: "Response P99",
      hint: "planned arrival to acknowledgement",
      cell: (arm) => plain(formatPercentile(arm.response, "p99Ms")),
      shown: (arm) => arm.response.count > 0,
    },
    {
      label: "Throughput, jobs/min",
      hint: "jobs that were completed during the load",
      article: `${formatNumber(article.without.throughputPerMin)} → ${formatNumber(article.with.throughputPerMin)} (−1.7 %)`,
      cell: (arm) => throughput(result, arm),
      shown: hadJobs,
    },
    {
      label: "Acquire + release, cycles/s",
      cell: (arm) => plain(formatNumber(arm.cyclesPerSecond)),
      shown: (arm) => arm.cyclesPerSecond !== null,
    },
    {
      label: "Redis commands per job",
      hint: "of the lock, with those that its scripts call",
      cell: (arm) => (arm.role === "control" ? quiet() : plain(formatNumber(commandsPerJob(arm), 2))),
      shown: (arm) => arm.role === "lock" && commandsPerJob(arm) !== undefined,
    },
    ...contention,
    { label: "Crashed workers", cell: (arm) => count(arm.crashes, true), shown: (arm) => arm.crashes > 0 },
  ];
}

const outsideFaults: Measure[] = [
  {
    label: "P50 outside pauses",
    hint: "outside pauses, stops, and the bursts after them",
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

const maxRounds = 400;

export const roundsTable = ({ arms }: LockResult): Table => ({
  head: [
    "Lock and round",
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
