import type { Diagnosis, Finding, FindingClass } from "../contracts/check.ts";

/** A finding of a run, or of a stored result. */
export type ShownFinding = Omit<Finding, "evidence" | "inherent"> & {
  inherent?: boolean | undefined;
  evidence: readonly { atNs: number; round: number }[];
};

/**
 * A root cause with its findings, explanation and fix. Several checks may detect the same cause. Reports show one card
 * for each.
 */
export interface FailureCause {
  /** The affected lock or program. */
  arm: string;
  /** What happened, without a full stop: `The same job ran twice at the same time`. */
  title: string;
  /** The finding that supplies this cause's title and occurrence count. */
  told: ShownFinding;
  why: string;
  /** The cause's explanation without its leading title, for sentences that already include the title. */
  explanation: string;
  /** The suggested fix. Undefined if the cause is unknown or the failure is tolerated. */
  fix: string | undefined;
  /** True if no lock can prevent this failure, so it does not fail the run. */
  inherent: boolean;
  /** The finding from which the other findings follow. */
  root: ShownFinding;
  /** All findings with this cause, starting with the one that has the clearest evidence. */
  findings: readonly [ShownFinding, ...ShownFinding[]];
}

/** The name of a kind of finding in reports and documentation: `exclusion: expired hold`. */
export const findingTag = ({ check, class: kind }: Pick<Finding, "check" | "class">): string => `${check}: ${kind}`;

/**
 * True if the diagnosis identifies the mistake. Any other diagnosis gives way to a cause that another finding or a
 * rerun shows.
 */
export const isProvenCause = (diagnosis: Diagnosis | undefined): boolean =>
  diagnosis?.certainty === "proven" && !diagnosis.isObservation;

/** The tags of findings that are symptoms of two workers holding the same lock. */
export const OVERLAP_SYMPTOM_TAGS: readonly string[] = ["duplicates: concurrent", "lost work: lost update"];

/** The finding tag for a lock that fails open: acquire succeeds without writing a Redis key. */
export const GRANT_WITHOUT_KEY = "validity: no key";

/**
 * Tags for a grant without a matching Redis key. They describe one defect, and differ only in what else Redis held at
 * the time.
 */
export const KEYLESS_GRANT_TAGS: readonly string[] = [
  GRANT_WITHOUT_KEY,
  "validity: no majority",
  "validity: another's key",
  "validity: no OK",
];

/**
 * The root cause of all calls that hang because Redis did not answer. Only the fault's timing decides which call is
 * hit.
 */
export const MISSING_TIMEOUT = "hang: no timeout";

/** The tag under which a root cause is accepted and compared. Findings that describe one defect share it. */
export const nameRootCause = (tag: string): string => (KEYLESS_GRANT_TAGS.includes(tag) ? GRANT_WITHOUT_KEY : tag);

/**
 * Whether the same kind of wrong event begins both findings. They are then one defect, whichever properties they end
 * in.
 */
export const beginAlike = (...pair: [one: Beginning, other: Beginning]): boolean =>
  new Set(pair.map((finding) => nameRootCause(finding.beganWith ?? findingTag(finding)))).size === 1;

type Beginning = Pick<Finding, "check" | "class" | "beganWith">;

/** The warning that nearly every sound lock gets after a lost reply. Only the report shows it. */
export const USUAL_WARNING = "liveness: left by a refusal";

/** Tags of the mutual exclusion findings whose titles already explain the cause. */
const WITH_REASON = ["exclusion: same holder", "exclusion: released early", "exclusion: worker's clock"];

/** The findings that can supply a cause's title, most descriptive first. */
const titleOrder = [...WITH_REASON, ...OVERLAP_SYMPTOM_TAGS, "exclusion"];

/** Returns what is known about a class of findings. Undefined for an unknown class. */
type ClassOf = (finding: ShownFinding) => (Omit<FindingClass, "fix"> & { fix?: string }) | undefined;

/** Groups findings by their cause. Causes that fail the run come first. Otherwise the order of the findings stays. */
export function groupByCause(findings: readonly ShownFinding[], classOf: ClassOf): FailureCause[] {
  const groups = new Map<ShownFinding, ShownFinding[]>();
  for (const finding of findings) {
    const own = rootOf(finding, findings, classOf);
    const root = [...groups.keys()].find((other) => isSameKeylessGrant(other, own)) ?? own;
    groups.set(root, [...(groups.get(root) ?? []), finding]);
  }
  const causes = [...groups].map(([root, group]) => causeOf(root, group, classOf));
  return causes.toSorted((a, b) => Number(a.inherent) - Number(b.inherent));
}

