import { findHotKeys, isPerformanceOnly, type LockPlan } from "../../contracts/lock-plan.ts";
import { formatCountWithNoun, formatMilliseconds } from "../../core/words.ts";
import { type FaultWindow, faultWindows, isInterruptingFault, overlapsInterval } from "../../history/fault-windows.ts";
import type { RoundIndex } from "../../history/round-index.ts";
import { assessStatisticalPower, MIN_BASELINE_DUPLICATES } from "../../results/add-figures.ts";
import { formatOccurrenceCount, groupByCause, type ShownFinding, toSentence } from "../../results/causes.ts";
import type { Status } from "../../results/common-schema.ts";
import type { ArmResult, DuplicateRateBounds, StatisticalPower } from "../../results/lock-schema.ts";
import { upperBound95 } from "../../statistics/intervals.ts";
import { sum } from "../../statistics/sums.ts";
import type { Property } from "../../verdict/property.ts";
import { verdictOf } from "../../verdict/verdict.ts";
import { hasFixedLockKey } from "../call/call.ts";
import { type DuplicateJob, findDuplicateJobs } from "../checks/duplicates.ts";
import { effectsByJob } from "../checks/effects.ts";
import { findingClassOf } from "../checks/registry.ts";
import { type InconclusiveReason, markInconclusive } from "../judge.ts";

interface RunStatusInput {
  plan: LockPlan;
  arms: readonly ArmResult[];
  findings: readonly ShownFinding[];
  properties: readonly Property[];
  /** Reasons that make even tested properties inconclusive, such as a server that did not answer after the faults. */
  doubts: readonly InconclusiveReason[];
  power: StatisticalPower | null;
  bounds: readonly DuplicateRateBounds[];
  /** Why the run was interrupted. Undefined: it was not. */
  interrupted: string | undefined;
}

/** Marks a run's inconclusive properties, and derives its status from the property table. */
export function decideRunStatus(input: RunStatusInput): {
  properties: Property[];
  status: Status;
  statusReason: string;
} {
  const weak = whyStatisticallyUnderpowered(input);
  const doubts = [...input.doubts, ...(weak ? [{ property: "jobs", message: weak }] : [])];
  const properties = markInconclusive(
    input.properties,
    doubts.map((doubt) => ({ ...doubt, message: toSentence(doubt.message) })),
  );
  const failures = input.findings.filter(({ inherent }) => !inherent);
  if (input.interrupted !== undefined) {
    const found = failures.length > 0 ? ` Until then: ${listed(failures)}` : "";
    return { properties, status: "interrupted", statusReason: `${toSentence(input.interrupted)}${found}` };
  }
  const status = verdictOf(properties);
  const messagesOf = (state: Property["state"]) =>
    [...new Set(properties.flatMap((row) => (row.state === state && "message" in row ? row.message : [])))].join(" ");
  const reasons = {
    failed: () => listed(failures) || messagesOf("violated"),
    unknown: () =>
      messagesOf("not tested") ||
      toSentence(input.doubts[0]?.message ?? "Only the baselines without a lock ran, so no lock was tested"),
    passed: () => passedReason(input),
  };
  return { properties, status, statusReason: reasons[status]() };
}

function listed(failures: readonly ShownFinding[]): string {
  return groupByCause(failures, findingClassOf)
    .map((cause) => `${cause.arm}: ${cause.title}${formatOccurrenceCount(cause)}.`)
    .join(" ");
}

export const NO_BASELINE_MESSAGE =
  "The baseline without a lock was skipped, so it is unknown whether these faults can make a job run twice. Only a run with a baseline can pass.";

/**
 * Explains why the run lacks statistical power: zero duplicates prove nothing unless the baseline without a lock had
 * some. Undefined if it had enough, or the run measures only performance.
 */
export function whyStatisticallyUnderpowered({
  plan,
  power,
  interrupted,
}: Pick<RunStatusInput, "plan" | "power" | "interrupted">): string | undefined {
  if (isPerformanceOnly(plan)) return undefined;
  if (!power) return NO_BASELINE_MESSAGE;
  if (power.enough) return undefined;
  // A lock with one fixed key needs no duplicates in the baseline: any two overlapping jobs would expose it, and the
  // mutual exclusion check already requires such contention.
  if (plan.arms.some(({ lock }) => hasFixedLockKey(lock.options))) return undefined;
  // Do not suggest a longer `--duration` for an interrupted run, which never reached its planned duration.
  if (interrupted !== undefined)
    return "The run was interrupted before the baseline without a lock produced enough duplicates for a verdict.";
  return powerReason(power, plan);
}

