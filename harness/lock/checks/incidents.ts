// Records the root cause and the preceding faults of every violation, so that a bug which the user has accepted as known does not
// hide another bug with the same symptom.

import type { FaultEffects } from "../../contracts/fault.ts";
import { groupBy } from "../../core/collections.ts";
import { formatNanoseconds } from "../../core/words.ts";
import { type FaultWindow, faultWindows } from "../../history/fault-windows.ts";
import { GRANT_WITHOUT_KEY, KEYLESS_GRANT_TAGS, MISSING_TIMEOUT, OVERLAP_SYMPTOM_TAGS } from "../../results/causes.ts";
import { deduplicateViolationIncidents, type ViolationIncident } from "../../verdict/incident.ts";
import type { Property } from "../../verdict/property.ts";
import { type ClassifiedAnomaly, findCausalLink } from "./findings.ts";
import { onlyReordered } from "./held-replies.ts";
import type { LockHold } from "./holds.ts";

/** How long after a Redis failure a lock may still fail open because of it, for example until its circuit breaker closes. */
export const MAX_RECOVERY_MS = 5 * 60_000;

const makesRedisUnavailable = ({ server, link, holdsReplies }: FaultEffects): boolean =>
  Boolean(server || link || holdsReplies);

/**
 * Groups faults that a lock cannot tell apart. For example, a client timeout makes a delay look like an error, so both are
 * `redis-unavailable`.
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
 * The most violations per class and round to trace to a cause, which takes quadratic time. The earliest are chosen, because they
 * follow the fewest faults.
 */
const MAX_TRACED = 200;

/** Adds to each violated property its incidents: the distinct combinations of symptom, root cause and preceding faults. */
export function attachViolationCauses(rows: readonly Property[], cases: readonly ClassifiedAnomaly[]): Property[] {
  return rows.map((row) => {
    if (row.state !== "violated") return row;
    const own = cases.filter(
      ({ kind, property, round }) =>
        kind === "violation" && property === row.name && round.index.armRound.arm === row.arm,
    );
    const alike = groupBy(own, ({ round, tag }) => `${round.index.armRound.round} ${tag}`);
    const traced = [...alike.values()].flatMap((same) => same.sort((a, b) => a.atNs - b.atNs).slice(0, MAX_TRACED));
    return own.length === 0
      ? row
      : { ...row, incidents: deduplicateViolationIncidents(traced.map((one) => toIncident(one, cases))) };
  });
}

function toIncident(found: ClassifiedAnomaly, cases: readonly ClassifiedAnomaly[]): ViolationIncident {
  const incident = { kind: found.tag, causes: [findCause(found, cases)] };
  if (followsFromMissingTimeout(found, cases))
    return {
      ...incident,
      causes: [...incident.causes, MISSING_TIMEOUT],
      faults: listFaultKinds(found),
      message: found.message(),
    };
  const healthyNs = KEYLESS_GRANT_TAGS.includes(found.tag) ? measureTimeSinceOutageNs(found) : 0;
  if (healthyNs <= MAX_RECOVERY_MS * 1e6)
    return { ...incident, faults: listFaultKinds(found), message: found.message() };
  const message = `${found.message()} Redis had been working again for ${formatNanoseconds(healthyNs)}.`;
  return { ...incident, faults: ["redis-recovered"], message };
}

const STALL_TAGS = ["lost work: never executed", "liveness: no grant", "liveness: wedged worker"];

/** True for a call that hung for lack of a timeout, and for the work that stalled in the same round. */
const followsFromMissingTimeout = (found: ClassifiedAnomaly, cases: readonly ClassifiedAnomaly[]): boolean =>
  found.lacksTimeout ??
  (STALL_TAGS.includes(found.tag) &&
    cases.some(({ round, kind, lacksTimeout }) => round === found.round && kind === "violation" && lacksTimeout));

/** The time from the end of the last Redis failure to the start of a violation's acquire. Zero if there was no such failure. */
function measureTimeSinceOutageNs({ round, atNs, executions }: ClassifiedAnomaly): number {
  const endsNs = faultWindows(round.index).flatMap(({ effects, startNs, endNs }) =>
    startNs <= atNs && makesRedisUnavailable(effects) ? endNs : [],
  );
  return endsNs.length === 0 ? 0 : (executions[0]?.acquires[0]?.invoke?.atNs ?? atNs) - Math.max(...endsNs);
}

/** Returns the root cause's tag, following only proven causal links. */
function findCause(found: ClassifiedAnomaly, cases: readonly ClassifiedAnomaly[]): string {
  if (KEYLESS_GRANT_TAGS.includes(found.tag)) return GRANT_WITHOUT_KEY;
  const link = findCausalLink(found, cases);
  if (link?.isProven) return findCause(link.reason, cases);
  const isFromOutage = found.tag.startsWith("exclusion: ") && hasHolderFromOutage(found, cases);
  return isFromOutage || showsGrantWithoutKey(found) ? GRANT_WITHOUT_KEY : found.tag;
}

const showsGrantWithoutKey = (found: ClassifiedAnomaly): boolean =>
  KEYLESS_GRANT_TAGS.includes(found.tag) ||
  (["exclusion: broken promise", ...OVERLAP_SYMPTOM_TAGS].includes(found.tag) && hasHolderWithoutKey(found));

/**
 * True if a holder acquired the lock during an outage in which the lock is known to have granted without writing a key. The trace
 * may attribute another job's key to such a holder, which falsely suggests a shared token or an early release.
 */
function hasHolderFromOutage(found: ClassifiedAnomaly, cases: readonly ClassifiedAnomaly[]): boolean {
  const { round } = found;
  const outagesAtGrants = (one: ClassifiedAnomaly): FaultWindow[] =>
    holdsOf(one)
      .flatMap(({ acquire, startNs, execution }) =>
        round.faultsDuring({ startNs: acquire.invoke?.atNs ?? startNs, endNs: startNs }, execution.worker),
      )
      .filter(({ effects }) => effects.link || effects.server);
  const outages = outagesAtGrants(found);
  return (
    outages.length > 0 &&
    cases.some(
      (other) =>
        other.round === round &&
        showsGrantWithoutKey(other) &&
        outagesAtGrants(other).some((one) => outages.includes(one)),
    )
  );
}

const holdsOf = ({ round, executions }: ClassifiedAnomaly): LockHold[] =>
  executions.flatMap((execution) =>
    round.holdsNamed(execution.key ?? "").filter((hold) => hold.execution === execution),
  );

/**
 * True if a worker held the lock although it had written its key to fewer than a majority of the servers. This alone is not always a
 * violation, because a lock may pass an existing key to the next holder.
 */
function hasHolderWithoutKey(found: ClassifiedAnomaly): boolean {
  const { round } = found;
  // A missing key is evidence only if the trace tracks the lock's keys. A simulated run without any key also qualifies, because
  // Redis may have refused all writes.
  const areKeysKnown = round.isFollowed || (round.capabilities.isSimulated === true && round.entries.length === 0);
  return areKeysKnown && holdsOf(found).some((hold) => round.keysOf(hold).length < round.quorum);
}

/** Lists the kinds of fault that began before the affected jobs ended. Healed faults are included, because harm can show much later. */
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
