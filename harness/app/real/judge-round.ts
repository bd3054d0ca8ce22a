// Judges a round as soon as it has ended, so that the run can decide how to go on. The result is judged again, from the whole history.
import { journalPath } from "../../history/journal.ts";
import { readHistoryFiles } from "../../history/read.ts";
import type { AppPlan } from "../../program/plan.ts";
import type { AppEvent } from "../../program/record/events.ts";
import { nameHarmKind } from "../../results/tested.ts";
import { covers, type FindingKey } from "../../verdict/finding-key.ts";
import { judgeApp } from "../judge/judge.ts";
import { readRecord } from "../record/read-record.ts";
import { parseRounds } from "../record/read-round.ts";
import { findLibraryDefect } from "../result/library-defect.ts";

interface JudgedRun {
  plan: AppPlan;
  folder: string;
  known?: readonly FindingKey[] | undefined;
}

export interface JudgedRound {
  hasBaselineFailed: boolean;
  violations: number;
  /** The violations that end a run with `--bail`. */
  newViolations: number;
  baselineEvents: readonly AppEvent[];
}

/** Judges one round together with the baseline. A violation is new unless the file of known findings has it, or it is a known defect of the queue library. */
export async function judgeRound({ plan, folder, known = [] }: JudgedRun, round: number): Promise<JudgedRound> {
  const journals = [...new Set([1, round])].map((each) => journalPath(folder, each, 0, "app"));
  const rounds = parseRounds(plan, (await readHistoryFiles(journals, false)).armRounds);
  const record = readRecord(plan, rounds);
  const { harms, hasBaselineFailed } = judgeApp(record);
  const violations = harms.filter(({ excuse }) => !excuse);
  const own = violations.filter((harm) => !findLibraryDefect(harm, record));
  const fresh = own.filter(({ property, kind, trial: { fault } }) => {
    const found = { property, kind: nameHarmKind(kind), faults: fault === null ? [] : [fault] };
    return !known.some((finding) => covers(finding, found));
  });
  return {
    hasBaselineFailed,
    violations: violations.length,
    newViolations: fresh.length,
    baselineEvents: rounds[0]?.events ?? [],
  };
}
