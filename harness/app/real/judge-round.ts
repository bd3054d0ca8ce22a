// Judges a round as soon as it has ended, so that the run can decide how to go on. The result is judged again, from the whole history.
import { journalPath } from "../../history/journal.ts";
import { readHistoryFiles } from "../../history/read.ts";
import type { AppPlan } from "../../program/plan.ts";
import type { AppEvent } from "../../program/record/events.ts";
import { nameHarmKind } from "../../results/tested.ts";
import { covers, type FindingKey } from "../../verdict/finding-key.ts";
import { type JudgedHarm, judgeApp } from "../judge/judge.ts";
import type { SeenIncident } from "../record/incidents.ts";
import { type RunRecord, readRecord } from "../record/read-record.ts";
import { type ParsedRound, parseRounds } from "../record/read-round.ts";
import { findAssumptions } from "../result/assumptions.ts";
import { findLibraryDefect } from "../result/library-defect.ts";
import { FAILED_BEFORE } from "./steps.ts";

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
  /** True: on an idle machine, the round might have had another verdict. */
  dependsOnLoad: boolean;
  baselineEvents: readonly AppEvent[];
}

const GUESSES_OF_LOAD = ["machine-stalls", "busy-machine"];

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
  const ofBaseline = listGuessesOfLoad(plan, rounds.slice(0, 1));
  const guessesLoad = listGuessesOfLoad(plan, rounds).some((guess) => !ofBaseline.includes(guess));
  return {
    showsSharing: showsSharing(record),
    // An absence must repeat when the trial runs alone. An observed failure, such as a duplicate, needs no confirmation.
    dependsOnLoad:
      violations.length > 0 ? violations.every((harm) => isAbsence(harm) && own.includes(harm)) : guessesLoad,
    hasBaselineFailed,
    isBaselineInconclusive: ofBaseline.length > 0,
    violations: violations.length,
    newViolations: fresh.length,
    baselineEvents: rounds[0]?.events ?? [],
  };
}

/** The guesses about a busy machine that change a property of these rounds, as sentences. */
function listGuessesOfLoad(plan: AppPlan, rounds: readonly ParsedRound[]): string[] {
  const record = readRecord(plan, rounds);
  const eventsOf = (trial: number) => record.trials[trial]!.events.events;
  const assumed = findAssumptions(plan, { ...record, eventsOf }, (other) => readRecord(other, rounds));
  return assumed.filter(({ name }) => GUESSES_OF_LOAD.includes(name)).map(({ message }) => message);
}

/** Whether something did not happen, or not in time. */
const isAbsence = ({ kind, property, incidents }: JudgedHarm<SeenIncident>): boolean =>
  kind === "lost" || property === "recovery" || incidents?.[0]?.check === "answers";

/** Signs of shared state, unless the baseline had them too: a failure before any fault, or an effect of a job that this round never submitted. */
function showsSharing({ rounds: [, round], incidents, ledger }: RunRecord): boolean {
  if (!round) return false;
  const faultNs = round.faults[0]?.startNs ?? Number.POSITIVE_INFINITY;
  const crashes = incidents.filter(({ check, atNs }) => check === "crashes" && atNs < faultNs);
  const strangers = ledger.filter(({ isSurplus, name = "" }) => isSurplus && /\d/.test(name));
  const isNew = (found: readonly { trial: number }[]) => found.length > 0 && found.every(({ trial }) => trial > 0);
  return round.marks("missed").some(({ detail }) => detail.why === FAILED_BEFORE) || isNew(crashes) || isNew(strangers);
}