/** Explains that the baseline had too few duplicates for a verdict, and how to get more. */
function powerReason({ concurrentDuplicatesInControl: seen, faultWindows }: StatisticalPower, plan: LockPlan): string {
  const ranMs = plan.roundMs * plan.rounds.length;
  const needs = `a verdict needs ${MIN_BASELINE_DUPLICATES.concurrentDuplicates} duplicated jobs, spread over at least ${MIN_BASELINE_DUPLICATES.faultWindows} faults`;
  if (seen === 0) {
    return `Without a lock, no job ran twice at the same time in ${formatMilliseconds(ranMs)}. So a lock that does nothing would have passed too: ${needs}. ${adviseOnNoOverlap(plan)}`;
  }
  const forCount = MIN_BASELINE_DUPLICATES.concurrentDuplicates / seen;
  const forWindows = MIN_BASELINE_DUPLICATES.faultWindows / Math.max(1, faultWindows);
  const needed = Math.ceil((ranMs * Math.max(forCount, forWindows, 1) * DURATION_FACTOR) / 1000);
  return (
    `Without a lock, only ${formatCountWithNoun(seen, "job")} ran twice at the same time, during ${formatCountWithNoun(faultWindows, "fault")}: ${needs}. ` +
    `\`--duration ${needed}s\` should be enough.`
  );
}

function adviseOnNoOverlap({ roundMs, visibilityMs, profile, queue, usesDoneMarker }: LockPlan): string {
  const timeout = `the visibility timeout of ${formatMilliseconds(visibilityMs)}`;
  if (roundMs < 2 * visibilityMs)
    return `The rounds leave little time for a redelivery after ${timeout}. Use a longer --duration.`;
  if (queue.name === "bullmq" && !usesDoneMarker && queue.options?.stalledIntervalMs === undefined)
    return "BullMQ must notice a stalled job while its worker is still paused. Use `--queue 'bullmq(stalledIntervalMs=200)'`.";
  const faults =
    profile === "article" || profile === "harsh"
      ? "a shorter --visibility"
      : "stronger faults, such as `--faults default`";
  // Do not suggest longer jobs for BullMQ, which renews its claim on a running job and so does not redeliver it.
  const jobs = queue.name === "bullmq" ? "" : `, or jobs that take longer than ${timeout}`;
  return `More time may not help. Use ${faults}${jobs}.`;
}

/** A safety factor for the suggested `--duration`, which is extrapolated from few duplicates. */
const DURATION_FACTOR = 1.5;

function passedReason({ plan, arms, bounds }: RunStatusInput): string {
  if (findHotKeys(plan)) return "No faults were injected. `harness matrix` shows which faults a lock survives.";
  if (isPerformanceOnly(plan)) {
    const tookLonger = arms.some(({ role, jobs }) => role === "control" && jobs.duplicated > 0);
    const why = ` Some jobs took longer than the visibility timeout of ${formatMilliseconds(plan.visibilityMs)}. The queue delivered them again, and without a lock they ran twice.`;
    const faults = plan.hasOnlyLatency ? "Only latency was added" : "No faults were injected";
    return `${faults}, so this run measures only performance and says nothing about safety.${tookLonger ? why : ""}`;
  }
  const windows = Math.min(...bounds.map(({ faultWindows }) => faultWindows.n));
  return `No violation was found in ${formatCountWithNoun(windows, "fault window")} (periods with an active fault). \`harness explore\` tests hundreds of schedules in ten seconds.`;
}

/** Measures the test's power from the baseline: how many jobs ran twice concurrently, and during how many faults. */
export function statisticalPowerOf(control: readonly RoundIndex[]): StatisticalPower {
  let concurrentDuplicatesInControl = 0;
  let faultWindowsHit = 0;
  for (const index of control) {
    const concurrent = findDuplicateJobs(index).filter((duplicate) => duplicate.class === "concurrent");
    concurrentDuplicatesInControl += concurrent.length;
    faultWindowsHit += countHit(judgedFaults(index), concurrent);
  }
  return assessStatisticalPower({ concurrentDuplicatesInControl, faultWindows: faultWindowsHit });
}

/**
 * Computes 95% upper confidence bounds for a lock's duplicate rate: per job, per job that ran during a fault, and per
 * period with an active fault.
 */
