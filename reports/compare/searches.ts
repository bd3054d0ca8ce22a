import type { CorrectnessChange } from "../../harness/results/compare-schema.ts";
import type { ExploreResult } from "../../harness/results/explore-schema.ts";
import { formatNumber, joinWithAnd, plural } from "../format.ts";

/** How long a fault may last before the lock fails (its safety margin), normalized for comparing two searches. */
interface Margin {
  what: string;
  shown: string;
  /** The safety margin in ms, negated where necessary so that a greater value is always better. */
  rankMs: number;
}

/**
 * The tolerance for comparing how long a fault may last before a lock fails. The search measures that in steps of this
 * size, and random packet delays can shift it by one step.
 */
const NOISE_MS = 50;

/**
 * Lists the changes in how long each fault may last before the lock fails. These times come from virtual time, so they
 * need no statistics.
 */
export function compareFaultTolerances(base: ExploreResult, head: ExploreResult): CorrectnessChange[] {
  const ofBase = marginsOf(base);
  return [...marginsOf(head)].flatMap(([fault, { what, shown, rankMs }]) => {
    const before = ofBase.get(fault);
    if (before === undefined || Math.abs(rankMs - before.rankMs) <= NOISE_MS) return [];
    const fails = rankMs < before.rankMs;
    return { change: fails ? "worsened" : "improved", group: head.lock, what, base: before.shown, head: shown, fails };
  });
}

/** The one fault for which a lower measurement is better: it is how long a killed worker's key stays locked. */
const KILL = "worker-kill";

const seconds = (ms: number): string => `${formatNumber(ms / 1e3, 2)} s`;

function marginsOf({ margins, ttlMs }: ExploreResult): Map<string, Margin> {
  const all = new Map<string, Margin>();
  if (margins.length === 0) return all;
  for (const { fault, standsMs, breaksMs } of margins) {
    const shown = `${seconds(standsMs)}${breaksMs === null ? " or more" : ""}`;
    all.set(fault, { what: `margin for ${fault}`, shown, rankMs: standsMs });
  }
  // If the search recorded no time for `worker-kill`, a killed worker's key stays locked for about the requested TTL.
  const leaseMs = all.get(KILL)?.rankMs;
  const shown = leaseMs === undefined ? `about ${seconds(ttlMs)}` : seconds(leaseMs);
  return all.set(KILL, { what: `wait after ${KILL}`, shown, rankMs: -(leaseMs ?? ttlMs) });
}

/** Warns about fault tolerances and defects that only one of two compared lock searches covered. */
export function warnOfUnequalSearchCoverage(base: ExploreResult, head: ExploreResult): string[] {
  return [...lacks("base", base, head), ...lacks("head", head, base)];
}

function lacks(side: string, own: ExploreResult, other: ExploreResult): string[] {
  const measured = marginsOf(own);
  const faults = other.margins.map(({ fault }) => fault).filter((fault) => !measured.has(fault));
  const { schedules } = own.tried;
  const late = other.defects.filter(
    ({ tag, inherent, foundAfter }) =>
      !inherent && foundAfter > schedules && !own.defects.some((one) => one.tag === tag),
  );
  return [
    ...(faults.length === 0
      ? []
      : [`Not compared: the ${side} run did not measure the lock's tolerance for ${joinWithAnd(faults)}.`]),
    ...late.map(
      ({ tag, foundAfter }) =>
        `The ${side} version may also have the defect "${tag}". Its search ran only ${plural(schedules, "schedule")}, and the other search needed ${formatNumber(foundAfter)} to find it.`,
    ),
  ];
}
