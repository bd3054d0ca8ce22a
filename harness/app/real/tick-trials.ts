// The default trials of a run that moves its clocks. Each has one tick for its fault, so it begins just before the tick, or at a claim.
import { type AppPlan, listRoles, listWorkers, type Role } from "../../program/plan.ts";
import { STOP_GRACE_MS } from "../../program/stops.ts";
import type { Profile } from "../infer/profile.ts";
import { isClaim, type TickClaim } from "../infer/tick-profile.ts";
import type { Aim } from "./aim.ts";
import type { PlannedTrial } from "./steps.ts";

/** A pause or an outage lasts until the other workers are done with a short job. */
const ACROSS_TICK_MS = 5_000;
const SKEW_S = 2;
/** How many of a role's last claim commands get a kill. */
const KILLED_CLAIMS = 3;

const OTHER_FAULTS_LEFT_OUT =
  "failovers, restarts and pauses of Redis, partitions, idle timeouts and long outages (they need ticks at most 10 s apart)";

export function listTickTrials(plan: AppPlan, profile: Profile, hasPostgres: boolean): PlannedTrial[] {
  const { leadMs, runMs, claims } = profile.ticks!;
  const lastsMs = 2 * (leadMs + runMs) + ACROSS_TICK_MS;
  const across = `for=${ACROSS_TICK_MS}ms`;
  const beforeTick = (fault: string, parameters: string): PlannedTrial => ({
    fault,
    lastsMs,
    timing: "idle",
    text: `${fault}(${parameters})`,
  });

  function listOfRole({ name: role, workers }: Role): PlannedTrial[] {
    const own = claims.filter(({ worker }) => workers.includes(worker));
    const [first] = own;
    const target = `target=worker:${workers[0]}`;
    /** @param parameters end with `target=worker` or `target=client`, to which the worker's number is appended */
    function atClaim(claim: TickClaim, fault: string, parameters: string, more: Partial<Aim> = {}): PlannedTrial {
      const aim: Aim = {
        at: "take",
        workers,
        isMoment: (request) => isClaim(claim, request),
        fault: (worker) => `${fault}(${parameters}:${worker})`,
        ...more,
      };
      return { fault, lastsMs, aimed: true, aims: [aim] };
    }
    const hasCompetitor = workers.length > 1;
    // Without a lock or a queue, nothing is left to do after the effect.
    const hasCleanupStep = profile.jobLocks.length > 0 || own.length > 1;
    const deploy = first
      ? atClaim(first, "worker-terminate", `grace=${STOP_GRACE_MS}ms, target=worker`)
      : beforeTick("worker-terminate", `grace=${STOP_GRACE_MS}ms, ${target}`);
    const kills = own.slice(-KILLED_CLAIMS).map((claim) => atClaim(claim, "worker-kill", "target=worker"));
    if (!first) kills.push(beforeTick("worker-kill", target));
    else if (hasCleanupStep) kills.push(atClaim(first, "worker-kill", "target=worker", { at: "effect" }));
    const trials = [
      ...kills.map((kill, index) => (kills.length > 1 ? { ...kill, nth: index + 1 } : kill)),
      { ...deploy, graceful: true },
      hasCompetitor && beforeTick("worker-stop", `${across}, ${target}`),
      plan.workers > 1 && {
        ...beforeTick("worker-clock", `offset=-${SKEW_S}s, for=${SKEW_S + 1}s, ${target}`),
        clockBehindS: (worker: number) => (worker === workers[0] ? SKEW_S : 0),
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

export const listLeftOutOfTicks = ({ ticks }: Profile): string[] => [
  OTHER_FAULTS_LEFT_OUT,
  ...(ticks?.claims.length ? [] : ["faults between claim and work (no write was seen between a tick and its effect)"]),
];
