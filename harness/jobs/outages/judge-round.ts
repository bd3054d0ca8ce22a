// Computes a preliminary verdict after each fault test, to decide whether to stop or to rerun the test. The final
// verdict is computed later from all events.
import { journalPath } from "../../history/journal.ts";
import { readHistoryFiles } from "../../history/read.ts";
import { checkNameOfViolationKind } from "../../results/tested.ts";
import type { AppPlan } from "../../service/plan.ts";
import type { AppEvent } from "../../service/record/events.ts";
import { coversFinding, type FindingKey } from "../../verdict/finding-key.ts";
import { isCronJobLockedOut } from "../infer/stalls.ts";
import { computeVerdict, type FailureWithEvents } from "../judge/judge.ts";
import type { ViolationReport } from "../record/incidents.ts";
import { type RunRecord, readRecord } from "../record/read-record.ts";
import { type ParsedRound, parseRounds } from "../record/read-round.ts";
import { findAssumptions } from "../result/assumptions.ts";
import { findLibraryDefect } from "../result/library-defect.ts";
import { WARMUP_FAILED_MESSAGE } from "./steps.ts";

interface JudgedRun {
  plan: AppPlan;
  folder: string;
  known?: readonly FindingKey[] | undefined;
}

export interface RoundVerdict {
  hasBaselineFailed: boolean;
  /** True if something went wrong even in the fault-free run, but an overloaded machine may have caused it. */
  isBaselineInconclusive: boolean;
  violations: number;
  /**
   * The number of violations that are neither in the known-findings file nor known library bugs. Only these stop a run
   * with `--bail`.
   */
  newViolations: number;
  /**
   * True if the failures suggest that copies of the program, which test different faults in parallel, interfered with
   * each other.
   */
  showsSharing: boolean;
  dependsOnLoad: boolean;
  hasMissingWork: boolean;
  /** True if a key without a TTL has stopped a cron job, so that the round needs no repetition. */
  isLockedOut: boolean;
  baselineEvents: readonly AppEvent[];
}

const CPU_LOAD_ASSUMPTIONS = ["machine-stalls", "busy-machine"];

/**
 * Computes the verdict of one fault test (a round), together with the fault-free run. Known findings and known library
 * bugs do not count as new violations.
 */
export async function judgeRound({ plan, folder, known = [] }: JudgedRun, round: number): Promise<RoundVerdict> {
  const journals = [...new Set([1, round])].map((each) => journalPath(folder, each, 0, "app"));
  const rounds = parseRounds(plan, (await readHistoryFiles(journals, false)).armRounds);
  const record = readRecord(plan, rounds);
  const { harms, hasBaselineFailed } = computeVerdict(record);
  const violations = harms.filter(({ excuse }) => !excuse);
  const own = violations.filter((harm) => !findLibraryDefect(harm, record));
  const fresh = own.filter(({ property, kind, trial: { fault } }) => {
    const found = { property, kind: checkNameOfViolationKind(kind), faults: fault === null ? [] : [fault] };
    return !known.some((finding) => coversFinding(finding, found));
  });
  // Ignore signs of CPU overload from the fault-free run, because rerunning this fault test cannot change them.
  const ofBaseline = listCpuLoadAssumptions(plan, rounds.slice(0, 1));
  const guessesLoad = listCpuLoadAssumptions(plan, rounds).some((guess) => !ofBaseline.includes(guess));
  const isLockedOut = violations.some(({ kind }) => kind === "stuck data") && isCronJobLockedOut(rounds.at(-1)!.events);
  return {
    isLockedOut,
    showsSharing: suggestsSharedState(record),
    // A lost job or missed deadline may be due to CPU load, so it must be confirmed without parallel tests. An observed
    // failure, such as a duplicate, need not be.
    dependsOnLoad:
      violations.length > 0
        ? !isLockedOut && violations.every((harm) => isLostOrLate(harm) && own.includes(harm))
        : guessesLoad,
    hasMissingWork: !isLockedOut && fresh.some(isLostOrLate),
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
const isLostOrLate = ({ kind, property, incidents }: FailureWithEvents<ViolationReport>): boolean =>
  kind === "lost" || property === "recovery" || incidents?.[0]?.check === "answers";

/**
 * Whether parallel copies of the program seem to share state: this one failed before any fault, or executed a job that
 * was never submitted to it.
 */
function suggestsSharedState({ rounds: [, round], incidents, ledger }: RunRecord): boolean {
  if (!round) return false;
  const faultNs = round.faults[0]?.startNs ?? Number.POSITIVE_INFINITY;
  const crashes = incidents.filter(({ check, atNs }) => check === "crashes" && atNs < faultNs);
  const strangers = ledger.filter(({ isSurplus, name = "" }) => isSurplus && /\d/.test(name));
  const isNew = (found: readonly { trial: number }[]) => found.length > 0 && found.every(({ trial }) => trial > 0);
  return (
    round.marks("missed").some(({ detail }) => detail.why === WARMUP_FAILED_MESSAGE) ||
    isNew(crashes) ||
    isNew(strangers)
  );
}
