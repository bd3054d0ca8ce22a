import type { Check, Finding, FindingClass } from "../../contracts/check.ts";
import { findingTag } from "../../results/causes.ts";
import { LONG_USE_CLASSES } from "../../results/leak-classes.ts";
import type { LockPropertyChecker } from "./checker.ts";
import { mutualExclusionChecker } from "./exclusion.ts";
import { fencingChecker } from "./fencing.ts";
import { jobsChecker } from "./jobs.ts";
import { noCrashChecker } from "./no-crash.ts";
import { ownershipChecker } from "./ownership.ts";
import { progressChecker } from "./progress.ts";
import { releaseChecker } from "./release.ts";
import { renewalChecker } from "./renewal.ts";
import { validGrantChecker } from "./valid-grant.ts";

/** One checker for each property of a lock, in the order in which they are shown. */
export const lockCheckers: readonly LockPropertyChecker[] = [
  mutualExclusionChecker,
  ownershipChecker,
  validGrantChecker,
  renewalChecker,
  releaseChecker,
  progressChecker,
  fencingChecker,
  jobsChecker,
  noCrashChecker,
];

const classes = new Map<string, FindingClass>(
  [...lockCheckers.map((checker) => checker.classes), LONG_USE_CLASSES].flatMap((own) => Object.entries(own)),
);

/**
 * Looks up the title, explanation and fix for a kind of finding. Undefined if it comes from another Holdfast version or
 * from a user's check.
 */
export const findingClassOf = (finding: Pick<Finding, "check" | "class">): FindingClass | undefined =>
  classes.get(findingTag(finding));

/**
 * The checks, named by the part of a finding's tag before the colon. Stored results and emitted tests use these names.
 */
export const checkRegistry: readonly Pick<Check, "name" | "summary" | "classes">[] = Object.entries({
  exclusion: "A lock never has more holders than it allows",
  duplicates: "Every job is done only once",
  "lost work": "Every job is done, or dropped on purpose, and no change is lost",
  "late effects": "A worker writes only while it is certain to hold its lock",
  validity: "When acquire returns a lock, its key is on a majority of the servers and its lease has not expired",
  ownership: "Only a lock's holder deletes, extends or replaces its key",
  renewal: "A lock that renews itself keeps its key while the servers answer, and no renewal makes a lease shorter",
  fencing: "Each new holder gets a higher fencing token, and only writes from former holders are rejected",
  linearizability: "A lock's results are consistent with the order of its commands at the server",
  liveness: "A free lock can be acquired, and workers pick up waiting jobs",
  hang: "Every call to the lock returns or fails within its time limit",
  "orphan lock": "A key that no longer has a holder disappears within its TTL",
  hygiene: "A lock does not crash its process, leak resources or overload Redis",
}).map(([name, summary]) => {
  const own = [...classes].flatMap(([tag, text]) =>
    tag.startsWith(`${name}: `) ? [[tag.slice(name.length + 2), text]] : [],
  );
  return { name, summary, classes: Object.fromEntries(own) };
});

/** Sorts findings by property and class. Warnings, and findings that need an expired lease, come last. */
export function sortBySeverity(findings: readonly Finding[]): Finding[] {
  const tags = [...classes.keys()];
  const rank = (finding: Finding) => {
    const known = findingClassOf(finding);
    return known ? tags.indexOf(findingTag(finding)) + (known.outlivedLease || known.suspicion ? tags.length : 0) : 0;
  };
  return findings.toSorted((a, b) => rank(a) - rank(b));
}
