// Builds a defect from findings whose evidence is an excerpt of a history: those of locks, and of `harness app` under
// load.

import type { Evidence } from "../../harness/contracts/check.ts";
import {
  capitalizeFirstWord,
  type FailureCause,
  formatOccurrenceCount,
  type ShownFinding,
} from "../../harness/results/causes.ts";
import { includesIgnoringCase } from "../document.ts";
import { groupFindingsByCause, listStderr, titleOfFinding } from "../evidence/describe.ts";
import type { FaultSpan } from "../evidence/lanes.ts";
import { isUserCode } from "../evidence/source.ts";
import { lowerFirstWord } from "../format.ts";
import { drawHistory } from "../html/history.ts";
import type { Defect } from "./defect.ts";
import { describeHistorySteps, makeShortener } from "./history-steps.ts";

interface CauseContext {
  /** The faults to draw in the HTML timeline. */
  faults?: readonly FaultSpan[] | undefined;
  /** The same defect's symptoms in other schedules or rounds. */
  consequences?: readonly ShownFinding[] | undefined;
}

export function describeCause(cause: FailureCause, { faults, consequences = [] }: CauseContext = {}): Defect {
  const { arm, title, why, fix, inherent, findings } = cause;
  const evidence = findings[0].evidence as readonly Evidence[];
  const shorten = makeShortener(evidence);
  const steps = describeHistorySteps(evidence, shorten);
  const located = steps.filter(({ place, isFault }) => isUserCode(place) && !isFault);
  const [message = "", ...origin] = findings[0].message.split(/ (?=Found (?:in virtual time|by the trial))/);
  const explanation = includesIgnoringCase(why, message) ? why : `${capitalizeFirstWord(message)} ${why}`;
  return {
    title,
    subject: arm,
    place: (located.findLast(({ note }) => note) ?? located.at(-1))?.place,
    steps,
    notes: [
      shorten(explanation),
      ...describeConsequences(cause, consequences),
      ...(inherent ? ["No lock with a TTL can prevent this, so it does not fail the run."] : []),
    ],
    output: listStderr(cause),
    trigger: origin.join(" ") || undefined,
    fix,
    findings: [],
    isTolerated: inherent,
    types: [...findings, ...consequences],
    diagram: (lanes) => drawHistory(lanes, evidence, title, faults),
  };
}

/** Describes findings that come without their run, as in a comparison or a matrix. */
export const describeFindings = (findings: readonly ShownFinding[]): Defect[] =>
  groupFindingsByCause(findings).map((cause) =>
    describeCause({ ...cause, title: cause.title + formatOccurrenceCount(cause) }),
  );

/** Names each further kind of harm once, in one sentence. */
function describeConsequences({ root, told, findings }: FailureCause, others: readonly ShownFinding[]): string[] {
  const shown = [root, told, findings[0]].map(({ check }) => check);
  const harms = [...findings, ...others]
    .filter(({ check, kind }) => kind !== "warning" && !shown.includes(check))
    .map((finding) => lowerFirstWord(titleOfFinding(finding)).replace(/ at the same time$|, because .*/, ""));
  return harms.length === 0 ? [] : [`Consequences: ${[...new Set(harms)].join("; ")}.`];
}
