import type { Finding } from "../../contracts/check.ts";
import {
  beginAlike,
  findingTag,
  isProvenCause,
  KEYLESS_GRANT_TAGS,
  OVERLAP_SYMPTOM_TAGS,
} from "../../results/causes.ts";
import { CLIENT_DEFECT_TAG } from "../checks/client-defect.ts";
import { findingClassOf } from "../checks/registry.ts";
import { outlivesLease, type Schedule } from "./schedule.ts";

// One bug in a lock can have several symptoms, and the checks do not always see their cause. These rules let the search
// report the bug once.

/** The findings that share a root cause, and the schedule that produced them. */
export interface FindingGroup {
  /** The tag of the root-cause finding. */
  tag: string;
  findings: readonly Finding[];
  schedule: Schedule;
}

/** True if `seen` is only another symptom of the `known` defect. */
export function isSymptomOfSameBug(seen: FindingGroup, known: FindingGroup): boolean {
  // A client library's defect is not the lock's, even if it does the same harm.
  if (seen.tag === CLIENT_DEFECT_TAG) return false;
  return (
    beginAlike(rootOf(seen), rootOf(known)) ||
    isConsequence(seen, known) ||
    hasSameFix(seen, known) ||
    (waitsForServers(known) && waitsForServers(seen)) ||
    MISTAKES.some(({ tags, explains }) => hasRoot(known, ...tags) && explains(seen, known))
  );
}

/**
 * True if a warning says nothing that the defect does not. A warning about another mistake stays, even if it has the
 * same check.
 */
export const isCoveredByDefect = (warning: FindingGroup, defect: FindingGroup): boolean =>
  defect.findings.some((finding) => beginAlike(rootOf(warning), finding)) ||
  hasFinding(defect, ...reasonsOf(warning)) ||
  hasSameFix(warning, defect);

/**
 * True if a job outlived its lease. No lock can prevent that, so it is reported once, whatever the cause and the
 * symptom.
 */
export const isCausedByExpiredLease = (seen: FindingGroup): boolean =>
  findingClassOf(rootOf(seen))?.outlivedLease === true || OVERLAP_SYMPTOM_TAGS.includes(seen.tag);

/** True if the finding may be only a symptom of another bug, which a different schedule could reveal. */
export const mayBeSymptomOfOtherBug = (seen: FindingGroup): boolean =>
  reasonsOf(seen).length > 0 || rootOf(seen).kind === "warning";

/** True if both findings have a proven cause, and the same fix. */
function hasSameFix(seen: FindingGroup, known: FindingGroup): boolean {
  const [one, other] = [seen, known].map((each) => rootOf(each).diagnosis);
  return isProvenCause(one) && isProvenCause(other) && one?.fix !== undefined && one.fix === other?.fix;
}

export const hasProvenCause = (seen: FindingGroup): boolean => isProvenCause(rootOf(seen).diagnosis);

/** True if `other` violates the check that `seen` does, for the same jobs. */
export function hasSameHarm(seen: FindingGroup, other: FindingGroup): boolean {
  const identify = ({ check, evidence }: Finding): string =>
    `${check} ${[...new Set(evidence.flatMap(({ job }) => job ?? []))].sort()}`;
  return other.findings.some((finding) => identify(finding) === identify(rootOf(seen)));
}

function isConsequence(seen: FindingGroup, known: FindingGroup): boolean {
  // Mutual exclusion can fail for several independent reasons, so such a finding is not assumed to be a consequence.
  if (hasRoot(seen, "exclusion")) return false;
  // A failure without faults cannot follow from a bug that needs a fault. Likewise, a clock bug explains only schedules
  // with a clock fault.
  if (seen.schedule.faults.length === 0 && known.schedule.faults.length > 0) return false;
  if (hasRoot(known, "exclusion: worker's clock") && !hasFault(seen, "worker-clock")) return false;
  if (hasFinding(known, seen.tag, ...reasonsOf(seen))) return true;
  // A known bug that needs no fault can appear in any schedule. Attribute these findings to it if it has all their
  // violations, ignoring warnings.
  const harm = seen.findings.filter(({ kind }) => kind !== "warning");
  return known.schedule.faults.length === 0 && harm.every((finding) => hasFinding(known, findingTag(finding)));
}

