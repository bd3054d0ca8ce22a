import { writeFileSync } from "node:fs";
import { basename, join } from "node:path";
import type { TopologyName } from "../../contracts/fault.ts";
import { formatDurationMs } from "../../core/config/units.ts";
import { invalidOptionsError } from "../../core/errors.ts";
import { quoteIfNeeded } from "../../faults/plan-language/parse.ts";
import { makeTemporalFollowDate } from "../../faults/temporal-now.ts";
import type { MovedClock } from "../../service/moved-clock.ts";
import { type AppPlan, findTimetable, listRoles, listWorkers, type Role, servesHttp } from "../../service/plan.ts";
import { STOP_GRACE_MS } from "../../service/stops.ts";
import { chooseSkewMs, listGapsMs } from "../../service/timetable.ts";
import { mayHaveEffects, type Profile, takesJobs } from "../infer/profile.ts";
import { getSituation } from "../situations.ts";
import { recoveryBoundMs } from "../trial/recovery-bound.ts";
import type { TargetedFault } from "./fault-points.ts";
import { LONGER_THAN_CLIENT_TIMEOUT_MS, RECEIVER_HANG_FAULT_NAME } from "./real-testbed.ts";
import { isSentinelOrCluster } from "./servers.ts";
import type { PlannedTrial } from "./steps.ts";
import { listCronFaultTrials, listSkippedCronFaults } from "./tick-trials.ts";

interface FaultPlanInput {
  plan: AppPlan;
  profile: Profile;
  topology: TopologyName;
  hasPostgres: boolean;
  skipped: readonly string[];
  /** The faults selected with `--only-faults`. If empty, all default faults run. */
  only: readonly string[];
  hasTestedKills: boolean;
  temporaryFolder: string;
  clock: MovedClock | undefined;
  environment: Readonly<Record<string, string | undefined>>;
}

/**
 * The duration of a simulated outage. Google documents this as the average for a Memorystore failover that is caused by
 * a repair.
 */
const OUTAGE_MS = 30_000;
/** The simulated PostgreSQL restart is short, because a long outage is already tested by refusing connections. */
const POSTGRES_RESTART_MS = 5_000;
const CLOCK_OFFSET_MS = 2_000;

/** Each timed kill needs a job and a restart, so only this many of a job's writes get one. */
const MAX_KILLED_WRITES = 8;

const formatMs = (ms: number) => formatDurationMs(Math.ceil(ms));

/**
 * Plans which default faults to test, each in a round with fresh workers, and lists the skipped faults.
 * @throws UsageError if a fault of `--only-faults` does not apply
 */
export function planDefaultTrials(context: FaultPlanInput): { rounds: PlannedTrial[]; leftOut: string[] } {
  const { plan, profile, skipped, only } = context;
  const roles = listRoles(plan);
  const clocks = profile.ticks ? [] : roles.map((role) => clockSkewTrial(role, context));
  const trials = profile.ticks
    ? listCronFaultTrials(plan, profile, context.hasPostgres)
    : [
        ...listConnectionTrials(context),
        ...clocks.filter((clock) => typeof clock === "object"),
        ...roles.flatMap((role) => listWorkerTrials(role, context)),
        ...listServerTrials(context),
      ];
  const all = trials.filter(({ fault }) => !(profile.usesOnlyPostgres && getSituation(fault).isRedisOnly));
  const isWanted = (fault: string) =>
    !(fault === "worker-kill" && context.hasTestedKills) &&
    (only.length === 0 || only.includes(fault)) &&
    !skipped.includes(fault) &&
    !skipped.includes(fault.split("(")[0]!);
  const wanted = all
    .filter(({ fault }) => isWanted(fault))
    .map((trial) => (only.length === 0 && getSituation(trial.fault).isRare ? { ...trial, tolerated: true } : trial));
  const unfit = only.find((fault) => !all.some((trial) => trial.fault === fault));
  if (unfit !== undefined) {
    const others = [...new Set(all.map(({ fault }) => fault))].join(", ");
    throw invalidOptionsError(
      `--only-faults ${unfit}: this fault does not apply to this program and topology. Choose from ${others}.`,
    );
  }
  const reasons = new Set(clocks.filter((clock) => typeof clock === "string"));
  return {
    rounds: wanted,
    leftOut: [
      ...(profile.ticks ? listSkippedCronFaults(profile) : []),
      ...(!profile.ticks && isWanted("worker-kill") ? listSkippedKills(profile) : []),
      ...(profile.usesOnlyPostgres ? ["Redis faults (no worker connected to this run's Redis)"] : []),
      ...(isWanted("worker-clock") ? [...reasons].map((reason) => `worker-clock (${reason})`) : []),
    ],
  };
}

