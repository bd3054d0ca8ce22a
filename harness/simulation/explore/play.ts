import type { Check, Finding } from "../../contracts/check.ts";
import type { Job } from "../../contracts/job.ts";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import type { ModuleRef } from "../../contracts/module-ref.ts";
import { UsageError } from "../../core/errors.ts";
import { loadModule } from "../../core/load-module.ts";
import { faultWindows, isInterruption } from "../../lock/checks/fault-windows.ts";
import { linearizability, linearizabilityWithin } from "../../lock/checks/linearizability.ts";
import { checkRegistry, classOf, showHarm } from "../../lock/checks/registry.ts";
import { indexRound } from "../../lock/checks/round-index.ts";
import { isFenced, planOfCell } from "../../lock/matrix/cell-plan.ts";
import type { MatrixLock, MatrixWorkloads } from "../../lock/matrix/cells.ts";
import { excused, isLimit } from "../../lock/matrix/judge-cell.ts";
import { jobOf } from "../../lock/worker/lock-worker.ts";
import { groupByCause } from "../../results/causes.ts";
import { loadCopies, type StartProcess } from "../load-copies.ts";
import { simulate } from "../simulate.ts";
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
export function planOf(schedule: Schedule, { lock, queue, jobs }: Subject): LockPlan {
  const cell = { id: "explored", repeat: 1, lock, scenario: scenarioOf(schedule), seed: schedule.seed };
  // Without the proxy a schedule is played in half the time.
  const proxied = schedule.faults.some(({ plan }) => plan.includes("client:") || plan.includes("on=command"));
  return { ...planOfCell(cell, workloadsFrom(queue, jobs)), proxied, slowsFloods: true };
}

function planIfPossible(schedule: Schedule, subject: Subject): LockPlan | undefined {
  try {
    return planOf(schedule, subject);
  } catch (error) {
    if (error instanceof UsageError) return undefined;
    throw error;
  }
}

const workloadsFrom = (queue: ModuleRef, jobs: Subject["jobs"]): MatrixWorkloads => ({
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

/** Plays schedules in virtual time. */
export function createPlayer(subject: Subject): (schedule: Schedule) => Promise<Judged | undefined> {
  let copies: Promise<StartProcess[]> | undefined;
  const jobsByPath = new Map<string, Promise<Job>>();
  // The jobs that ship have no state of their own, so all workers may share one.
  const loadJob = (path: string): Promise<Job> => {
    const known = jobsByPath.get(path) ?? loadModule(path).then((module) => jobOf(module, path));
    jobsByPath.set(path, known);
    return known;
  };
  return async (schedule) => {
    const plan = planIfPossible(schedule, subject);
    if (!plan) return undefined;
    const { path } = plan.job;
    copies ??= loadCopies({ lock: subject.lock.module.path, job: path, workers: MAX_WORKERS });
    const started = await copies;
    const job = await loadJob(path);
    const { armRounds, findings, notJudged } = await simulate({
      plan,
      startProcess: async (worker) => ({ ...(await started[worker - 1]!()), job }),
      checks,
    });
    const scenario = scenarioOf(schedule);
    const cell = { id: "explored", repeat: 1, lock: subject.lock, scenario, seed: schedule.seed };
    const fenced = isFenced(cell, plan, workloadsFrom(subject.queue, subject.jobs));
    const index = indexRound(armRounds[0]!);
    // Without any fault, a lease that is longer than each job must not run out. For a lock that waits, the promise seems to end earlier than the
    // lease, since it counts from the call. So a late write proves nothing here.
    const isCalm =
      !faultWindows(index).some(isInterruption) && schedule.jobs.every(({ forMs }) => forMs <= LONGEST_WITHIN_LEASE_MS);
    const against = findings.filter(({ inherent, check }) => !inherent && !(isCalm && check === "late effects"));
    const isExcused = (finding: Finding) => excused(finding, scenario, fenced);
    const isHarmless = (finding: Finding) => isExcused(finding) || (!isCalm && isLimit(finding, against, index));
    // A limit of all locks stays in the list, marked as such: other findings may follow from it, and are no defects
    // then, either.
    const judged = against.map((finding) => (isHarmless(finding) ? { ...finding, inherent: true } : finding));
    const breaking = against.filter((finding) => !isExcused(finding));
    const broke = groupByCause(breaking, classOf).some(({ findings: of }) =>
      showHarm(breaking.filter((finding) => of.includes(finding))),
    );
    const [checkError] = notJudged.map(
      ({ check, error }) =>
        `Not every schedule was judged, because of an error in the check ${check}: ${error.split("\n")[0]}.`,
    );
    return { findings: judged, round: armRounds[0]!, broke, checkError };
  };
}
