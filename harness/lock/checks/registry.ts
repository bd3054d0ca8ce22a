import type { Check, Finding, FindingClass } from "../../contracts/check.ts";
import { findingTag } from "../../results/causes.ts";
import type { Checker } from "./checker.ts";
import { mutualExclusion } from "./exclusion.ts";
import { fencing } from "./fencing.ts";
import { jobs } from "./jobs.ts";
import { noCrash } from "./no-crash.ts";
import { ownership } from "./ownership.ts";
import { progress } from "./progress.ts";
import { release } from "./release.ts";
import { renewal } from "./renewal.ts";
import { validGrant } from "./valid-grant.ts";

/** One checker for each property of a lock, in the order in which they are shown. */
export const checkers: readonly Checker[] = [
  mutualExclusion,
  ownership,
  validGrant,
  renewal,
  release,
  progress,
  fencing,
  jobs,
  noCrash,
];

const classes = new Map(checkers.flatMap((checker) => Object.entries(checker.classes)));

/**
 * Looks up the title, explanation and fix for a kind of finding. Undefined if it comes from another Holdfast version or from a
 * user's check.
 */
export const findingClassOf = (finding: Pick<Finding, "check" | "class">): FindingClass | undefined =>
  classes.get(findingTag(finding));

/** The checks, named by the part of a finding's tag before the colon. Stored results and emitted tests use these names. */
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
