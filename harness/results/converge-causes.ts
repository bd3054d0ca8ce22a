// Groups counterexamples by defect. Every step of a shrunk counterexample is necessary, so its faults and actions
// indicate the cause.

import type { FindingKey } from "../verdict/finding-key.ts";
import { type ConvergeFailure, type ConvergeStep, failureCauseKey, type HarmedValue } from "./converge-schema.ts";

const FAULT_STEPS: ReadonlySet<string> = new Set([
  "clock",
  "again",
  "restart",
  "amnesia",
  "collect",
  "restore",
  "copy",
]);

function nameNeed({ kind, overlaps, text }: ConvergeStep): string[] {
  if (overlaps) return ["overlap"];
  // Identify an operation by its verb, which is the second word of its text: `sets` in `fra sets price to 120`.
  return kind === "operation" ? text.split(" ").slice(1, 2) : FAULT_STEPS.has(kind) ? [kind] : [];
}

const listNeeds = ({ needs, steps }: ConvergeFailure): readonly string[] => needs ?? steps.flatMap(nameNeed);

const isAction = (need: string): boolean => need.endsWith("()");

/** Whether an application's shrunk counterexample has no faults, so that the failure can occur on a healthy network. */
export const failsWithoutFaults = ({ needs, shrinkingCutShort }: ConvergeFailure): boolean =>
  needs !== undefined && !shrinkingCutShort && needs.every(isAction);

const STAGES: Partial<Record<HarmedValue["fate"], FindingKey["stage"]>> = {
  unsent: "upload",
  "upload lost": "upload",
  conflict: "upload",
  "not forwarded": "download",
  ignored: "download",
  tie: "download",
};

/**
 * Whether the harmed value got stuck before or after its upload. That tells two bugs with one symptom apart. Undefined
 * if the messages do not show it.
 */
const findStage = ({ harm }: Pick<ConvergeFailure, "harm">): FindingKey["stage"] => harm && STAGES[harm.fate];

/**
 * Builds the key that matches a failure to a known finding: the faults involved, plus the application's actions or the
 * CRDT field's type.
 */
export function findingKeyOfFailure({
  needs,
  steps,
  fieldType,
  harm,
}: ConvergeFailure): Pick<FindingKey, "faults" | "causes" | "stage"> {
  if (needs)
    return {
      faults: needs.filter((need) => !isAction(need)),
      causes: needs.filter(isAction),
      stage: findStage({ harm }),
    };
  const faults = steps.flatMap(nameNeed).filter((need) => need === "overlap" || FAULT_STEPS.has(need));
  return {
    faults: [...new Set(faults)].map((name) => (name === "again" ? "duplicate" : name)).sort(),
    causes: fieldType === undefined ? [] : [fieldType],
  };
}

/** An upload that is never repeated is one defect, whether its request was lost or its device was offline. */
const listTriggers = (failure: ConvergeFailure): string[] =>
  listNeeds(failure).map((need) => (need === "offline" && failure.harm?.fate === "upload lost" ? "loss" : need));

const needsAllOf = (failure: ConvergeFailure, other: ConvergeFailure): boolean =>
  listTriggers(other).every((need) => listTriggers(failure).includes(need));

/** When this many CRDT fields of one type fail, they are reported as one defect in the type's shared code. */
const SHARED_BY_FIELDS = 3;

/** Names the faulty component: a field, a field type, a source line that throws, or the application's view. */
function nameSubject(failure: ConvergeFailure, all: readonly ConvergeFailure[]): string {
  const { about, fieldType, needs } = failure;
  if (about === undefined && needs) return "the view";
  if (about === undefined || fieldType === undefined) return failureCauseKey(failure);
  const fields = new Set(all.filter((other) => other.fieldType === fieldType).map((other) => other.about));
  return fields.size >= SHARED_BY_FIELDS ? `each ${fieldType}` : about;
}

/**
 * Whether two counterexamples show the same defect: `failure` needs the same actions and faults as `other`, or fails
 * the same check with a superset of them.
 */
function repeats(failure: ConvergeFailure, other: ConvergeFailure): boolean {
  if (failure.oracle === other.oracle && (failure.oracle === "CRASH" || !failure.needs || failure.shrinkingCutShort))
    return true;
  const [stage, otherStage] = [findStage(failure), findStage(other)];
  // A race between two calls on one device can erase a value at any stage, so the stage cannot tell two such races
  // apart.
  const areBothRaces = [failure, other].every((one) => listNeeds(one).includes("overlap"));
  if (stage && otherStage && !areBothRaces) return stage === otherStage && needsAllOf(failure, other);
  return needsAllOf(failure, other) && (failure.oracle === other.oracle || needsAllOf(other, failure));
}

/** Groups counterexamples by their defect, even if several oracles or fields expose it. The order stays. */
export function groupFailuresByCause(failures: readonly ConvergeFailure[]): [ConvergeFailure, ...ConvergeFailure[]][] {
  const groups: [ConvergeFailure, ...ConvergeFailure[]][] = [];
  for (const failure of failures) {
    const subject = nameSubject(failure, failures);
    const group = groups.find(([other]) => nameSubject(other, failures) === subject && repeats(failure, other));
    if (group) group.push(failure);
    else groups.push([failure]);
  }
  return groups;
}

/** Keeps the first counterexample of each defect. */
export const listDistinctCauses = (failures: readonly ConvergeFailure[]): ConvergeFailure[] =>
  groupFailuresByCause(failures).map(([first]) => first);

/** Keeps the first counterexample for each oracle and field, plus any that expose a distinct defect. */
export function keepFirstFailurePerCause(failures: readonly ConvergeFailure[]): ConvergeFailure[] {
  const distinct = listDistinctCauses(failures);
  return failures.filter(
    (failure) =>
      distinct.includes(failure) ||
      failures.find((other) => failureCauseKey(other) === failureCauseKey(failure)) === failure,
  );
}