export function duplicateRateBounds(arm: string, rounds: readonly RoundIndex[]): DuplicateRateBounds {
  const perRound = rounds.map((index) => {
    const blamed = findDuplicateJobs(index).filter((duplicate) => duplicate.class !== "inherent");
    const faults = joinOverlapping(judgedFaults(index));
    const inFlight = (job: string) => ranDuringAny(faults, index, job);
    return {
      jobs: effectsByJob(index).size,
      duplicated: blamed.length,
      inFlight: [...effectsByJob(index).keys()].filter(inFlight).length,
      duplicatedInFlight: blamed.filter(({ job }) => inFlight(job)).length,
      windows: faults.length,
      windowsHit: countHit(faults, blamed),
    };
  });
  const rate = (seen: number, n: number) => ({ n, upper95: upperBound95(Math.min(seen, n), n) });
  const total = (measure: (round: (typeof perRound)[number]) => number) => sum(perRound, measure);
  const [jobs, duplicated] = [total((round) => round.jobs), total((round) => round.duplicated)];
  const [inFlight, hit] = [total((round) => round.inFlight), total((round) => round.duplicatedInFlight)];
  const [windows, withDuplicates] = [total((round) => round.windows), total((round) => round.windowsHit)];
  return {
    arm,
    jobs: { ...rate(duplicated, jobs), duplicated },
    jobsInFlightDuringFaults: { ...rate(hit, inFlight), duplicated: hit },
    faultWindows: { ...rate(withDuplicates, windows), withDuplicates },
  };
}

/**
 * Selects the faults that count towards a verdict: pauses, disconnections and key losses. If the round has none, milder
 * faults such as latency count. A failover that Sentinel made is part of the fault that caused it.
 */
function judgedFaults(index: RoundIndex): FaultWindow[][] {
  const isInjected = ({ injected }: FaultWindow): boolean => injected?.outcome !== "observed";
  const isSevere = (window: FaultWindow): boolean =>
    isInterruptingFault(window) || window.effects.takesKeys !== undefined;
  const severe = faultsOf(index, (window) => isInjected(window) && isSevere(window));
  return severe.length > 0 ? severe : faultsOf(index, isInjected);
}

/** Merges overlapping faults, which hit the same jobs and so count as one statistical sample. */
function joinOverlapping(faults: readonly FaultWindow[][]): FaultWindow[][] {
  const joined: FaultWindow[][] = [];
  let reachedNs = Number.NEGATIVE_INFINITY;
  for (const windows of faults.toSorted((a, b) => a[0]!.startNs - b[0]!.startNs)) {
    if (windows[0]!.startNs < reachedNs) joined.at(-1)!.push(...windows);
    else joined.push([...windows]);
    reachedNs = Math.max(reachedNs, ...windows.map(({ endNs }) => endNs));
  }
  return joined;
}

/** Groups the periods in which faults were active by fault id, so that a fault with several targets counts once. */
function faultsOf(index: RoundIndex, accept: (window: FaultWindow) => boolean): FaultWindow[][] {
  return [...Map.groupBy(faultWindows(index).filter(accept), ({ id }) => id).values()];
}

function countHit(faults: readonly FaultWindow[][], duplicates: readonly DuplicateJob[]): number {
  return faults.filter((windows) =>
    windows.some((window) => duplicates.some((duplicate) => overlapsInterval(window, ...lifeOf(duplicate)))),
  ).length;
}

/** The time from the arrival of a job to its last effect. A pause of the queue hits a job before its first delivery. */
function lifeOf({
  index,
  job,
  effects,
}: Pick<DuplicateJob, "index" | "job" | "effects">): [startNs: number, endNs: number] {
  const starts = effects.map(({ steps, startNs }) => steps?.deliver?.atNs ?? startNs);
  const arrivedNs = index.arrivals.get(job)?.invoke?.atNs ?? Number.POSITIVE_INFINITY;
  return [Math.min(arrivedNs, ...starts), Math.max(...effects.map(({ endNs }) => endNs))];
}

function ranDuringAny(faults: readonly FaultWindow[][], index: RoundIndex, job: string): boolean {
  const effects = effectsByJob(index).get(job);
  if (!effects) return false;
  const life = lifeOf({ index, job, effects });
  return faults.some((windows) => windows.some((window) => overlapsInterval(window, ...life)));
}
