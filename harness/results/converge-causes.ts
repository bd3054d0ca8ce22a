// Which counterexamples show the same mistake. A shrunk one needs each of its steps, so its faults and actions say much about the cause.
import { type ConvergeFailure, causeOf } from "./converge-schema.ts";

const FAULT_STEPS: ReadonlySet<string> = new Set([
  "clock",
  "again",
  "restart",
  "amnesia",
  "collect",
  "restore",
  "copy",
]);

const listNeeds = ({ needs, steps }: ConvergeFailure): readonly string[] =>
  needs ?? steps.flatMap(({ kind, overlaps }) => (overlaps ? "overlap" : FAULT_STEPS.has(kind) ? kind : []));

const needsAllOf = (failure: ConvergeFailure, other: ConvergeFailure): boolean =>
  listNeeds(other).every((need) => listNeeds(failure).includes(need));

/** What is wrong: a kind of field, a line that throws, or the view of an application. */
const nameSubject = (failure: ConvergeFailure): string =>
  failure.fieldType ?? (failure.needs && failure.about === undefined ? "view" : causeOf(failure));

/** Whether a failure adds nothing to another: it needs the same, or it shows the same with more. */
function repeats(failure: ConvergeFailure, other: ConvergeFailure): boolean {
  if (nameSubject(failure) !== nameSubject(other)) return false;
  if (failure.oracle === other.oracle && (failure.place !== undefined || failure.shrinkingCutShort || !failure.needs))
    return true;
  return needsAllOf(failure, other) && (failure.oracle === other.oracle || needsAllOf(other, failure));
}

/** One counterexample for each mistake, however many oracles and fields show it. Of equal ones, the earlier is kept. */
export function listDistinctCauses(failures: readonly ConvergeFailure[]): ConvergeFailure[] {
  const kept: ConvergeFailure[] = [];
  for (const failure of failures) if (!kept.some((other) => repeats(failure, other))) kept.push(failure);
  return kept;
}

/** The first counterexample of each oracle and field, and those of further mistakes. */
export function firstOfEachCause(failures: readonly ConvergeFailure[]): ConvergeFailure[] {
  const distinct = listDistinctCauses(failures);
  return failures.filter(
    (failure) =>
      distinct.includes(failure) || failures.find((other) => causeOf(other) === causeOf(failure)) === failure,
  );
}
