import { formatDurationMs } from "../../harness/core/config/units.ts";
import type { AssertionResult } from "../../harness/results/assertion-schema.ts";
import { hasGrowingBacklog } from "../../harness/results/backlog.ts";
import {
  type ChosenTtl,
  isSweepOfServers,
  isSweptUnderFaults,
  type LockResult,
  type ParameterSweep,
  type SaturationPoint,
  type SweepPoint,
  type SweptOption,
} from "../../harness/results/lock-schema.ts";
import { findMissedLimit, flagOfSweep, groupSweepPointsByLock } from "../../harness/results/sweep.ts";
import { escapeAndTruncate, formatDuration, formatNumber, joinWithAnd, plural } from "../format.ts";
import { type Bottleneck, findBottleneck } from "./bottleneck.ts";

/** The swept options whose values are not times: how a value is written, and what the axis is called. */
const COUNTED: Partial<Record<SweptOption, { format(value: number): string; axis: string }>> = {
  rate: { format: (value) => `${formatNumber(value, 2)}/s`, axis: "jobs offered a second" },
  workers: { format: (value) => plural(value, "worker"), axis: "workers" },
  concurrency: { format: (value) => `concurrency ${formatNumber(value)}`, axis: "concurrency" },
  keys: { format: (value) => plural(value, "key"), axis: "keys" },
};

/** Formats a swept value with its unit: `1,000/s`, `4 workers`, `15s`. */
export const formatSweptValue = (of: SweptOption, value: number): string =>
  COUNTED[of]?.format(value) ?? formatDurationMs(value);

/** Names the value at which a point was measured: `1,000/s`, `cluster`, `Valkey 9.1.0`. */
export const formatSweepPoint = (of: SweptOption, { servers, value }: SweepPoint): string =>
  servers ? escapeAndTruncate(servers.name, 60) : formatSweptValue(of, value);

/** Formats a swept value for an axis that `nameSweptOption` labels. */
export const formatSweptTick = (of: SweptOption, value: number): string =>
  COUNTED[of] ? formatNumber(value, 2) : formatDurationMs(value);

export const nameSweptOption = (of: SweptOption): string => COUNTED[of]?.axis ?? flagOfSweep(of);

/** Names one step of a sweep, so that it can stand alone: `4 workers`, `--ttl 15s`. */
export const formatSweepStep = (of: SweptOption, value: number): string =>
  `${COUNTED[of] ? "" : `${flagOfSweep(of)} `}${formatSweptValue(of, value)}`;

/** The note below the plan that `--dry-run` prints for a sweep. */
export function describeSweepPlan({
  of,
  values,
  names,
}: {
  of: SweptOption;
  values: readonly number[] | undefined;
  names?: readonly string[] | undefined;
}): string {
  const others = values?.slice(1).map((value) => names?.[value] ?? formatSweptValue(of, value));
  return `This is the first step of the sweep.${others ? ` It continues with ${joinWithAnd(others)}.` : ""}`;
}

/** Whether a lock's rate search ended at a step whose missed limit the machine could explain. */
export function endsAtUnclearStep(sweep: ParameterSweep, knee: SaturationPoint): boolean {
  const point = findFailedPoint(sweep, knee);
  return point !== undefined && !hasGrowingBacklog(point) && findMissedLimit(point)?.state === "not tested";
}

/** Describes the highest sustained rate. An unclear step is no upper bound. */
export function formatHighestSustainedRate(sweep: ParameterSweep, knee: SaturationPoint): string {
  const { heldPerSecond, failedPerSecond } = knee;
  const isOpen = failedPerSecond === null || endsAtUnclearStep(sweep, knee);
  if (heldPerSecond !== null) return `${isOpen ? "at least " : ""}${formatSweptValue("rate", heldPerSecond)}`;
  return isOpen ? "an unknown rate" : `less than ${formatSweptValue("rate", failedPerSecond)}`;
}

