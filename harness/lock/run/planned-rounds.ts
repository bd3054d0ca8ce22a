// The rounds of a lock run, and the workers and queue that each round gets.

import { basename, dirname, join } from "node:path";
import type { LockNode } from "../../contracts/lock-adapter.ts";
import type { LockPlan, PlannedArm, PlannedRound, PlannedTrial } from "../../contracts/lock-plan.ts";
import { MUTEX_SERVER } from "../../contracts/mutex-server.ts";
import type { QueueModule, QueueProducer } from "../../contracts/queue.ts";
import { isBuiltInWorkload, resolveDistFile } from "../../core/folders.ts";
import { requireExportedFunction } from "../../core/load-module.ts";
import type { Supervisor } from "../../core/supervisor/parent.ts";
import { journalPath } from "../../history/journal.ts";
import { keyPrefixOf } from "../../redis/leftover-keys.ts";
import { loadWorkload } from "../call/project.ts";
import type { WorkerAssignment } from "../messages.ts";
import { COMPANION_KEY_PREFIX } from "../plan/lock-name.ts";
import { armNameWithoutDoneCheck, planArmsWithoutDoneCheck } from "../plan/plain-handler.ts";
import type { RemoteHosts } from "../remote/hosts.ts";
import type { RunServers } from "./run-servers.ts";
import {
  createRoundWorkers,
  type RoundWorkers,
  type StartWorkerProcess,
  startWorkerProcess,
} from "./worker-process.ts";

/** One planned round of one arm (a lock, or a baseline without a lock). */
export interface PlannedArmRound {
  /** The settings for this round: the run's main plan, or the separate plan of an extra failure test (a trial). */
  plan: LockPlan;
  round: PlannedRound;
  arm: PlannedArm;
  armIndex: number;
  /** The extra failure test that this round runs. Absent for a main round. */
  trial?: PlannedTrial;
  /** The same round of other arms, which run concurrently in this arm's workers. */
  companions?: readonly PlannedArmRound[] | undefined;
}

/**
 * Lists the rounds of every lock and no-lock baseline in planned order, followed by the extra failure tests (trials).
 */
export function listArmRounds(plan: LockPlan): PlannedArmRound[] {
  return [...listOwnRounds(plan), ...listTrialRounds(plan.trials)];
}

/**
 * Orders the rounds of a run. Sequential rounds keep the plan's balanced order, so that drift in the machine's speed
 * favors neither a lock nor its baseline. Concurrent rounds start longest first, so that all end at about the same
 * time.
 */
export function orderArmRounds(plan: LockPlan, isConcurrent = false): PlannedArmRound[] {
  const plannedRounds = listArmRounds(plan);
  if (!isConcurrent) return plannedRounds;
  return shareWorkers(plannedRounds).toSorted((a, b) => b.plan.roundMs - a.plan.roundMs);
}

/** Moves each round that can run in another arm's workers into that round's companions. */
function shareWorkers(plannedRounds: readonly PlannedArmRound[]): PlannedArmRound[] {
  const shared = plannedRounds.map((armRound) => ({
    ...armRound,
    companions: plannedRounds.filter((other) => other !== armRound && canShareWorkers(armRound, other)),
  }));
  return shared.filter((_, index) => !shared.some(({ companions }) => companions.includes(plannedRounds[index]!)));
}

function canShareWorkers({ plan, round, arm }: PlannedArmRound, other: PlannedArmRound): boolean {
  if (other.round !== round || !arm.look || !hasShareableRounds(plan) || !isBuiltInWorkload(arm.lock)) return false;
  return other.arm.name === armNameWithoutDoneCheck(arm) || (arm.role === "lock" && runsAllArmsTogether(plan));
}

/**
 * Only the default faults hit all handlers alike: a fault that is aimed at one grant or command could miss the judged
 * handler. The user's modules are not shared, because they may have a fixed key, a pool or other state, through which
 * a companion would change the verdict.
 */
const hasShareableRounds = ({ profile, hasPlainHandler, job, queue }: LockPlan): boolean =>
  profile === "article" && hasPlainHandler === true && [job, queue].every(isBuiltInWorkload);

/**
 * Whether one set of workers can run a round for the lock and for its baselines. A library or a deliberately broken
 * lock may crash its workers, which would change the baselines' figures.
 */
export function runsAllArmsTogether(plan: LockPlan): boolean {
  const [arm, ...others] = plan.arms.filter(({ role }) => role === "lock");
  if (!arm || others.length > 0 || !hasShareableRounds(plan)) return false;
  const { path } = arm.lock;
  return dirname(path) === resolveDistFile("workloads/locks") && !basename(path).startsWith("broken");
}

/** One job handler in a round, with its own key prefix and effect log. */
export interface PlannedJobHandler extends PlannedArmRound {
  keyPrefix: string;
  witnessNode: LockNode;
}

