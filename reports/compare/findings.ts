import type { AppResult } from "../../harness/results/app-schema.ts";
import type { CorrectnessChange } from "../../harness/results/compare-schema.ts";
import { type CompareResult, newDefectSchema } from "../../harness/results/compare-schema.ts";
import { matchesKnownFinding, toKnownFindingEntries } from "../../harness/results/known.ts";
import type { RunResult } from "../../harness/results/result-schema.ts";
import type { SimulationResult } from "../../harness/results/simulation-schema.ts";
import { type IdentifiedFinding, readFindingsAndCoverage } from "../../harness/results/tested.ts";
import { coversFinding, describeFindingKey } from "../../harness/verdict/finding-key.ts";
import type { Defect } from "../defects/defect.ts";
import { listDefects } from "../defects/list.ts";
import { textOfFinding } from "../evidence/describe.ts";
import { joinWithAnd } from "../format.ts";

export const NOT_TESTED = "not tested there";

/** Whether a failure that needed a fault in the base now occurs without one, which makes it a new finding. */
const needsNoFaultNow = (found: IdentifiedFinding, old: IdentifiedFinding): boolean =>
  found.faults?.length === 0 && (old.faults?.length ?? 0) > 0;

/** Whether an accepted defect occurs in a run may be chance, so its occurrence in only one of two runs is no change. */
export const ACCEPTED = { change: "remained", base: "accepted", head: "accepted", fails: false } as const;

export const isAcceptedInBoth = (found: IdentifiedFinding, ...runs: [RunResult, RunResult]): boolean =>
  runs.every(({ known = [] }) => matchesKnownFinding(known, found));

/** The head run's defects that the base run's findings do not account for. */
export function findNewDefects(base: RunResult, head: RunResult): Defect[] {
  const old = toKnownFindingEntries(readFindingsAndCoverage(base)?.found ?? []);
  const isSole = readFindingsAndCoverage(head)?.subjects.length === 1;
  const isOld = (found: IdentifiedFinding): boolean =>
    old.some((one) => (isSole || one.subject === found.subject) && coversFinding(one, found));
  return listDefects(head).filter(({ findings }) => !findings.every(isOld));
}

/** The new defects as a comparison stores them. */
export function listNewDefects(base: RunResult, head: RunResult): CompareResult["defects"] {
  const news = findNewDefects(base, head);
  return news.length === 0 ? undefined : news.slice(0, MAX_DEFECTS).map((defect) => newDefectSchema.parse(defect));
}

const MAX_DEFECTS = 10;

/**
 * Matches two runs' findings by property and fault. A finding counts as absent only if its faults were injected without
 * causing it.
 */
export function compareFindings<Result extends AppResult | SimulationResult>(
  base: Result,
  head: Result,
): CorrectnessChange[] {
  const [before, after] = [readFindingsAndCoverage(base)!, readFindingsAndCoverage(head)!];
  // If each run tested only one program or simulation, match findings regardless of its name, because paths differ
  // between checkouts.
  const sole = before.subjects.length === 1 && after.subjects.length === 1;
  const isSame = (one: IdentifiedFinding, other: IdentifiedFinding) =>
    (sole || one.subject === other.subject) && (coversFinding(one, other) || coversFinding(other, one));
  const name = (found: IdentifiedFinding) => ({
    group: head.kind === "app" ? "app" : found.subject,
    what: describeFindingKey(found),
  });
  const ofBase = before.found.map((found): CorrectnessChange => {
    const row = { ...name(found), base: "violated", fails: false };
    if (after.found.some((other) => isSame(found, other))) return { ...row, change: "remained", head: "violated" };
    return after.hasTried(sole ? { ...found, subject: after.subjects[0]! } : found, base)
      ? { ...row, change: "vanished", head: "none" }
      : { ...row, change: "unknown", head: NOT_TESTED, ...(isAcceptedInBoth(found, base, head) && ACCEPTED) };
  });
  const ofHead = after.found
    .filter((found) => !before.found.some((other) => isSame(found, other) && !needsNoFaultNow(found, other)))
    .map((found): CorrectnessChange => {
      const wasTried = before.hasTried(sole ? { ...found, subject: before.subjects[0]! } : found, head);
      const row = { ...name(found), base: wasTried ? "none" : NOT_TESTED, head: "violated" };
      if (isAcceptedInBoth(found, base, head)) return { ...row, ...ACCEPTED };
      // An accepted finding is not new if the base never tested it. The base's search may have stopped at an earlier
      // violation.
      const isExcused = !wasTried && matchesKnownFinding(head.known ?? [], found);
      return { ...row, change: isExcused ? "unknown" : "appeared", fails: !isExcused };
    });
  const rows = Map.groupBy([...ofBase, ...ofHead], ({ group, what }) => `${group}\n${what}`);
  return [...rows.values()].map((same) => same[0]!);
}

/** A lock finding's title, with the faults that it needs. */
function describeLockFinding(found: IdentifiedFinding): string {
  const [check = "", kind = ""] = (found.cause ?? found.kind ?? "").split(": ");
  const title = textOfFinding({ check, class: kind })?.title;
  if (title === undefined) return describeFindingKey(found);
  const { faults } = found;
  return faults === undefined
    ? title
    : `${title} (${faults.length === 0 ? "without a fault" : `with ${joinWithAnd(faults)}`})`;
}

/**
 * Matches the findings of two runs of a lock by cause and kind of fault, as if the base's findings had been accepted.
 */
export function compareFailureCauses(base: RunResult, head: RunResult): CorrectnessChange[] {
  const [before, after] = [readFindingsAndCoverage(base)!, readFindingsAndCoverage(head)!];
  const sole = before.subjects.length === 1 && after.subjects.length === 1;
  const explains = (old: IdentifiedFinding, found: IdentifiedFinding): boolean =>
    (sole || old.subject === found.subject) && coversFinding(old, found);
  const ofBase = toKnownFindingEntries(before.found);
  const name = (found: IdentifiedFinding) => ({ group: found.subject, what: describeLockFinding(found) });
  const news = toKnownFindingEntries(
    after.found.filter((found) => !ofBase.some((old) => explains(old, found)) && !isAcceptedInBoth(found, base, head)),
  );
  return [
    ...ofBase.map((old): CorrectnessChange => {
      const row = { ...name(old), base: "violated", fails: false };
      if (after.found.some((found) => explains(old, found))) return { ...row, change: "remained", head: "violated" };
      if (before.found.every((one) => !explains(old, one) || isAcceptedInBoth(one, base, head)))
        return { ...row, ...ACCEPTED };
      return base.seed === head.seed && after.hasTried(old)
        ? { ...row, change: "vanished", head: "none" }
        : { ...row, change: "unknown", head: NOT_TESTED };
    }),
    ...news
      .filter(
        ({ subject, cause }, at) =>
          !cause || at === news.findIndex((one) => one.subject === subject && one.cause === cause),
      )
      .map(
        (found): CorrectnessChange => ({
          ...name(found),
          change: "appeared",
          base: "none",
          head: "violated",
          fails: true,
        }),
      ),
  ];
}

/** The group of the rows that name a `--threshold` whose figure was not compared. */
export const THRESHOLD_GROUP = "--threshold";