/** Groups a sweep's measurements by lock, with the no-lock baseline first. */
export const listSweepSeries = ({ points }: ParameterSweep): SweepPoint[][] =>
  [...groupSweepPointsByLock(points).values()].sort(
    (a, b) => Number(a[0]!.role === "lock") - Number(b[0]!.role === "lock"),
  );

/**
 * The one-line verdict of a `harness lock --sweep` report.
 * @param nameArm returns the display name of a lock or baseline
 */
export function sweepHeadline(sweep: ParameterSweep, nameArm: (point: SweepPoint) => string): string {
  const arms = listSweepSeries(sweep).map(([first]) => first!);
  const locks = arms.filter(({ role }) => role === "lock");
  if (sweep.ttls) return recommendTtls(sweep, sweep.ttls, nameArm);
  if (sweep.knees === undefined) {
    const steps = [...new Set(sweep.points.map(({ value }) => value))];
    const who = locks.length > 3 ? plural(locks.length, "lock") : joinWithAnd(locks.map(nameArm));
    if (isSweepOfServers(sweep.of)) {
      const servers = new Set(sweep.points.map((point) => formatSweepPoint(sweep.of, point)));
      return `No check failed for ${who} with ${joinWithAnd([...servers])}.`;
    }
    const range = `from ${formatSweepStep(sweep.of, steps[0]!)} to ${formatSweptValue(sweep.of, steps.at(-1)!)}`;
    return isSweptUnderFaults(sweep.of)
      ? `No check failed for ${who} in ${plural(steps.length, "step")}, ${range}.`
      : `The performance of ${who} was measured ${range}.`;
  }
  if (sweep.points.some(({ assertions }) => assertions)) return describeCapacities(sweep, locks, nameArm);
  const held = [...locks, ...arms.filter(({ role }) => role === "control")].flatMap((point) => {
    const knee = sweep.knees?.find(({ arm }) => arm === point.name);
    return knee
      ? `${formatHighestSustainedRate(sweep, knee)} ${point.role === "lock" ? `with ${nameArm(point)}` : "without a lock"}`
      : [];
  });
  // Say if the machine was the bottleneck, so that readers do not take the rates as a ranking of the locks.
  const isBusy = sweep.knees.some((knee) => findBottleneckAtSaturation(sweep, knee)?.what === "machine");
  return `Highest sustained rate${isBusy ? ", with the machine at its limit" : ""}: ${joinWithAnd(held)}.`;
}

/** Says of each lock the highest rate that kept every limit, and what ended the search. */
function describeCapacities(
  sweep: ParameterSweep,
  locks: readonly SweepPoint[],
  nameArm: (point: SweepPoint) => string,
): string {
  const sentences = locks.flatMap((point) => {
    const knee = sweep.knees?.find(({ arm }) => arm === point.name);
    if (!knee) return [];
    const capacity = `${nameArm(point)} keeps your limits up to ${formatHighestSustainedRate(sweep, knee)}.`;
    if (knee.failedPerSecond === null) return capacity;
    const at = `At ${formatSweptValue("rate", knee.failedPerSecond)}`;
    const [missed, bottleneck] = [findEndingLimit(sweep, knee), findBottleneckAtSaturation(sweep, knee)];
    if (missed) return `${capacity} ${at}, it misses ${escapeAndTruncate(missed.text)}.`;
    if (!bottleneck) return `${capacity} ${at}, its backlog grows.`;
    return `${capacity} ${at}, the ${bottleneck.what} ended the search, so the lock may reach more.`;
  });
  return sentences.join(" ");
}

const findFailedPoint = (
  { points }: ParameterSweep,
  { arm, failedPerSecond }: SaturationPoint,
): SweepPoint | undefined => points.find(({ name, value }) => name === arm && value === failedPerSecond);