/** Times a Redis pause to start while a worker holds a job's lock, which random timing would often miss. */
function triggerWhileLockHeld(trial: PlannedTrial, plan: AppPlan, profile: Profile): PlannedTrial {
  const { text, ...rest } = trial;
  if (text === undefined || !profile.jobLocks.some(({ isLeaderLock }) => !isLeaderLock)) return trial;
  return { ...rest, aimed: true, aims: [{ at: "take", workers: listWorkers(plan), fault: () => text }] };
}

/**
 * Builds the `target=` fault parameter that selects all workers' connections, but not those of the producer or
 * `--check`.
 */
const formatAllWorkersTarget = (plan: AppPlan): string =>
  `target=${listWorkers(plan)
    .map((worker) => `client:${worker}`)
    .join("+")}`;

const makeTrial = (fault: string, parameters: string, lastsMs: number, timing: PlannedTrial["timing"] = "after") => ({
  fault,
  lastsMs,
  timing,
  text: `${fault.split("(")[0]}(${parameters})`,
});

/**
 * Lists the tests of connection faults. These faults start between jobs, so that the tests need not wait for a job's
 * lock to expire.
 */
function listConnectionTrials({ plan, profile, topology }: FaultPlanInput): PlannedTrial[] {
  const target = formatAllWorkersTarget(plan);
  const { lateWrite, isProducerProxied } = profile;
  const write = lateWrite && `command=${quoteIfNeeded(lateWrite.command)}, key=${quoteIfNeeded(lateWrite.key)}`;
  // Refusing connections closes the server's port only if it applies to all clients. If other clients, such as the
  // producer, must stay connected, target just the workers.
  const ofWorkers = isProducerProxied || topology !== "single" ? `, ${target}` : "";
  return [
    makeTrial("refuse", `for=${formatMs(OUTAGE_MS)}${ofWorkers}`, OUTAGE_MS),
    makeTrial("reset-handshake", `for=2s, ${target}`, 2_000),
    // Keep the workers running after Redis restarts, because a Lua script that only a timer calls may fail with
    // NOSCRIPT much later.
    topology !== "external" && {
      ...makeTrial("redis-restart", "target=node:1", LONGER_THAN_CLIENT_TIMEOUT_MS, "idle"),
      keepRunningMs: LONGER_THAN_CLIENT_TIMEOUT_MS,
    },
    makeTrial("drop-idle", `idle=1s, for=2s, ${target}`, 2_000, "idle"),
    write !== undefined && makeTrial("delay-request", `${write}, delay=700ms, for=5s, ${target}`, 5_000),
    plan.effects?.in === "requests" && makeTrial(RECEIVER_HANG_FAULT_NAME, "", LONGER_THAN_CLIENT_TIMEOUT_MS),
  ].filter((trial) => trial !== false);
}