/** Bugs with many symptoms. Each explains a finding only if the schedule has the condition that triggers the bug. */
const MISTAKES: readonly { tags: readonly string[]; explains(seen: FindingGroup, known: FindingGroup): boolean }[] = [
  {
    tags: ["exclusion: worker's clock"],
    explains: (seen) => hasFault(seen, "worker-clock") && !hasRoot(seen, "fencing", "hang", "hygiene"),
  },
  {
    tags: KEYLESS_GRANT_TAGS,
    explains: (seen, known) =>
      hasFinding(seen, ...KEYLESS_GRANT_TAGS) ||
      // A lock that ignores a refusal does so in every schedule, but the checks cannot prove it if the key is the
      // worker's own, or that of a dead holder.
      (known.schedule.faults.length === 0 && hasRoot(seen, "exclusion: broken promise") && !rootOf(seen).diagnosis),
  },
  {
    tags: ["exclusion: same holder"],
    // With jobs longer than the lease, an overlap may instead come from a separate renewal bug.
    explains: (seen) =>
      seen.schedule.concurrency !== undefined &&
      hasRoot(seen, "ownership", seen.schedule.jobs.some(outlivesLease) ? "exclusion: released early" : "exclusion"),
  },
  {
    tags: ["exclusion: released early"],
    explains: (seen) =>
      // Attribute two holders after a DEL to the known early release, because the checks cannot always tell who deleted
      // the key.
      (hasRoot(seen, "exclusion: broken promise") && showsDeletion(seen)) ||
      // A lock that does not await the job also crashes on the job's error. If Redis returned errors, those could be
      // the cause instead, unless the crash quotes the job's error.
      (hasRoot(seen, "hygiene: unplanned exit") &&
        (!hasErrors(seen) || rootOf(seen).message.includes("the job was not done"))),
  },
  {
    tags: ["ownership: deleted"],
    // If two jobs of one worker acquire at once, the checks cannot tell whose key a third job's release deleted.
    explains: (seen) =>
      hasRoot(seen, "exclusion: broken promise") && !rootOf(seen).diagnosis && isWithinOneWorker(seen),
  },
  {
    tags: ["renewal: ran out"],
    // Attribute two holders after a key's expiry to the known renewal bug. Near a fault, the checks report only the two
    // holders, and not the missing renewal.
    explains: (seen, known) =>
      hasRoot(seen, "exclusion: broken promise") &&
      rootOf(seen).evidence.some(({ detail }) => detail?.kind === "expired") &&
      (seen.schedule.concurrency !== undefined || known.schedule.concurrency === undefined),
  },
];

const isWithinOneWorker = (seen: FindingGroup): boolean =>
  new Set(rootOf(seen).evidence.flatMap(({ op, worker }) => (op === "acquire" ? [worker] : []))).size === 1;

const showsDeletion = (seen: FindingGroup): boolean =>
  rootOf(seen).evidence.some(({ detail }) => detail?.command === "DEL" || detail?.command === "UNLINK");

/**
 * True if lock calls hang while servers are unreachable. All such findings share one cause: the lock's commands have no
 * timeout.
 */
const waitsForServers = (seen: FindingGroup): boolean =>
  hasRoot(seen, "hang") && hasFault(seen, "redis-pause", "partition");

const isNamed = (finding: Finding, names: readonly string[]): boolean =>
  names.includes(finding.check) || names.includes(findingTag(finding));

const rootOf = ({ tag, findings }: FindingGroup): Finding => findings.find((finding) => findingTag(finding) === tag)!;

const reasonsOf = (seen: FindingGroup): readonly string[] => findingClassOf(rootOf(seen))?.followsFrom ?? [];

const hasRoot = (seen: FindingGroup, ...names: string[]): boolean => isNamed(rootOf(seen), names);

const hasFinding = ({ findings }: FindingGroup, ...names: string[]): boolean =>
  findings.some((finding) => isNamed(finding, names));

const hasFault = ({ schedule }: FindingGroup, ...names: string[]): boolean =>
  schedule.faults.some(({ name }) => names.includes(name));

const hasErrors = (seen: FindingGroup): boolean =>
  hasFault(seen, "error-reply", "redis-oom", "reset", "redis-restart", "redis-kill") ||
  seen.schedule.commandTimeoutMs !== undefined;
