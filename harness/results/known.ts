import { redactSecretsIn } from "../core/secrets.ts";
import { formatCountWithNoun } from "../core/words.ts";
import { COUNT_REGRESSION_THRESHOLD, rateRatio95 } from "../statistics/intervals.ts";
import {
  coversFinding,
  describeFindingKey,
  followsFault,
  type KnownFinding,
  LOST_LEASE,
} from "../verdict/finding-key.ts";
import type { Property } from "../verdict/property.ts";
import { verdictOf } from "../verdict/verdict.ts";
import { type Warning, warning } from "../verdict/warnings.ts";
import { findingTag, MISSING_TIMEOUT } from "./causes.ts";
import type { Result } from "./result-schema.ts";
import {
  appFindingKey,
  type CommandWithKnownFindings,
  type FindingIdentity,
  type IdentifiedFinding,
  readFindingsAndCoverage,
} from "./tested.ts";

/** An entry of the file of known findings. */
export interface AcceptedFinding extends FindingIdentity {
  command: CommandWithKnownFindings;
  reason?: string | undefined;
}

/**
 * Selects the known findings of these programs, locks or CRDTs. A program's command may contain secrets, so names are
 * redacted as in the known-findings file.
 */
export function selectAcceptedFindings(
  accepted: readonly AcceptedFinding[],
  command: CommandWithKnownFindings,
  subjects: readonly string[],
): AcceptedFinding[] {
  const names = redactSecretsIn(subjects);
  return accepted.filter((entry) => appliesTo(entry, command) && names.includes(entry.subject));
}

const LOCK_COMMANDS: readonly string[] = ["lock", "explore"];

/**
 * An entry applies to its own command. A lock's root cause applies to both commands that test locks, because they share
 * their checks.
 */
export const appliesTo = ({ command: own, cause }: AcceptedFinding, command: string): boolean =>
  own === command || (cause !== undefined && LOCK_COMMANDS.includes(own) && LOCK_COMMANDS.includes(command));

/** Recovers the accepted findings from a stored result, so that merging or rechecking needs no known-findings file. */
export function acceptedFindingsOfResult(result: Result): AcceptedFinding[] {
  const command = readFindingsAndCoverage(result)?.command;
  return command ? (result.known ?? []).map((entry) => ({ ...entry, command })) : [];
}

export const matchesKnownFinding = (entries: readonly FindingIdentity[], found: FindingIdentity): boolean =>
  entries.some((entry) => entry.subject === found.subject && coversFinding(entry, found) && !hasGrown(entry, found));

/** Whether a finding affects significantly more jobs than were accepted. An entry without a size accepts any number. */
const hasGrown = ({ size: accepted }: FindingIdentity, { size }: FindingIdentity): boolean =>
  accepted !== undefined && size !== undefined && rateRatio95(accepted, size)[0] > 1 + COUNT_REGRESSION_THRESHOLD;

export const describeAffectedJobCount = ({ size }: FindingIdentity): string | undefined =>
  size && `${size.seen} of ${size.n}`;

/** The run's findings that have not been accepted as known. */
export const listNewFindings = (result: Result): IdentifiedFinding[] =>
  readFindingsAndCoverage(result)?.found.filter((found) => !matchesKnownFinding(result.known ?? [], found)) ?? [];

/**
 * Records whether each accepted finding recurred. Accepted violations are still reported, but only new findings fail
 * the run.
 */
export function applyAcceptedFindings<Judged extends Result>(
  given: Judged,
  accepted: readonly AcceptedFinding[],
): Judged {
  if (accepted.length === 0) return given;
  const result = redactSecretsIn(given);
  const tested = readFindingsAndCoverage(result);
  const entries = tested ? selectAcceptedFindings(accepted, tested.command, tested.subjects) : [];
  if (!tested || entries.length === 0) return given;
  const known = entries.map((entry): KnownFinding => {
    const hasOccurred = tested.found.some((found) => matchesKnownFinding([{ ...entry, size: undefined }], found));
    const outcome = hasOccurred ? "occurred" : tested.hasTried(entry) ? "no harm" : "not tested";
    const { command: _, ...key } = entry;
    return { ...key, outcome };
  });
  const warnings = [...new Set([...result.warnings, ...warnOfWideEntries(entries, tested.found)])];
  // Keep a simulation's verdict: its search has already allowed for known findings, and a regression test must fail
  // even for a known one.
  if (result.kind === "simulation")
    return {
      ...result,
      known,
      warnings,
      simulations: result.simulations?.map((member) => applyAcceptedFindings(member, entries)),
    };
  const properties = result.properties?.map((row): Property => {
    if (row.state !== "violated") return row;
    const own = tested.found.filter(
      ({ property, subject }) => property === row.name && subject === (row.arm ?? subject),
    );
    return own.length > 0 && own.every((found) => matchesKnownFinding(entries, found))
      ? { ...row, isKnown: true }
      : row;
  });
  const grown = tested.found.flatMap((found) => {
    const entry =
      !matchesKnownFinding(entries, found) &&
      entries.findLast((one) => matchesKnownFinding([one], { ...found, size: undefined }));
    return entry
      ? warning(
          "any: known finding has grown",
          `A known finding of ${found.subject} now affects ${describeAffectedJobCount(found)} jobs, but only ${describeAffectedJobCount(entry)} were accepted.`,
        )
      : [];
  });
  const marked = putNewFirst({ ...result, properties, known, warnings: [...new Set([...warnings, ...grown])] });
  const status = verdictOf(properties ?? []);
  if (result.status !== "failed" || status === "failed") return marked;
  return { ...marked, status, statusReason: explainAllViolationsKnown(marked) };
}