export function planJobHandlers(
  armRound: PlannedArmRound,
  { runId, servers }: WorkerSetup,
): { main: PlannedJobHandler; companions: PlannedJobHandler[] } {
  const main = { ...armRound, keyPrefix: keyPrefixOf(runId), witnessNode: servers.witnessNode };
  const companions = (armRound.companions ?? []).map((companion, index) => {
    // Handlers with the same lock must not compete for its keys.
    const prefix = companion.arm.lock.path === armRound.arm.lock.path ? COMPANION_KEY_PREFIX : "";
    const arrivals = armRound.round.arrivals.map((job) => ({ ...job, key: prefix + job.key }));
    return {
      ...companion,
      round: { ...armRound.round, arrivals },
      keyPrefix: `${main.keyPrefix}${COMPANION_KEY_PREFIX}${index + 1}:`,
      witnessNode: { ...main.witnessNode, db: main.witnessNode.db + index + 1 },
    };
  });
  return { main, companions };
}

export const listTrialRounds = (trials: readonly PlannedTrial[] = []): PlannedArmRound[] =>
  trials.flatMap((trial) => listOwnRounds(trial.plan).map((armRound) => ({ ...armRound, trial })));

function listOwnRounds(plan: LockPlan): PlannedArmRound[] {
  const releasingFirst: LockPlan = { ...plan, ack: "after" };
  return plan.rounds.flatMap((round) => [
    ...round.order.map((armIndex) => ({ plan, round, arm: plan.arms[armIndex] as PlannedArm, armIndex })),
    ...planArmsWithoutDoneCheck(plan).map((arm, index) => ({
      plan: releasingFirst,
      round,
      arm,
      armIndex: plan.arms.length + index,
    })),
  ]);
}

/** Connects to the queue of a plan, to add jobs. */
export type ConnectQueueProducer = (node: LockNode, keyPrefix: string) => QueueProducer;

export async function loadQueueProducer({
  queue: { path, options = {} },
  visibilityMs,
}: LockPlan): Promise<ConnectQueueProducer> {
  const create = requireExportedFunction<QueueModule["createProducer"]>(
    await loadWorkload(path),
    "createProducer",
    path,
  );
  return (node, keyPrefix) => create({ node, keyPrefix, visibilityMs, options });
}

export interface WorkerSetup {
  runId: string;
  /** The run folder; journals are written below it. */
  folder: string;
  /** A folder for the servers' files. The caller removes it at the end. */
  temporaryFolder: string;
  supervisor: Supervisor;
  /** The other machines that have joined this run, and run some of its workers. */
  hosts?: RemoteHosts | undefined;
  /** Servers and network that fit the plan. They are emptied before each round. The caller closes them. */
  servers: RunServers;
  /** CLOCK_MONOTONIC at the start, ns, decimal. The times in the journals count from it. */
  startedAtMonotonicNs: string;
  /** Starts or reuses a worker process. By default, each worker gets a new process. */
  startProcess?: StartWorkerProcess;
  /** See `WorkerAssignment`. */
  savesMemory?: boolean | undefined;
}

export function startWorkersForRound(
  armRound: PlannedArmRound,
  setup: WorkerSetup,
  purpose: "round" | "first-try" | "benchmark" = "round",
): RoundWorkers {
  const { folder, temporaryFolder, supervisor, hosts, servers, startedAtMonotonicNs } = setup;
  const { startProcess = startWorkerProcess } = setup;
  const { main, companions } = planJobHandlers(armRound, setup);
  const assign = (
    { plan: { rounds: _, trials: __, ...plan }, round, arm, armIndex, keyPrefix, witnessNode }: PlannedJobHandler,
    worker: number,
    incarnation: number,
  ): WorkerAssignment => ({
    plan,
    arm: withMutexServer(arm, servers),
    round: round.round,
    worker,
    incarnation,
    startedAtMonotonicNs,
    journalFile:
      purpose === "round"
        ? journalPath(folder, round.round, armIndex, `worker${worker}.${incarnation}`)
        : join(temporaryFolder, `${purpose}-${armIndex}-${worker}.ndjson`),
    isBenchmark: purpose === "benchmark",
    savesMemory: setup.savesMemory,
    lockNodes: servers.lockNodes,
    discoverable: servers.topology.nodes.flatMap(({ address, direct }) =>
      [address, direct].map(({ host, port }) => ({ host, port })),
    ),
    queueNode: servers.queueNodes(plan).ofWorkers,
    witnessNode,
    keyPrefix,
    ...servers.markOf(worker),
  });
  const workers = createRoundWorkers({
    count: armRound.plan.workers,
    assign: (worker, incarnation) => ({
      ...assign(main, worker, incarnation),
      companions: companions.map((companion) => assign(companion, worker, incarnation)),
    }),
    startProcess(worker) {
      const options = { ...worker, supervisor };
      return startProcess(hosts?.runsWorker(worker.assignment.worker) ? hosts.withProcess(options) : options);
    },
  });
  // Start loading immediately. The round awaits `load` again, and handles any error there.
  workers.load().catch(() => {});
  return workers;
}

/**
 * Passes the address of the run's in-memory mutex server to the built-in `mutex-server` lock. Other locks are returned
 * unchanged.
 */
function withMutexServer(arm: PlannedArm, { mutexAddress }: RunServers): PlannedArm {
  const { lock } = arm;
  if (lock.name !== MUTEX_SERVER) return arm;
  return { ...arm, lock: { ...lock, options: { ...lock.options, address: mutexAddress } } };
}
