import type { SourceExcerpt } from "../../harness/results/common-schema.ts";
import type { IdentifiedFinding } from "../../harness/results/tested.ts";
import type { Markup } from "../html/markup.ts";

/**
 * One bug, as every command and format shows it. The files in this folder build it from a stored result. Its texts are
 * not escaped, because each format does that itself.
 *
 * ```
 * 1) title                                   place
 *    > 13 | the source at that place
 *    time  actor  step  ← note               the step's place
 *    notes
 *    Trigger, Passes, Fix, Replay, Accept
 * ```
 */
export interface Defect {
  /** What was observed, without a full stop. */
  title: string;
  /** The lock, data type or simulation. Absent if the run tested only one. */
  subject?: string | undefined;
  /** `file:line` at which the failure was observed. That line is not necessarily the bug. */
  place?: string | undefined;
  /** The source around `place`, and around the places of the steps. */
  sources?: readonly SourceExcerpt[] | undefined;
  steps: readonly DefectStep[];
  /** Paragraphs on the outcome, and on its cause if that is known. */
  notes: readonly string[];
  /** Lines to show unchanged, such as a stack trace. */
  output?: readonly string[] | undefined;
  /** The faults and conditions that the failure needs, if the steps do not show them. */
  trigger?: string | undefined;
  /** The nearest run that passes, and where this run first differs from it. */
  contrast?: string | undefined;
  fix?: string | undefined;
  /** The command that reproduces the defect. */
  replay?: string | undefined;
  /** The findings that this defect accounts for, as known findings and comparisons identify them. */
  findings: readonly IdentifiedFinding[];
  /** True if no lock with a TTL can prevent the failure. */
  isTolerated?: boolean | undefined;
  /** The position among the defects that fail the run, from 1. Absent for any other defect. */
  number?: number | undefined;
  /** The command that accepts only this defect. */
  accept?: string | undefined;

  // The terminal omits the remaining fields.
  /** Sentences on how the defect was found. */
  details?: readonly string[] | undefined;
  types?: readonly { check: string; class: string; count: number }[] | undefined;
  /** The regression test's path in the run folder. */
  test?: string | undefined;
  /** The anchor in the HTML report, if a table links to it. */
  id?: string | undefined;
  /** Extends or replaces the default diagram, which has a lane for each actor. */
  diagram?: ((lanes: Markup) => Markup) | undefined;
}

export interface DefectStep {
  /** Absent if the test has no common clock. The steps are then numbered. */
  atMs?: number | undefined;
  /** The process or replica. Empty for a step that concerns all of them. */
  actor: string;
  text: string;
  isFault?: boolean | undefined;
  /** Why the step matters, such as "the duplicate". */
  note?: string | undefined;
  /** `file:line` of the call. */
  place?: string | undefined;
  /** True if the step neither writes nor explains a write, so that a short list may omit it. */
  isContext?: boolean | undefined;
  /** True if the step is a call that a provider accepted, so that a short list must keep it. */
  isEffect?: boolean | undefined;
  /** True if the run passes without this step, so that a short list must keep it. */
  isDecisive?: boolean | undefined;
}

export const formatDefectTitle = ({ number, subject, title }: Defect): string =>
  `${number === undefined ? "" : `${number}) `}${subject === undefined ? "" : `${subject}: `}${title}`;

export const findMarkedSource = ({ place, sources = [] }: Defect): SourceExcerpt | undefined =>
  sources.find((source) => source.place === place && source.lines.length > 0);

/** Labels each step with its time, or else with its number. Times get as many decimals as their range needs. */
export function labelSteps(steps: readonly DefectStep[]): string[] {
  const rangeMs = (steps.at(-1)?.atMs ?? 0) - (steps[0]?.atMs ?? 0);
  const decimals = rangeMs >= 10_000 ? 1 : rangeMs >= 1_000 ? 2 : 3;
  return steps.map(({ atMs }, index) =>
    atMs === undefined ? `${index + 1}` : `${(atMs / 1_000).toFixed(decimals)} s`,
  );
}

/** Replaces three or more identical consecutive steps with the first, and their count. */
export function foldRepeatedSteps(steps: readonly DefectStep[]): DefectStep[] {
  const runs: DefectStep[][] = [];
  for (const step of steps) {
    const last = runs.at(-1)?.[0];
    if (last?.actor === step.actor && last.text === step.text && last.note === step.note) runs.at(-1)!.push(step);
    else runs.push([step]);
  }
  return runs.flatMap((run) => (run.length < 3 ? run : { ...run[0]!, text: `${run[0]!.text} (${run.length} times)` }));
}
