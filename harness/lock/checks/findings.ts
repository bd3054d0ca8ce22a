import type { Diagnosis, Finding } from "../../contracts/check.ts";
import { maxBy } from "../../core/collections.ts";
import { isProvenCause, KEYLESS_GRANT_TAGS } from "../../results/causes.ts";
import { type ClassifiedAnomaly, observation, provenCause } from "./checker.ts";
import { CLIENT_DEFECT_TAG } from "./client-defect.ts";
import { buildFindingTimeline, stderrOf } from "./evidence.ts";
import { mayFollowGrant } from "./grants-without-ok.ts";
import { lockCallTimeLimitNs } from "./hang.ts";

/**
 * Merges each lock's anomalies into one finding per class. A warning that explains a violation is listed with the
 * violations.
 */
export function groupAnomaliesIntoFindings(
  cases: readonly ClassifiedAnomaly[],
): Record<"findings" | "warnings" | "limits", Finding[]> {
  const idOf = ({ round, tag, kind, limit }: ClassifiedAnomaly) =>
    `${round.index.armRound.arm}\n${tag}\n${kind}\n${limit}`;
  const groups = Map.groupBy(cases, idOf);
  const shown = new Map([...groups].map(([id, group]) => [id, maxBy(group, ({ weight = 0 }) => weight)]));
  const explaining = new Set<string>();
  for (const violation of [...shown.values()].filter(({ kind }) => kind === "violation")) {
    for (let link = findCausalLink(violation, cases); link; link = findCausalLink(link.reason, cases)) {
      // A cause may have occurred many times. Show the occurrence that led to the reported violation.
      if (!explaining.has(idOf(link.reason))) shown.set(idOf(link.reason), link.reason);
      explaining.add(idOf(link.reason));
    }
  }
  const sorted = { findings: [] as Finding[], warnings: [] as Finding[], limits: [] as Finding[] };
  for (const [id, one] of shown) {
    const list =
      one.kind === "limit" ? "limits" : one.kind === "violation" || explaining.has(id) ? "findings" : "warnings";
    sorted[list].push(toFinding(one, groups.get(id)!.length, cases));
  }
  return sorted;
}

function toFinding(shown: ClassifiedAnomaly, count: number, cases: readonly ClassifiedAnomaly[]): Finding {
  const { round, tag, kind, property, limit } = shown;
  const [check = "", name = ""] = tag.split(": ");
  const reason = findCausalLink(shown, cases)?.reason;
  return {
    check,
    class: name,
    arm: round.index.armRound.arm,
    count,
    ...(round.capabilities.holders > 1 && { title: shown.text.title.replace(/^Two (?=.* held)/, "Too many ") }),
    message: shown.message(),
    ...(shown.blockedNs !== undefined && { blockedMs: Math.round(shown.blockedNs / 1e6) }),
    inherent: kind === "limit" || undefined,
    kind,
    property,
    limit,
    causedBy: reason?.tag,
    beganWith: shown.beganWith,
    diagnosis: diagnosisOf(shown, cases),
    ...(kind === "violation" && stderrOf(round, shown)),
    evidence: buildFindingTimeline(round, shown),
  };
}

interface CausalLink {
  reason: ClassifiedAnomaly;
  /**
   * True if the cause came first and shares a job execution with its consequence. Sharing only the lock is not proof.
   */
  isProven: boolean;
}

/**
 * True if a leftover Redis key disappeared too early to have blocked a lock call at `laterNs`: by more than the call's
 * time limit.
 */
const isLongGone = ({ kind, atNs, blockedNs, round }: ClassifiedAnomaly, laterNs: number): boolean =>
  kind === "warning" && blockedNs !== undefined && laterNs - (atNs + blockedNs) > lockCallTimeLimitNs(round);

/**
 * Finds an earlier event that explains whatever goes wrong in a job afterwards: its client's defect, or a grant without
 * an OK.
 */
function findFirstWrongEvent(
  found: ClassifiedAnomaly,
  cases: readonly ClassifiedAnomaly[],
): ClassifiedAnomaly | undefined {
  if (found.kind === "limit" || found.tag === CLIENT_DEFECT_TAG) return undefined;
  const findEarlier = (tags: readonly string[]): ClassifiedAnomaly | undefined =>
    cases.find(
      ({ tag, kind, atNs, executions }) =>
        kind !== "limit" &&
        tags.includes(tag) &&
        atNs <= found.atNs + found.round.errorNs &&
        executions.some((execution) => found.executions.includes(execution)),
    );
  return findEarlier([CLIENT_DEFECT_TAG]) ?? (mayFollowGrant(found) ? findEarlier(KEYLESS_GRANT_TAGS) : undefined);
}

/**
 * Finds the anomaly that caused this one. `followsFrom` lists the possible causes, and the history shows whether one
 * applies.
 */
export function findCausalLink(found: ClassifiedAnomaly, cases: readonly ClassifiedAnomaly[]): CausalLink | undefined {
  const { round, text, executions, atNs } = found;
  const first = findFirstWrongEvent(found, cases);
  if (first) return { reason: first, isProven: true };
  const candidates = (text.followsFrom ?? []).flatMap((name) =>
    cases.filter(
      (other) =>
        other.round === round &&
        !isLongGone(other, atNs) &&
        (other.tag === name || other.tag.startsWith(`${name}: `)) &&
        (other.kind === "limit") === (found.kind === "limit"),
    ),
  );
  const isEarlier = (other: ClassifiedAnomaly) => other.atNs <= atNs + round.errorNs;
  const sharing = candidates.filter((other) => other.executions.some((execution) => executions.includes(execution)));
  // Prefer a violation to a warning as the cause.
  const proof = sharing.find((other) => isEarlier(other) && other.kind !== "warning") ?? sharing.find(isEarlier);
  if (proof) return { reason: proof, isProven: true };
  const isOfSameLock = (other: ClassifiedAnomaly) =>
    other.executions[0]?.key === executions[0]?.key && isEarlier(other);
  const hasOwnCause = isProvenCause(found.diagnosis?.()) || text.fix !== undefined;
  const reason = sharing[0] ?? (hasOwnCause ? undefined : candidates.find(isOfSameLock));
  return reason && { reason, isProven: false };
}

/**
 * Finds an anomaly's cause and fix. A finding class with a `fix` is a root cause. Any other needs a diagnosis from the
 * anomaly itself or from its chain of causes.
 */
function diagnosisOf(found: ClassifiedAnomaly, cases: readonly ClassifiedAnomaly[]): Diagnosis | undefined {
  const { why, fix } = found.text;
  const own = found.diagnosis ? found.diagnosis() : fix === undefined ? undefined : provenCause(why, fix);
  const link = findCausalLink(found, cases);
  if (!link || (isProvenCause(own) && !link.isProven)) return own;
  const deeper = diagnosisOf(link.reason, cases);
  if (!deeper && own) return own;
  const inherited = deeper ?? provenCause(`${link.reason.text.title}.`);
  return link.isProven || inherited.isObservation
    ? inherited
    : observation(`${inherited.cause} The history does not show whether that caused this failure.`, inherited.fix);
}
