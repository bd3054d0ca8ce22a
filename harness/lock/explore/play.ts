import type { Check, Finding } from "../../contracts/check.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import type { ModuleRef } from "../../contracts/module-ref.ts";
import { UsageError } from "../../core/errors.ts";
import { loadModule } from "../../core/load-module.ts";
import { faultWindows, isInterruption } from "../../history/fault-windows.ts";
import { indexRound, type RoundIndex } from "../../history/round-index.ts";
import { linearizability, linearizabilityWithin } from "../../lock/checks/linearizability.ts";
import { checkRegistry, showHarm } from "../../lock/checks/registry.ts";
import { isFenced, planOfCell } from "../../lock/matrix/cell-plan.ts";
import type { MatrixLock, MatrixWorkloads } from "../../lock/matrix/cells.ts";
import { excused, isLimit } from "../../lock/matrix/judge-cell.ts";
import { jobOf } from "../../lock/worker/lock-worker.ts";
import { remembered } from "../../simulation/remembered.ts";
import { type LoadWorkloads, loadCopies } from "../virtual/load-copies.ts";
import { simulate } from "../virtual/simulate.ts";
import type { StartProcess } from "../virtual/worker.ts";
import { LONGEST_WITHIN_LEASE_MS, MAX_WORKERS, type Schedule, scenarioOf } from "./schedule.ts";
import type { Played } from "./search.ts";

/** What a search must know of the lock and of what surrounds it. */
export interface Subject {
  lock: MatrixLock;
  /** Where the queue and the jobs are that plans name. */
  queue: ModuleRef;
  jobs: Readonly<Record<string, ModuleRef & { needsFencing: boolean }>>;
}

/**
 * The plan of a schedule, for virtual time as for real processes.
 * @throws UsageError when its faults get in each other's way
 */
export function planOf(schedule: Schedule, subject: Subject): LockPlan {
  // Without the proxy a schedule is played in half the time.
  const proxied = schedule.faults.some(({ plan }) => plan.includes("client:") || plan.includes("on=command"));
  return { ...planOfCell(cellOf(schedule, subject), workloadsOf(subject)), proxied, slowsFloods: true };
}

function planIfPossible(schedule: Schedule, subject: Subject): LockPlan | undefined {
  try {
    return planOf(schedule, subject);
  } catch (error) {
    if (error instanceof UsageError) return undefined;
    throw error;
  }
}

const cellOf = (schedule: Schedule, { lock }: Subject) => ({
  id: "explored",
  repeat: 1,
  lock,
  scenario: scenarioOf(schedule),
  seed: schedule.seed,
});

const workloadsOf = ({ queue, jobs }: Subject): MatrixWorkloads => ({
  queue: () => ({ module: queue, ack: ["inside", "after"] }),
  job: (name) => jobs[name]!,
  scenarios: "",
});

/** Limits the search for a linearization. In a few schedules it would take as long as a hundred other schedules. */
const MAX_ORDERS = 1_000;
const checks: readonly Check[] = checkRegistry.map((check) =>
  check === linearizability ? linearizabilityWithin(MAX_ORDERS) : check,
);

/** What came of a schedule, and whether anything went wrong at all: also what no lock can prevent. */
export interface Judged extends Played {
  broke: boolean;
  /** Set if a check threw an error, as a sentence. Then the schedule may have a defect that nobody saw. */
  checkError: string | undefined;
}

/** Plays a schedule in virtual time. Undefined: its faults get in each other's way. */
export type Player = (schedule: Schedule) => Promise<Judged | undefined>;

export function createPlayer(subject: Subject): Player {
  let copies: Promise<LoadWorkloads[]> | undefined;
  const startersByJob = new Map<string, Promise<StartProcess>>();
  // The jobs that ship have no state of their own, so all workers may share one.
  async function starterFor(path: string): Promise<StartProcess> {
    copies ??= loadCopies({ lock: subject.lock.module.path, job: path, workers: MAX_WORKERS });
    const loaded = await copies;
    const job = jobOf(await loadModule(path), path);
    return async (worker) => ({ ...(await loaded[worker - 1]!()), job });
  }
  return async (schedule) => {
    const plan = planIfPossible(schedule, subject);
    if (!plan) return undefined;
    const startProcess = await remembered(startersByJob, plan.job.path, starterFor);
    const { areTimersExact } = schedule;
    const { armRounds, findings, notJudged } = await simulate({ plan, startProcess, checks, areTimersExact });
    const round = armRounds[0]!;
    const [checkError] = notJudged.map(
      ({ check, error }) =>
        `Not every schedule was judged, because of an error in the check ${check}: ${error.split("\n")[0]}.`,
    );
    return { round, checkError, ...judge(findings, indexRound(round), { schedule, subject, plan }) };
  };
}

/**
 * Sorts the findings of a schedule into three kinds:
 * - Findings that say nothing about the lock are left out, such as a job that ran again after its worker died.
 * - A limit of all locks is marked as `inherent`. It stays, because the findings that follow from it are no defects either.
 * - All others count against the lock.
 */
function judge(
  findings: readonly Finding[],
  index: RoundIndex,
  { schedule, subject, plan }: { schedule: Schedule; subject: Subject; plan: LockPlan },
): Pick<Judged, "findings" | "broke"> {
  const cell = cellOf(schedule, subject);
  const fenced = isFenced(cell, plan, workloadsOf(subject));
  // Without any fault, a lease that is longer than each job must not run out. For a lock that waits, the promise seems to end earlier than the
  // lease, since it counts from the call. So a late write proves nothing here.
  const isCalm =
    !faultWindows(index).some(isInterruption) && schedule.jobs.every(({ forMs }) => forMs <= LONGEST_WITHIN_LEASE_MS);
  const relevant = findings.filter(({ inherent, check }) => !inherent && !(isCalm && check === "late effects"));
  const unexcused = relevant.filter((finding) => !excused(finding, cell.scenario, fenced));
  const counts = (finding: Finding) => unexcused.includes(finding) && (isCalm || !isLimit(finding, relevant, index));
  return {
    findings: relevant.map((finding) => (counts(finding) ? finding : { ...finding, inherent: true })),
    broke: showHarm(unexcused),
  };
}
