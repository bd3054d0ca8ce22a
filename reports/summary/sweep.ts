import type {
  LockResult,
  ParameterSweep,
  SaturationPoint,
  SweepPoint,
  SweptOption,
} from "../../harness/results/lock-schema.ts";
import { groupSweepPointsByLock } from "../../harness/results/sweep.ts";
import { formatNumber, joinWithAnd, plural } from "../format.ts";
import { type Bottleneck, findBottleneck } from "./bottleneck.ts";

/** Formats a swept value with its unit: `1,000/s`, `4 workers`, `1 key`. */
export function formatSweptValue(of: SweptOption, value: number): string {
  if (of === "rate") return `${formatNumber(value, 2)}/s`;
  return plural(value, of === "keys" ? "key" : "worker");
}

/** Describes the highest sustained rate. */
export function formatHighestSustainedRate({ heldPerSecond, failedPerSecond }: SaturationPoint): string {
  if (heldPerSecond === null) return `less than ${formatSweptValue("rate", failedPerSecond ?? 0)}`;
  return `${failedPerSecond === null ? "at least " : ""}${formatSweptValue("rate", heldPerSecond)}`;
}

/** Groups a sweep's measurements by lock, with the no-lock baseline first. */
export const listSweepSeries = ({ points }: ParameterSweep): SweepPoint[][] =>
  [...groupSweepPointsByLock(points).values()].sort(
    (a, b) => Number(a[0]!.role === "lock") - Number(b[0]!.role === "lock"),
  );

/** The one-line verdict of a `harness lock --sweep` report. @param nameArm returns the display name of a lock or baseline */
export function sweepHeadline(sweep: ParameterSweep, nameArm: (point: SweepPoint) => string): string {
  const arms = listSweepSeries(sweep).map(([first]) => first!);
  const locks = arms.filter(({ role }) => role === "lock");
  if (sweep.knees === undefined) {
    const values = sweep.points.map(({ value }) => value);
    const range = `${formatNumber(Math.min(...values))} to ${formatSweptValue(sweep.of, Math.max(...values))}`;
    return `The performance of ${locks.length > 3 ? plural(locks.length, "lock") : joinWithAnd(locks.map(nameArm))} was measured with ${range}.`;
  }
  const held = [...locks, ...arms.filter(({ role }) => role === "control")].flatMap((point) => {
    const knee = sweep.knees?.find(({ arm }) => arm === point.name);
    return knee
      ? `${formatHighestSustainedRate(knee)} ${point.role === "lock" ? `with ${nameArm(point)}` : "without a lock"}`
      : [];
  });
  // Say if the machine was the bottleneck, so that readers do not take the rates as a ranking of the locks.
  const isBusy = sweep.knees.some((knee) => findBottleneckAtSaturation(sweep, knee)?.what === "machine");
  return `Highest sustained rate${isBusy ? ", with the machine at its limit" : ""}: ${joinWithAnd(held)}.`;
}

/** A lock's highest sustained rate counts as equal to the baseline's within this factor, which is the sweep's resolution. */
const SAME_KNEE = 1.1;

/** The bottleneck at the first unsustained rate, unless it was the lock itself. */
export function findBottleneckAtSaturation(
  { points, knees = [] }: ParameterSweep,
  { arm, failedPerSecond }: SaturationPoint,
): Bottleneck | undefined {
  const failed = points.find(({ name, value }) => name === arm && value === failedPerSecond);
  if (failed === undefined) return undefined;
  const measured = findBottleneck(failed);
  if (measured) return measured;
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
  const load =
    config.rate === "max"
      ? "as fast as possible"
      : `jobs of ${config.jobTime}${of === "rate" ? "" : ` at ${config.rate}`}`;
  const keys = plan.hotKeys && of !== "keys" ? ` on ${plural(plan.hotKeys.count, "key")}` : "";
  const hold = plan.hotKeys ? `, held for ${config.hold}` : "";
  return `A sweep of ${of} in ${steps} of ${rounds}: ${workers} with concurrency ${config.concurrency}, ${load}${keys}${hold}`;
}
