// The default fault tests for a cron job on a fake clock. Each injects its fault just before the job is due, or when a
// worker claims the run.
import { type AppPlan, listRoles, listWorkers, type Role } from "../../service/plan.ts";
import { STOP_GRACE_MS } from "../../service/stops.ts";
import { mayHaveEffects, type Profile } from "../infer/profile.ts";
import { type CronRunClaim, matchesCronClaim } from "../infer/tick-profile.ts";
import type { TargetedFault } from "./fault-points.ts";
import type { PlannedTrial } from "./steps.ts";

/**
 * The duration of a pause or outage that is injected when a cron job is due: long enough for the other workers to
 * finish a short job.
 */
const FAULT_DURATION_MS = 5_000;
const CLOCK_SKEW_S = 2;
/**
 * A worker may send several writes to claim a cron run. A kill is tested after each of the last ones, up to this
 * number.
 */
const MAX_KILL_POINTS = 3;

const SKIPPED_FAULTS_NOTE =
  "failovers, restarts and pauses of Redis, partitions, idle timeouts and long outages (they need a cron job that runs at least every 10 s)";

export function listCronFaultTrials(plan: AppPlan, profile: Profile, hasPostgres: boolean): PlannedTrial[] {
  const { leadMs, runMs, claims } = profile.ticks!;
  const lastsMs = 2 * (leadMs + runMs) + FAULT_DURATION_MS;
  const across = `for=${FAULT_DURATION_MS}ms`;
  const beforeTick = (fault: string, parameters: string): PlannedTrial => ({
    fault,
    lastsMs,
    timing: "idle",
    text: `${fault}(${parameters})`,
  });

  function listOfRole(processType: Role): PlannedTrial[] {
    const { name: role, workers } = processType;
    const own = claims.filter(({ worker }) => workers.includes(worker));
    const [first] = own;
    const target = `target=worker:${workers[0]}`;
    /**
     * Plans a fault for the moment a worker claims the cron run. `parameters` must end with `target=worker` or
     * `target=client`; the worker's number is appended.
     */
    function atClaim(
      claim: CronRunClaim,
      fault: string,
      parameters: string,
      more: Partial<TargetedFault> = {},
    ): PlannedTrial {
      const aim: TargetedFault = {
        at: "take",
        workers,
        isMoment: (request) => matchesCronClaim(claim, request),
        fault: (worker) => `${fault}(${parameters}:${worker})`,
        ...more,
      };
      return { fault, lastsMs, aimed: true, aims: [aim] };
    }
    const hasCompetitor = workers.length > 1;
    // A kill after the job's side effect matters only if the worker still has a lock to release or a queue entry to
    // acknowledge.
    const hasCleanupStep = profile.jobLocks.length > 0 || own.length > 1;
    const deploy = first
      ? atClaim(first, "worker-terminate", `grace=${STOP_GRACE_MS}ms, target=worker`)
      : beforeTick("worker-terminate", `grace=${STOP_GRACE_MS}ms, ${target}`);
    const kills = own.slice(-MAX_KILL_POINTS).map((claim) => atClaim(claim, "worker-kill", "target=worker"));
    if (!first) kills.push(beforeTick("worker-kill", target));
    else if (hasCleanupStep && mayHaveEffects(processType, profile))
      kills.push(atClaim(first, "worker-kill", "target=worker", { at: "effect" }));
    const trials = [
      ...kills.map((kill, index) => (kills.length > 1 ? { ...kill, nth: index + 1 } : kill)),
      { ...deploy, graceful: true },
      hasCompetitor && beforeTick("worker-stop", `${across}, ${target}`),
      plan.workers > 1 && {
        ...beforeTick("worker-clock", `offset=-${CLOCK_SKEW_S}s, for=${CLOCK_SKEW_S + 1}s, ${target}`),
        clockBehindS: (worker: number) => (worker === workers[0] ? CLOCK_SKEW_S : 0),
      },
      first && atClaim(first, "reset", "for=1ms, target=client"),
    ];
    return trials.flatMap((trial) => (trial ? { ...trial, role } : []));
  }

  const clients = listWorkers(plan).map((worker) => `client:${worker}`);
  return [
    ...listRoles(plan).flatMap(listOfRole),
    beforeTick("refuse", `${across}, target=${clients.join("+")}`),
    ...(hasPostgres ? [beforeTick("postgres-restart", across)] : []),
  ];
}

export const listSkippedCronFaults = ({ ticks }: Profile): string[] => [
  SKIPPED_FAULTS_NOTE,
  ...(ticks?.claims.length
    ? []
    : ["faults between claiming a cron tick and doing its work (the program wrote nothing before the effect)"]),
];
