import { UsageError } from "../core/errors.ts";
import type { ConvergeCrdt } from "../results/converge-schema.ts";
import { addCountsByName, sum } from "../statistics/sums.ts";
import { type Warning, warning, warningAbout } from "../verdict/warnings.ts";
import type { CrdtRun, RunContext } from "./crdt-run.ts";
import { coverageOf } from "./crdt-run.ts";
import type { CrdtRef } from "./plan.ts";
import type { Estimate, ExhaustiveOptions, ExhaustiveReport } from "./search/exhaustive-search.ts";
import { crashOf, MAX_THREAD_CRASHES } from "./search/found-failures.ts";
import {
  cutShortWarnings,
  describeFailures,
  type ReportedFailure,
  reportFailures,
  shrinkTimeMs,
} from "./threads/failures.ts";
import { withOpenPool } from "./threads/open-pool.ts";
import type { PooledThread, ThreadPool } from "./threads/replica-thread.ts";
import type { AdapterFacts } from "./threads/replica-worker.ts";
import { Coverage } from "./world/coverage.ts";
import { absoluteNowMs, BrokenThread } from "./world/heartbeat.ts";
import { listRegionIds } from "./world/region.ts";

/** An exhaustive search whose estimated duration exceeds this (one week) is rejected, unless it has a time limit. */
const MAX_ESTIMATED_SECONDS = 7 * 24 * 3_600;

/** Runs one CRDT through every schedule up to a depth, or until the time limit. */
export async function runExhaustive(ref: CrdtRef, number: number, context: RunContext): Promise<CrdtRun> {
  const { plan, signal } = context;
  const { timeMs } = plan;
  const { depth, symmetry = true, alphabet = "standard" } = plan.exhaustive!;
  const regions = plan.regions!;
  const threads = Math.max(1, plan.threads);
  const search: ExhaustiveOptions = { depth, symmetry, alphabet, regions, allOracles: plan.oracles === "all" };
  return await withOpenPool(ref, plan, context, async (pool, facts) => {
    const untilMs = timeMs === undefined ? undefined : absoluteNowMs() + timeMs;
    const estimate = await tryEstimateSearch(pool.threads[0]!, search, timeMs);
    if (timeMs === undefined && estimate !== undefined && !signal?.aborted) refuseEndless(estimate, search, threads);
    const startedMs = performance.now();
    const searched = await searchAll(pool, search, { ref, number, context, untilMs, estimate });
    const elapsedMs = performance.now() - startedMs;
    const crashes = searched.broken.map((thread) => ({ ...crashOf(thread), schedule: thread.schedule }));
    const found = [...searched.reports.flatMap(({ failures }) => failures), ...crashes];
    const reported = await reportFailures(pool, found, {
      signal,
      untilMs: untilMs === undefined ? undefined : untilMs + shrinkTimeMs(timeMs!),
    });
    return crdtRunOf(ref, context, search, { facts, estimate, ...searched, elapsedMs, reported });
  });
}

/**
 * Estimates the number of schedules in an exhaustive search. Returns undefined if a sampled schedule hangs or crashes,
 * which the search itself will report.
 */
async function tryEstimateSearch(
  thread: PooledThread,
  search: ExhaustiveOptions,
  timeMs: number | undefined,
): Promise<Estimate | undefined> {
  try {
    return await thread.call("estimateSearch", search, timeMs === undefined ? undefined : timeMs / 10);
  } catch (error) {
    if (error instanceof BrokenThread) return undefined;
    throw error;
  }
}

function refuseEndless({ schedules, schedulesPerSecond }: Estimate, search: ExhaustiveOptions, threads: number): void {
  const seconds = schedules / schedulesPerSecond / threads;
  if (seconds <= MAX_ESTIMATED_SECONDS) return;
  const years = seconds / (365.25 * 24 * 3_600);
  const time = years >= 1 ? `${readable(years)} years` : `${Math.round(seconds / 86_400)} days`;
  throw new UsageError(
    `A search to depth ${search.depth} would run about ${readable(schedules)} schedules with ${search.regions} regions, and take ` +
      `${time} at ${Math.round(schedulesPerSecond)}/s on ${threads} threads. Choose a smaller depth, fewer regions, or a time limit.`,
    { code: "ENDLESS_SEARCH" },
  );
}