function listServerTrials({ plan, profile, topology, hasPostgres }: FaultPlanInput): PlannedTrial[] {
  const target = formatAllWorkersTarget(plan);
  const awayMs = (profile.leaseMs ?? LONGER_THAN_CLIENT_TIMEOUT_MS - 1_000) + 1_000;
  const isPausable = topology !== "external" && topology !== "cluster";
  const text = isPausable ? `redis-pause(for=${formatMs(awayMs)})` : `partition(for=${formatMs(awayMs)}, ${target})`;
  const isManaged = !isSentinelOrCluster(topology);
  return [
    hasPostgres && makeTrial("postgres-restart", `for=${formatMs(POSTGRES_RESTART_MS)}`, POSTGRES_RESTART_MS, "amid"),
    topology === "sentinel"
      ? makeTrial("redis-pause", "for=1h, target=node:1", LONGER_THAN_CLIENT_TIMEOUT_MS, "until replaced")
      : triggerWhileLockHeld({ fault: "redis-pause", lastsMs: awayMs, timing: "amid", text }, plan, profile),
    isManaged && makeTrial("managed-failover(old=closed)", `old=closed, ${target}`, 0, "idle"),
    isManaged && makeTrial("managed-failover", target, OUTAGE_MS, "idle"),
    topology === "cluster" && makeTrial("redis-reshard", "slots=16", 2_000, "amid"),
    !isManaged && { ...makeTrial("redis-failover", "for=5s", 5_000, "amid"), losesWrites: true },
    // Killing Redis takes longer to test, because clients may wait before they reconnect, and jobs wait for their locks
    // to expire.
    topology !== "external" && makeTrial("redis-kill", "for=500ms, target=node:1", 6_000 + awayMs, "amid"),
  ].filter((trial) => trial !== false);
}

function listSkippedKills({ jobWrites }: Profile): string[] {
  const names = jobWrites.slice(MAX_KILLED_WRITES).map(({ name }) => name);
  return names.length > 0
    ? [`a kill after ${names.join(", ")} (only a job's first ${MAX_KILLED_WRITES} writes are each tested with a kill)`]
    : [];
}

function listWorkerTrials(processType: Role, { plan, profile, clock }: FaultPlanInput): PlannedTrial[] {
  const { name: role, workers } = processType;
  const { timeoutsMs, paceMs } = profile;
  // A clock jump skips the wait for the queue's timeouts, but a paused worker must wait them out in real time.
  const estimateWaitMs = (fault: string) =>
    Math.min(0.7 * timeoutsMs, clock && fault !== "worker-stop" ? LONGER_THAN_CLIENT_TIMEOUT_MS : Infinity);
  // Faults normally target a point within a job. A process type that consumes no jobs, such as an API or a scheduler,
  // is hit at any command instead.
  const isConsumer = takesJobs(processType, profile);
  const aimed = (fault: string, parameters: string, ...moments: Pick<TargetedFault, "at" | "endsWhenTakenOver">[]) => ({
    fault,
    role,
    aimed: true,
    lastsMs: Math.max(fault === "partition" ? LONGER_THAN_CLIENT_TIMEOUT_MS : 0, estimateWaitMs(fault)) + 2 * paceMs,
    aims: (isConsumer ? moments : [{ at: "any command" } as const]).map((moment) => ({
      ...moment,
      workers,
      fault: (worker: number) => `${fault}(${parameters}:${worker})`,
    })),
  });
  const hasJobLock = profile.jobLocks.some(({ isLeaderLock }) => !isLeaderLock);
  const writes = profile.jobWrites.slice(0, MAX_KILLED_WRITES);
  const kills = aimed(
    "worker-kill",
    "target=worker",
    ...(mayHaveEffects(processType, profile) ? [{ at: "effect" } as const] : []),
    ...writes.filter((write) => write.workers.some((one) => workers.includes(one))).map((at) => ({ at })),
    // Test a crash between writing a key and setting its TTL. With job locks this is unnecessary, because the crash
    // right after acquiring the lock covers it.
    ...(profile.withoutTtl.size > 0 && !hasJobLock ? [{ at: "before the TTL" } as const] : []),
    { at: "take" },
  );
  // The longest pause of a worker, during which others should take over its job.
  const pauseMs = LONGER_THAN_CLIENT_TIMEOUT_MS + (isConsumer ? timeoutsMs + 2 * paceMs : 0);
  const stop = `grace=${formatMs(STOP_GRACE_MS)}, target=worker`;
  // Pub/Sub subscribers and servers without a load balancer keep receiving work after SIGTERM, so they are shut down
  // between jobs instead of during one.
  const getsWorkUnasked = (servesHttp(plan) && !plan.http && profile.jobLocks.length === 0) || !profile.usesKeys;
  return [
    {
      ...(getsWorkUnasked
        ? { ...makeTrial("worker-terminate", `${stop}:${workers[0]}`, 0, "idle"), role }
        : { ...aimed("worker-terminate", stop, { at: "in the job" }), lastsMs: 2 * paceMs }),
      graceful: true,
    },
    workers.length > 1 &&
      aimed("worker-stop", `for=${formatMs(pauseMs)}, target=worker`, { at: "last read", endsWhenTakenOver: true }),
    // An effect that names no worker is known to be the target's only if no other worker can have had it.
    { ...kills, lateWorkers: isConsumer && profile.effectWorkers.includes(0) ? workers.slice(1) : undefined },
    aimed("reset", "for=1ms, target=client", { at: "take" }),
    aimed("partition", `direction=replies, for=${formatMs(LONGER_THAN_CLIENT_TIMEOUT_MS)}, target=client`, {
      at: "take",
    }),
  ].filter((trial) => trial !== false);
}