/** The limit that ended a lock's rate search. Undefined if the backlog or the machine ended it. */
export function findEndingLimit(sweep: ParameterSweep, knee: SaturationPoint): AssertionResult | undefined {
  return findFailedPoint(sweep, knee)?.assertions?.find(({ state }) => state === "violated");
}

/** Recommends the TTL of the first lock, which the user asked about, and names those of the others. */
function recommendTtls(
  { points }: ParameterSweep,
  ttls: readonly ChosenTtl[],
  nameArm: (point: SweepPoint) => string,
): string {
  const sentences = ttls.flatMap(({ arm, ttlMs }, index) => {
    const point = points.find(({ name, value }) => name === arm && value === ttlMs);
    if (!point) return [];
    const [step, waitMs] = [formatSweepStep("ttl", point.value), point.leases?.crashWait.maxMs];
    const wait = waitMs ? `, and a job waits up to ${formatDuration(waitMs)} after a crash` : "";
    return index === 0
      ? `Use ${step} with ${nameArm(point)}. Then no lease expires early${wait}.`
      : `With ${nameArm(point)}, ${step} is enough${wait}.`;
  });
  return sentences.join(" ");
}

/**
 * A lock's highest sustained rate counts as equal to the baseline's within this factor, which is the sweep's
 * resolution.
 */
const SAME_KNEE = 1.1;

/** The bottleneck at the first unsustained rate, unless it was the lock itself. */
export function findBottleneckAtSaturation(sweep: ParameterSweep, knee: SaturationPoint): Bottleneck | undefined {
  const { points, knees = [] } = sweep;
  const failed = findFailedPoint(sweep, knee);
  if (failed === undefined || findEndingLimit(sweep, knee)) return undefined;
  const measured = findBottleneck(failed);
  if (measured) return measured;
  const unclear = findMissedLimit(failed);
  if (unclear)
    return { what: "machine", why: `its delays could explain why ${escapeAndTruncate(unclear.text)} was missed` };
  if (failed.role === "control") return { what: "harness", why: "its queue and workers cannot handle a higher rate" };
  const control = points.find(({ role }) => role === "control");
  const withoutLock = knees.find((knee) => knee.arm === control?.name)?.failedPerSecond ?? Number.POSITIVE_INFINITY;
  if (withoutLock > SAME_KNEE * failed.value) return undefined;
  return { what: "harness", why: `without a lock, the backlog grew at ${formatSweptValue("rate", withoutLock)}` };
}

/** Describes a `--sweep` run in one line, including its steps, rounds and workers. */
export function describeSweep({ config, plan }: LockResult, { of, points }: ParameterSweep): string {
  const rounds = plural(Math.max(0, ...points.map(({ rounds }) => rounds.length)), "round");
  const steps = plural(new Set(points.map(({ value }) => value)).size, "step");
  const workers = of === "workers" ? "workers" : `${config.workers} workers`;
  const concurrency = of === "concurrency" ? "" : ` with concurrency ${config.concurrency}`;
  const load =
    config.rate === "max"
      ? "as fast as possible"
      : `jobs${of === "jobTime" ? "" : ` of ${config.jobTime}`}${of === "rate" ? "" : ` at ${config.rate}`}`;
  const keys = plan.hotKeys && of !== "keys" ? ` on ${plural(plan.hotKeys.count, "key")}` : "";
  const shared =
    (of === "rate" || (isSweepOfServers(of) && !plan.hotKeys)) && (config.keys ?? "per-job") !== "per-job"
      ? ` with --keys ${config.keys}`
      : "";
  const latency = of === "rate" && plan.profile !== "none" && config.faults ? `, under ${config.faults}` : "";
  const hold = plan.hotKeys && of !== "hold" ? `, held for ${config.hold}` : "";
  return `A sweep of ${flagOfSweep(of)} in ${steps} of ${rounds}: ${workers}${concurrency}, ${load}${keys}${shared}${hold}${latency}`;
}