/**
 * Warns if a known finding without a `faults` list hides a fault-free violation. The entry may have been meant for a
 * rare fault.
 */
function warnOfWideEntries(entries: readonly AcceptedFinding[], found: readonly IdentifiedFinding[]): Warning[] {
  const narrow = entries.filter(({ faults }) => faults !== undefined);
  const hidden = found.filter((one) => one.faults?.length === 0 && !matchesKnownFinding(narrow, one));
  const wide = entries.filter((entry) => hidden.some((one) => matchesKnownFinding([entry], one)));
  if (wide.length === 0) return [];
  return [
    warning(
      "any: wide known finding",
      `Known findings that list no faults hide violations that occur without any fault: ${wide.map(describeFindingKey).join(", ")}. To narrow these entries, delete them, rerun the test on a version that you trust, and run \`npx harness accept\`. To keep them, add \`faults: [none]\` to each.`,
    ),
  ];
}

/**
 * Reduces findings to the fewest known-findings entries that cover them. All symptoms of one lock defect share an
 * entry, named after their cause.
 */
export function toKnownFindingEntries(found: readonly IdentifiedFinding[]): IdentifiedFinding[] {
  const isCause = ({ kind, cause }: IdentifiedFinding): number => Number(kind === cause);
  const all = found
    .toSorted((a, b) => (a.cause && b.cause ? isCause(b) - isCause(a) : 0))
    .map((one) => (one.cause === undefined ? one : { ...one, kind: undefined, causes: undefined }))
    .map((one) => (one.cause === MISSING_TIMEOUT ? { ...one, faults: ["redis-unavailable"] } : one));
  // Keep the first of several equivalent entries.
  return all.filter(
    (one, index) =>
      !all.some((other, at) => matchesKnownFinding([other], one) && (at < index || !matchesKnownFinding([one], other))),
  );
}

/**
 * A lock that changes its successor's key has one defect, however the lease was lost. Which fault shows it depends on
 * the seed.
 */
export const generalizeTrigger = (found: IdentifiedFinding): IdentifiedFinding =>
  ["ownership: deleted", "ownership: extended"].includes(found.cause ?? "") && followsFault(found, LOST_LEASE)
    ? { ...found, faults: [LOST_LEASE] }
    : found;

/** The verdict's explanation when every violation is a known finding. */
export function explainAllViolationsKnown({ properties = [] }: Pick<Result, "properties">): string {
  const names = [...new Set(properties.flatMap(({ name, state }) => (state === "violated" ? `"${name}"` : [])))];
  const untestedReasons = new Set(properties.flatMap((row) => (row.state === "not tested" ? row.message : [])));
  const which = names.length <= 3 ? names.join(", ") : formatCountWithNoun(names.length, "property", "properties");
  return [`No new finding. Known violations remain: ${which}.`, ...untestedReasons].join(" ");
}

/** Sorts new findings before known ones, because reports show the first finding's evidence. */
function putNewFirst<Judged extends Result>(marked: Judged): Judged {
  const result: Result = marked;
  const { known = [] } = result;
  const knownLast = <Item>(items: readonly Item[], isKnown: (item: Item) => boolean) =>
    items.toSorted((a, b) => Number(isKnown(a)) - Number(isKnown(b)));
  if (result.kind === "app") {
    const findings = knownLast(result.findings, (one) =>
      known.some((entry) => coversFinding(entry, appFindingKey(one))),
    );
    return { ...marked, findings, help: findings[0] === result.findings[0] ? result.help : null };
  }
  if (result.kind !== "explore") return marked;
  const newKinds = listNewFindings(result).map(({ kind }) => kind);
  const isKnown = (index: number) => !newKinds.includes(findingTag(result.findings[index]!));
  return { ...marked, defects: knownLast(result.defects, (one) => one.inherent || isKnown(one.findings[0]!)) };
}
