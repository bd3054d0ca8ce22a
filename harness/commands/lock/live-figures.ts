// Words the live figures of a real lock run for its progress line.
import { formatMs, formatNumber } from "../../../reports/format.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { MAIN_BASELINE } from "../../lock/plan/plain-handler.ts";
import type { LiveFigures } from "../../lock/run/live-figures.ts";
import { hasEnoughSamples, quantile, sorted } from "../../statistics/quantiles.ts";

const ACTIVE_FAULTS: Readonly<Record<string, string>> = {
  "redis-pause": "Redis is paused",
  "worker-stop": "a worker is paused",
  partition: "Redis is cut off",
};

export function describeLiveFigures({ arms }: LockPlan, figures: LiveFigures): string[] {
  const { jobsPerMinute, acquiresMs, duplicates, faults } = figures;
  const active = faults.map((name) => ACTIVE_FAULTS[name] ?? name);
  const withoutLock = duplicates.get(MAIN_BASELINE);
  if (jobsPerMinute === undefined)
    return [...(withoutLock ? [`duplicates without a lock: ${formatNumber(withoutLock)}`] : []), ...active];
  const ofLocks = arms.filter(({ role }) => role === "lock").map(({ name }) => formatNumber(duplicates.get(name)));
  const baseline = withoutLock === undefined ? "" : ` (no lock: ${formatNumber(withoutLock)})`;
  return [
    `${formatNumber(Number(jobsPerMinute.toPrecision(3)))} jobs/min`,
    `recent acquires ${describeLatency(acquiresMs)}`,
    `duplicates ${ofLocks.join(" and ")}${baseline}`,
    ...active,
  ];
}

function describeLatency(acquiresMs: readonly number[]): string {
  const values = sorted(acquiresMs);
  const tail = [99, 90].filter((percentile) => hasEnoughSamples(values.length, percentile / 100)).slice(0, 1);
  return [50, ...tail].map((percentile) => `p${percentile} ${formatMs(quantile(values, percentile / 100))}`).join(", ");
}