const readable = (count: number): string => (count < 1e6 ? String(Math.round(count)) : count.toExponential(1));

interface Findings extends PartitionResults {
  facts: AdapterFacts;
  estimate: Estimate | undefined;
  elapsedMs: number;
  reported: readonly ReportedFailure[];
}

/** Converts the reports of an exhaustive search into the CRDT's entry in the run result. */
function crdtRunOf(
  ref: CrdtRef,
  { plan, signal }: RunContext,
  search: ExhaustiveOptions,
  { facts, reports, partsWhole, broken, estimate, elapsedMs, reported }: Findings,
): CrdtRun {
  const coverage = new Coverage();
  for (const report of reports) coverage.take(report.coverage);
  const counts = addCountsByName([...reports.map(({ failed }) => failed), ...broken.map(() => ({ CRASH: 1 }))]);
  const { failed, failures, files } = describeFailures(ref, plan, reported, counts);
  const schedules = sum(reports, (report) => report.schedules) + broken.length;
  const pruned = sum(reports, ({ prunedNames, prunedOrders }) => prunedNames + prunedOrders);
  const exhausted = partsWhole === PARTITION_COUNT;
  const crdt: ConvergeCrdt = {
    name: ref.name,
    regions: search.regions,
    regionIds: listRegionIds(ref).slice(0, search.regions),
    schedules,
    ...coverageOf(facts, coverage),
    schedulesPerSecond: elapsedMs > 0 ? Math.round((schedules / elapsedMs) * 1_000) : 0,
    elapsedMs,
    failed,
    failures,
    exhaustive: {
      depth: search.depth,
      schedules,
      pruned,
      exhausted,
      estimatedSchedules: exhausted || estimate === undefined ? undefined : Math.max(schedules, estimate.schedules),
      symmetry: search.symmetry,
      notes: [...(exhausted ? [] : [howFar(partsWhole)]), ...notesOf(search, reports)],
    },
  };
  const warnings = [
    ...facts.warnings.map((text) => warningAbout(ref.name, text)),
    ...hungWarnings(ref, broken),
    ...cutShortWarnings(ref, failures),
  ];
  return { crdt, files, warnings, interrupted: !exhausted && (signal?.aborted ?? false) };
}

function hungWarnings({ name }: CrdtRef, { length }: Findings["broken"]): Warning[] {
  if (length === 0) return [];
  const [what, parts] = length === 1 ? ["one schedule", "the part"] : [`${length} schedules`, "the parts"];
  return [
    warning(
      "converge: hung schedules",
      `${name}: ${what} hung or crashed their thread. Their remaining steps, and ${parts} of the search space after them, were not tested.`,
    ),
  ];
}

const howFar = (partsWhole: number): string =>
  `${partsWhole} of ${PARTITION_COUNT} parts of the search space were searched completely, the others only partly`;

const ALPHABETS: Readonly<Record<ExhaustiveOptions["alphabet"], string>> = {
  standard:
    "one key of each field, one element, increments by 1, clock steps of a second and of two minutes, sending, restarts, " +
    "and delivering, duplicating or forwarding each message",
  full:
    "two keys of a field and two elements, increments by 1 and -1, deletions, clock steps of a second and of two minutes, " +
    "every encoding, restarts, total data loss, partitions, and delivering, duplicating, " +
    "forwarding or losing each message",
};

function notesOf(search: ExhaustiveOptions, reports: readonly ExhaustiveReport[]): string[] {
  const orders = sum(reports, ({ prunedOrders }) => prunedOrders);
  const names = sum(reports, ({ prunedNames }) => prunedNames);
  return [
    `${search.alphabet} alphabet: ${ALPHABETS[search.alphabet]}: ${reports[0]?.rootEvents ?? 0} events at the root`,
    `${orders} branches were skipped: they only reorder independent events`,
    search.symmetry
      ? `${names} branches were skipped: they only swap the regions' roles, so behaviour that depends on the order of ids is not covered`
      : "schedules that swap the regions' roles also ran, so behaviour that depends on the order of ids is covered",
    "schedules stop at their first failure; longer schedules, other keys and values are not covered",
  ];
}

