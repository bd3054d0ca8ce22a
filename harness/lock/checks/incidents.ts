// Records the root cause and the preceding faults of every violation, so that a bug which the user has accepted as
// known does not hide another bug with the same symptom.

import type { FaultEffects } from "../../contracts/fault.ts";
import { formatNanoseconds } from "../../core/words.ts";
import { faultWindows } from "../../history/fault-windows.ts";
import {
  GRANT_WITHOUT_KEY,
  KEYLESS_GRANT_TAGS,
  MISSING_TIMEOUT,
  nameRootCause,
  OVERLAP_SYMPTOM_TAGS,
} from "../../results/causes.ts";
import { deduplicateViolationIncidents, type ViolationIncident } from "../../verdict/incident.ts";
import type { Property } from "../../verdict/property.ts";
import type { ClassifiedAnomaly } from "./checker.ts";
import { findCausalLink } from "./findings.ts";
import { makesRedisUnavailable, wasPausedInAcquire } from "./grants-without-ok.ts";
import { onlyReordered } from "./held-replies.ts";

/**
 * How long after a Redis failure a lock may still fail open because of it, for example until its circuit breaker
 * closes.
 */
export const MAX_RECOVERY_MS = 5 * 60_000;

/**
 * Groups faults that a lock cannot tell apart. For example, a client timeout makes a delay look like an error, so both
 * are `redis-unavailable`.
 */
const FAULT_KINDS: Readonly<Record<string, (effects: FaultEffects) => unknown>> = {
  clock: ({ clock }) => clock,
  "lost-keys": ({ takesKeys }) => takesKeys,
  "lost-scripts": ({ forgetsScripts, server }) => forgetsScripts || server === "gone",
  "redis-unavailable": makesRedisUnavailable,
  "worker-exit": ({ worker }) => worker === "killed" || worker === "told to end",
  "worker-pause": ({ worker }) => worker === "stopped" || worker === "blocked",
};

/**
 * The most violations per class and round to trace to a cause, which takes quadratic time. The earliest are chosen,
 * because they follow the fewest faults.
 */
const MAX_TRACED = 200;

/**
 * Adds to each violated property its incidents: the distinct combinations of symptom, root cause and preceding faults.
 */
export function attachViolationCauses(rows: readonly Property[], cases: readonly ClassifiedAnomaly[]): Property[] {
  return rows.map((row) => {
    if (row.state !== "violated") return row;
    const own = cases.filter(
      ({ kind, property, round }) =>
        kind === "violation" && property === row.name && round.index.armRound.arm === row.arm,
    );
    const alike = Map.groupBy(own, ({ round, tag }) => `${round.index.armRound.round} ${tag}`);
    const traced = [...alike.values()].flatMap((same) => same.sort((a, b) => a.atNs - b.atNs).slice(0, MAX_TRACED));
    return own.length === 0
      ? row
      : { ...row, incidents: deduplicateViolationIncidents(traced.map((one) => toIncident(one, cases))) };
  });
}

function toIncident(found: ClassifiedAnomaly, cases: readonly ClassifiedAnomaly[]): ViolationIncident {
  const root = findRootCause(found, cases);
  const cause = hasHolderWithoutKey(root) ? GRANT_WITHOUT_KEY : nameRootCause(root.tag);
  const faults = listFaultKinds(found);
  const incident = { kind: found.tag, causes: [cause], faults, message: found.message() };
  if (!KEYLESS_GRANT_TAGS.includes(root.tag))
    return followsFromMissingTimeout(found, cases)
      ? { ...incident, causes: [...incident.causes, MISSING_TIMEOUT] }
      : incident;
  if (wasPausedInAcquire(root)) return { ...incident, faults: [...new Set([...faults, "redis-unavailable"])].sort() };
  const healthyNs = measureTimeSinceOutageNs(root);
  if (healthyNs <= MAX_RECOVERY_MS * 1e6) return incident;
  const message = `${incident.message} Redis had been working again for ${formatNanoseconds(healthyNs)}.`;
  return { ...incident, faults: ["redis-recovered"], message };
}

const STALL_TAGS = ["lost work: never executed", "liveness: no grant", "liveness: wedged worker"];

/** True for a call that hung for lack of a timeout, and for the work that stalled in the same round. */
const followsFromMissingTimeout = (found: ClassifiedAnomaly, cases: readonly ClassifiedAnomaly[]): boolean =>
  found.lacksTimeout ??
  (STALL_TAGS.includes(found.tag) &&
    cases.some(({ round, kind, lacksTimeout }) => round === found.round && kind === "violation" && lacksTimeout));

/**
 * The time from the end of the last Redis failure to the start of a violation's acquire. Zero if there was no such
 * failure.
 */
function measureTimeSinceOutageNs({ round, atNs, executions }: ClassifiedAnomaly): number {
  const endsNs = faultWindows(round.index).flatMap(({ effects, startNs, endNs }) =>
    startNs <= atNs && makesRedisUnavailable(effects) ? endNs : [],
  );
  return endsNs.length === 0 ? 0 : (executions[0]?.acquires[0]?.invoke?.atNs ?? atNs) - Math.max(...endsNs);
}

/** Finds the first event that went wrong, following only proven causal links. */
function findRootCause(found: ClassifiedAnomaly, cases: readonly ClassifiedAnomaly[]): ClassifiedAnomaly {
  const link = findCausalLink(found, cases);
  return link?.isProven ? findRootCause(link.reason, cases) : found;
}

/**
 * True for two holders without a known cause, if one of them had no key of its own. That does not prove a cause,
 * because a lock may keep its key for the next job. But known findings record such an overlap as a grant without a key.
 */
const hasHolderWithoutKey = ({ round, tag, executions }: ClassifiedAnomaly): boolean =>
  ["exclusion: broken promise", ...OVERLAP_SYMPTOM_TAGS].includes(tag) &&
  (round.isFollowed || (round.capabilities.isSimulated === true && round.entries.length === 0)) &&
  round.holds.some((hold) => executions.includes(hold.execution) && round.keysOf(hold).length < round.quorum);

/**
 * Lists the kinds of fault that began before the affected jobs ended. Healed faults are included, because harm can show
 * much later.
 */
function listFaultKinds({ round, atNs, executions }: ClassifiedAnomaly): string[] {
  const endNs = executions.reduce((latestNs, { last }) => Math.max(latestNs, last.atNs), atNs);
  const begun = faultWindows(round.index).filter((fault) => fault.startNs <= endNs && !onlyReordered(round, fault));
  const { arrivals = [] } = round.plan.rounds.find((one) => one.round === round.index.armRound.round) ?? {};
  return [
    ...(arrivals.some(({ durationUs }) => durationUs >= 1_000 * round.plan.ttlMs) ? ["long-job"] : []),
    ...(round.plan.job.name === "fails-once" ? ["job-error"] : []),
    ...Object.entries(FAULT_KINDS).flatMap(([name, has]) => (begun.some(({ effects }) => has(effects)) ? name : [])),
  ];
}
