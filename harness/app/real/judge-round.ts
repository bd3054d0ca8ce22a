// Judges a round as soon as it has ended, so that the run can decide how to go on. The result is judged again, from the whole history.
import { journalPath } from "../../history/journal.ts";
import { readHistoryFiles } from "../../history/read.ts";
import type { AppPlan } from "../../program/plan.ts";
import type { AppEvent } from "../../program/record/events.ts";
import { nameHarmKind } from "../../results/tested.ts";
import { covers, type FindingKey } from "../../verdict/finding-key.ts";
import { type JudgedFailure, judgeApp } from "../judge/judge.ts";
import type { ViolationReport } from "../record/incidents.ts";
import { type RunRecord, readRecord } from "../record/read-record.ts";
import { type ParsedRound, parseRounds } from "../record/read-round.ts";
import { findAssumptions } from "../result/assumptions.ts";
import { findLibraryDefect } from "../result/library-defect.ts";
import { WARMUP_FAILED } from "./steps.ts";

interface JudgedRun {
  plan: AppPlan;
  folder: string;
  known?: readonly FindingKey[] | undefined;
}

export interface JudgedRound {
  hasBaselineFailed: boolean;
  /** True if something went wrong without faults, for which a busy machine may be to blame. */
  isBaselineInconclusive: boolean;
  violations: number;
  /** The violations that end a run with `--bail`. */
  newViolations: number;
  /** True if the failures suggest that parallel rounds share state. */
  showsSharing: boolean;
  /** True if the round's verdict might have been different on an idle machine. */
  dependsOnLoad: boolean;
  hasMissingWork: boolean;
  baselineEvents: readonly AppEvent[];
}

const CPU_LOAD_ASSUMPTIONS = ["machine-stalls", "busy-machine"];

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
  // Ignore load-related guesses from the baseline, since repeating this round cannot change them.
  const ofBaseline = listCpuLoadAssumptions(plan, rounds.slice(0, 1));
  const guessesLoad = listCpuLoadAssumptions(plan, rounds).some((guess) => !ofBaseline.includes(guess));
  return {
    showsSharing: suggestsSharedState(record),
    // A lost job or missed deadline may be due to load, so it must recur when the round runs alone. An observed failure, such as a duplicate, need not.
    dependsOnLoad:
      violations.length > 0 ? violations.every((harm) => isLostOrLate(harm) && own.includes(harm)) : guessesLoad,
    hasMissingWork: fresh.some(isLostOrLate),
    hasBaselineFailed,
    isBaselineInconclusive: ofBaseline.length > 0,
    violations: violations.length,
    newViolations: fresh.length,
    baselineEvents: rounds[0]?.events ?? [],
  };
}

/** Describes the assumptions about machine load that change the verdict of these rounds. */
function listCpuLoadAssumptions(plan: AppPlan, rounds: readonly ParsedRound[]): string[] {
  const record = readRecord(plan, rounds);
  const eventsOf = (trial: number) => record.trials[trial]!.events.events;
  const assumed = findAssumptions(plan, { ...record, eventsOf }, (other) => readRecord(other, rounds));
  return assumed.filter(({ name }) => CPU_LOAD_ASSUMPTIONS.includes(name)).map(({ message }) => message);
}

/** Whether a failure means that something did not happen in time: a lost job, a failed recovery or a late response. */
const isLostOrLate = ({ kind, property, incidents }: JudgedFailure<ViolationReport>): boolean =>
  kind === "lost" || property === "recovery" || incidents?.[0]?.check === "answers";

/** Whether parallel rounds seem to share state: unlike the baseline, this round failed before any fault, or saw the effect of a job that it never submitted. */
function suggestsSharedState({ rounds: [, round], incidents, ledger }: RunRecord): boolean {
  if (!round) return false;
  const faultNs = round.faults[0]?.startNs ?? Number.POSITIVE_INFINITY;
  const crashes = incidents.filter(({ check, atNs }) => check === "crashes" && atNs < faultNs);
  const strangers = ledger.filter(({ isSurplus, name = "" }) => isSurplus && /\d/.test(name));
  const isNew = (found: readonly { trial: number }[]) => found.length > 0 && found.every(({ trial }) => trial > 0);
  return round.marks("missed").some(({ detail }) => detail.why === WARMUP_FAILED) || isNew(crashes) || isNew(strangers);
}