/** The search space is split into this many parts for the threads. */
const PARTITION_COUNT = 48;
/** How often a worker thread pauses its exhaustive search to report progress. */
const SLICE_MS = 250;

interface PartitionResults {
  /** One report for each partition of the search space that was started. */
  reports: ExhaustiveReport[];
  /** The number of partitions that were searched completely. */
  partsWhole: number;
  /**
   * One error for each schedule that hung or crashed its thread. The rest of that schedule's partition was not
   * searched.
   */
  broken: BrokenThread[];
}

/** Searches all partitions of the search space on a thread pool. Stops early at the deadline or on abort. */
async function searchAll(
  pool: ThreadPool,
  search: ExhaustiveOptions,
  {
    ref,
    number,
    context: { plan, signal, onProgress },
    untilMs,
    estimate,
  }: {
    ref: CrdtRef;
    number: number;
    context: RunContext;
    untilMs: number | undefined;
    estimate: Estimate | undefined;
  },
): Promise<PartitionResults> {
  const waiting = Array.from({ length: PARTITION_COUNT }, (_, part) => part);
  const reports = new Map<number, ExhaustiveReport>();
  const broken: BrokenThread[] = [];
  let partsWhole = 0;
  let isHopeless = false;
  const startedMs = performance.now();
  const isOver = () => signal?.aborted || (untilMs !== undefined && absoluteNowMs() >= untilMs);
  const noteProgress = () => {
    const elapsedMs = performance.now() - startedMs;
    const schedules = sum([...reports.values()], (report) => report.schedules);
    onProgress?.({
      phase: "exhaustive",
      crdt: ref.name,
      number,
      of: plan.crdts.length,
      elapsedMs,
      timeMs: plan.timeMs,
      schedules,
      schedulesInAll: estimate === undefined ? undefined : Math.max(schedules, estimate.schedules),
      schedulesPerSecond: Math.round((schedules / elapsedMs) * 1_000),
      failed: sum([...reports.values()], ({ failed }) =>
        Object.values(failed).reduce((total, count) => total + count, 0),
      ),
    });
  };
  const searchPart = async (thread: PooledThread, part: number) => {
    for (let goesOn = false, isDone = false; !isDone && !isOver(); goesOn = true) {
      const sliceUntilMs = Math.min(absoluteNowMs() + SLICE_MS, untilMs ?? Number.POSITIVE_INFINITY);
      const asked = { ...search, part, parts: PARTITION_COUNT };
      const { isDone: isWhole, ...report } = await thread.call("searchSlice", asked, goesOn, sliceUntilMs);
      reports.set(part, report);
      if (isWhole) partsWhole++;
      isDone = isWhole;
      noteProgress();
    }
  };
  const noteBroken = (thread: BrokenThread) => {
    const key = thread.schedule.join();
    // Abort the search if the same schedule hangs twice. Only the shortest schedules run more than once, at the start
    // of every partition of the search space, so all remaining partitions would hang too.
    if (broken.some(({ schedule }) => schedule.join() === key)) isHopeless = true;
    else broken.push(thread);
    if (broken.length >= MAX_THREAD_CRASHES) isHopeless = true;
  };
  const work = async (thread: PooledThread) => {
    while (waiting.length > 0 && !isHopeless && !isOver()) {
      try {
        await searchPart(thread, waiting.shift()!);
      } catch (error) {
        if (!(error instanceof BrokenThread)) throw error;
        if (!error.wasStopped) noteBroken(error);
      }
    }
  };
  await Promise.all(pool.threads.map(work));
  return {
    reports: [...reports].sort(([a], [b]) => a - b).map(([, report]) => report),
    partsWhole,
    broken: broken.toSorted((a, b) => a.index - b.index),
  };
}