/** Describes the program's lock TTL and the resulting recovery deadline, for the user. */
export function describeTimeouts(plan: Pick<AppPlan, "recoverWithinMs">, profile: Profile): string {
  const { jobLocks, leaseMs, timeoutsMs, paceMs } = profile;
  const lock = jobLocks.find((one) => one.leaseMs === leaseMs && leaseMs !== null);
  const lease = lock ? `The lock ${lock.name} expires after ${formatMs(leaseMs ?? 0)}. ` : "";
  const waits =
    timeoutsMs > (leaseMs ?? 0) ? `Redelivering a dead worker's job may take ${formatMs(timeoutsMs)}. ` : "";
  const [soonMs, lateMs] = [recoveryBoundMs(plan, { timeoutsMs: 0, paceMs }), recoveryBoundMs(plan, profile)];
  const late = lateMs > soonMs ? `, or within ${formatMs(lateMs)} if the fault has left a job waiting` : "";
  return `${lease}${waits}Work must resume within ${formatMs(soonMs)} after a fault${late} (--recover-within).`;
}

/**
 * Builds the test in which one worker's clock runs ahead of the others. Returns a string with the reason if that cannot
 * be tested.
 */
function clockSkewTrial(
  { name: role, command, workers: [first] }: Role,
  context: FaultPlanInput,
): PlannedTrial | string {
  const { plan, temporaryFolder, environment } = context;
  if (plan.workers === 1) return "it needs two workers";
  const timetable = findTimetable(plan);
  const offsetMs = timetable ? chooseSkewMs(Math.min(...listGapsMs(timetable, Date.now()))) : CLOCK_OFFSET_MS;
  const trial = {
    ...makeTrial("worker-clock", `offset=${formatMs(offsetMs)}, for=4s, target=worker:${first}`, 4_000),
    role,
  };
  if (/^(node|npm|npx|pnpm|yarn|tsx|ts-node)$/.test(basename(command[0]?.split(" ")[0] ?? ""))) {
    const file = join(temporaryFolder, "wrong-clock.cjs");
    writeFileSync(file, makeClockSkewScript(offsetMs));
    const options = plan.env.NODE_OPTIONS ?? environment.NODE_OPTIONS ?? "";
    const variables = { NODE_OPTIONS: `${options} --require ${JSON.stringify(file)}` };
    return { ...trial, environmentOf: (worker) => (worker === first ? variables : {}) };
  }
  if (!context.clock) return "install libfaketime, or start the program with node";
  return { ...trial, clockBehindS: (worker) => (worker === first ? -offsetMs / 1000 : 0) };
}

const makeClockSkewScript = (offsetMs: number): string => `const trueNow = Date.now;
const now = () => trueNow() + ${offsetMs};
Date.now = now;
globalThis.Date = new Proxy(Date, {
  construct: (target, args, newTarget) => Reflect.construct(target, args.length === 0 ? [now()] : args, newTarget),
});
(${makeTemporalFollowDate})();
`;