const isSameKeylessGrant = (one: ShownFinding, other: ShownFinding): boolean =>
  one.arm === other.arm &&
  !one.inherent === !other.inherent &&
  [one, other].every((finding) => KEYLESS_GRANT_TAGS.includes(findingTag(finding)));

function rootOf(finding: ShownFinding, all: readonly ShownFinding[], classOf: ClassOf): ShownFinding {
  // A judged finding has a `kind`, and records its cause in `causedBy`. Otherwise the finding's class supplies the
  // possible causes.
  const reasons = finding.kind ? [finding.causedBy ?? ""] : (classOf(finding)?.followsFrom ?? []);
  // Group only findings of the same lock, and never mix a failure that no lock can prevent with a real defect.
  const isAlike = (other: ShownFinding) => other.arm === finding.arm && !other.inherent === !finding.inherent;
  // Findings from different schedules can name each other as causes. Dropping visited ones prevents a cycle.
  const others = all.filter((other) => other !== finding);
  const [root] = others
    .filter((other) => isAlike(other) && reasons.some((reason) => isOf(other, reason)))
    .toSorted((a, b) => b.count - a.count);
  return root === undefined ? finding : rootOf(root, others, classOf);
}

const isOf = (finding: ShownFinding, name: string): boolean => finding.check === name || findingTag(finding) === name;

function causeOf(root: ShownFinding, group: readonly ShownFinding[], classOf: ClassOf): FailureCause {
  const find = (name: string) => group.find((finding) => isOf(finding, name));
  const told = titleOrder.map(find).find((finding) => finding !== undefined) ?? root;
  const text = classOf(root);
  // Prefer the evidence of a mutual exclusion violation: the root finding's evidence may be a single command.
  const shown = find("exclusion") ?? root;
  const reason = told === root || root.check === "exclusion" ? "" : `${text?.title ?? findingTag(root)}. `;
  // A duplicate or lost update may come from a different incident than the displayed overlap, so use the overlap's
  // diagnosis.
  const diagnosis =
    (OVERLAP_SYMPTOM_TAGS.includes(findingTag(told)) ? shown : told).diagnosis ?? told.diagnosis ?? root.diagnosis;
  const hedge = diagnosis?.certainty === "likely" ? "Likely cause: " : "";
  const why = diagnosis?.cause ?? text?.why;
  return {
    arm: root.arm,
    title: told.title ?? classOf(told)?.title ?? findingTag(told),
    told,
    why: why === undefined ? root.message : `${hedge}${why.startsWith(reason.trim()) ? "" : reason}${why}`,
    explanation: why === undefined ? root.message : hedge + why,
    fix: root.inherent ? undefined : root.kind ? diagnosis?.fix : text?.fix,
    inherent: root.inherent === true,
    root,
    findings: [shown, ...group.filter((finding) => finding !== shown)],
  };
}

/** The occurrence count as a title suffix, such as ` (121 times)`. Empty for a single occurrence. */
export function formatOccurrenceCount({ told: { count } }: FailureCause): string {
  return count === 1 ? "" : ` (${count.toLocaleString("en-US")} times)`;
}

/** The fields that say whether two findings are the same, and how often each happened. */
interface CountedFinding {
  arm: string;
  check: string;
  class: string;
  count: number;
  inherent?: boolean | undefined;
}

/**
 * Joins the findings of several runs: one for each lock or program, check and class, with the sum of the counts and the
 * first evidence.
 */
export function mergeFindingLists<Found extends CountedFinding>(lists: readonly (readonly Found[])[]): Found[] {
  const united = new Map<string, Found>();
  for (const finding of lists.flat()) {
    const key = [finding.arm, finding.check, finding.class, finding.inherent === true].join("\n");
    const known = united.get(key);
    united.set(key, known === undefined ? finding : { ...known, count: known.count + finding.count });
  }
  return [...united.values()];
}

/**
 * Makes a sentence of a text: with a capital letter at the start, unless the first word is a name, and with a full
 * stop.
 */
export const toSentence = (text: string): string => withFullStop(capitalizeFirstWord(text));

export const withFullStop = (text: string): string => (/[.!?]$/.test(text) ? text : `${text}.`);

/**
 * Makes the first letter a capital, but only of a normal word: `redis://127.0.0.1`, `set-nx` and `worker:1` do not
 * change.
 */
export function capitalizeFirstWord(text: string): string {
  return /^[a-z]+[,;]?(\s|$)/.test(text) ? text.charAt(0).toUpperCase() + text.slice(1) : text;
}
