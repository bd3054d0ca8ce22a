// The servers and workers on which the rounds of a long real run follow each other.
import { join } from "node:path";
import type { LockPlan } from "../../contracts/lock-plan.ts";
import { makeFolders, withStorageErrors } from "../../core/storage-error.ts";
import { awaitWithTimeout } from "../../core/waiting.ts";
import { faultNamed } from "../../faults/registry.ts";
import { JOURNALS_FOLDER } from "../../history/journal.ts";
import { readInfoField } from "../../redis/server-info.ts";
import type { BenchmarkCrash, LatencyBenchmark, MemoryUse } from "../../results/lock-schema.ts";
import { sum } from "../../statistics/sums.ts";
import type { Warning } from "../../verdict/warnings.ts";
import type { LockAssertion } from "../assertions/assertion.ts";
import { repeatLatencyBenchmark } from "../benchmark/run-benchmarks.ts";
import { ServerCensus } from "../leaks/server-census.ts";
import { listArmRounds, type PlannedArmRound, startWorkersForRound } from "../run/planned-rounds.ts";
import type { EarlyEnd } from "../run/real-round.ts";
import { runRealRound } from "../run/real-round.ts";
import { type ServerSetOptions, startServerSets } from "../run/resources.ts";
import { earlyEnd } from "../run/run.ts";
import type { RunServers } from "../run/run-servers.ts";
import { warmUpWorkers } from "../run/warm-up.ts";
import type { StartWorkerProcess } from "../run/worker-process.ts";
import { hasReplicas, keepsKeys, QUEUE_DB, withGentleReset } from "./gentle-reset.ts";
import type { ResourcesInUse } from "./lock-growth.ts";
import { StandingWorkers } from "./standing-workers.ts";

interface RigOptions extends ServerSetOptions {
  /** CLOCK_MONOTONIC at the start, ns, decimal. */
  startedAtMonotonicNs: string;
  /** True to count what the locks leave behind. */
  countsResources: boolean;
  assertions?: readonly LockAssertion[] | undefined;
}

/** A set of servers, with the id that prefixes its keys. */
interface Lane {
  servers: RunServers;
  runId: string;
}

/**
 * Whether each lock and the baseline get their own servers, and so run concurrently. On the user's servers, only the
 * baseline can run beside a lock, and only if its faults cannot reach that lock.
 */
export function runsArmsConcurrently(
  { arms, rounds, load }: LockPlan,
  { externalServers, toxiproxyUrl }: Pick<RigOptions, "externalServers" | "toxiproxyUrl">,
): boolean {
  if (load.kind === "max" || toxiproxyUrl !== undefined) return false;
  if (externalServers.length === 0) return true;
  const hitsServer = rounds.some(({ faults }) => faults.some(({ name }) => faultNamed(name)?.needsOwnServer));
  return !hitsServer && arms.filter(({ role }) => role === "lock").length === 1;
}

export class LongRunRig {
  private readonly options: RigOptions;
  private readonly lanes: readonly Lane[];
  private readonly workers: StandingWorkers;
  private readonly end: EarlyEnd;
  private readonly censuses = new Map<Lane, ServerCensus>();

  static async start(options: RigOptions): Promise<LongRunRig> {
    const { plan, runId } = options;
    const count = runsArmsConcurrently(plan, options) ? plan.arms.length : 1;
    // Lanes that share the user's server each remove their own keys, so each needs its own prefix.
    const runIds = Array.from({ length: count }, (_, index) => (index === count - 1 ? runId : `${runId}b${index}`));
    const sets = await startServerSets(options, runIds);
    const lanes = sets.map((servers, index) => ({ servers: withGentleReset(servers, plan), runId: runIds[index]! }));
    return new LongRunRig(options, lanes);
  }

  private constructor(options: RigOptions, lanes: readonly Lane[]) {
    this.options = options;
    this.lanes = lanes;
    this.end = earlyEnd(
      options,
      lanes.map(({ servers }) => servers),
    );
    this.workers = new StandingWorkers(!hasReplicas(options.plan), this.end.breakOff);
  }

  /** Aborted when the user stops the run, or with the error that ended it. */
  get signal(): AbortSignal {
    return this.end.signal;
  }

  /** Runs one part, whose journals go into `folder`. Never rejects: an error aborts `signal`. */
  async play(plan: LockPlan, folder: string): Promise<void> {
    withStorageErrors(folder, () => makeFolders(join(folder, JOURNALS_FOLDER)));
    const byLane = Map.groupBy(listArmRounds(plan), ({ armIndex }) => this.laneOf(armIndex));
    await Promise.all(
      [...byLane].map(async ([lane, armRounds]) => {
        for (const armRound of armRounds)
          if (!this.signal.aborted) await this.playRound(armRound, lane, folder).catch(this.end.breakOff);
      }),
    );
  }

  /** Repeats the latency benchmark of a lock on its workers. Its crashes come from `takeCrashes`. */
  async repeatBenchmark(
    plan: LockPlan,
    arm: string,
  ): Promise<{ benchmark: LatencyBenchmark | undefined; warnings: Warning[] }> {
    const lane = this.laneOf(plan.arms.findIndex(({ name }) => name === arm));
    const { latency, benchmarkCrashes, warnings } = await repeatLatencyBenchmark(arm, {
      ...this.options,
      ...lane,
      plan,
      folder: this.options.temporaryFolder,
      startProcess: this.startProcess,
      signal: this.signal,
      onStart() {},
    });
    for (const crash of benchmarkCrashes) this.workers.noteCrash(crash);
    return { benchmark: latency[0], warnings };
  }

  /** The crashes between rounds since the last call. */
  takeCrashes(): BenchmarkCrash[] {
    return this.workers.takeCrashes();
  }

  /** Reads the memory that each lock's workers and servers use between two rounds. */
  async readMemory(): Promise<Map<string, MemoryUse>> {
    const entries = this.options.plan.arms.map(async ({ name }, index): Promise<[string, MemoryUse]> => {
      const [ofWorkers, redisBytes] = await Promise.all([
        this.workers.readMemory(name),
        readRedisMemory(this.laneOf(index).servers),
      ]);
      return [name, { ...ofWorkers, redisBytes }];
    });
    return new Map(await Promise.all(entries));
  }

  /** Counts what the workers and the server of each lock and baseline hold between two rounds. */
  async countResources(): Promise<Map<string, ResourcesInUse>> {
    const { plan } = this.options;
    // The keys of several locks on one server cannot be told apart.
    const hasOwnServer = this.lanes.length > 1 || plan.arms.filter(({ role }) => role === "lock").length === 1;
    const entries = plan.arms.map(async ({ name, role }, index): Promise<[string, ResourcesInUse]> => {
      const countsKeys = role === "lock" && hasOwnServer && keepsKeys(plan);
      const server = countsKeys ? await this.countInServer(this.laneOf(index)) : undefined;
      return [name, { workers: await this.workers.countResources(name), server }];
    });
    return new Map(await Promise.all(entries));
  }

  async close(): Promise<void> {
    this.workers.close();
    await Promise.all(this.lanes.map(({ servers }) => servers.close()));
  }

  private laneOf(armIndex: number): Lane {
    return this.lanes[armIndex] ?? this.lanes[0]!;
  }

  /** Undefined if the server is down, or refuses a command. A lock on several servers writes the same to each. */
  private countInServer(lane: Lane): Promise<ResourcesInUse["server"]> {
    const census = this.censuses.getOrInsertComputed(lane, () => new ServerCensus());
    const counting = census.count(lane.servers.topology.nodes[0]!.admin, QUEUE_DB).catch(() => undefined);
    return awaitWithTimeout(INFO_LIMIT_MS, counting, () => undefined);
  }

  private readonly startProcess: StartWorkerProcess = ({ assignment, ...options }) =>
    this.workers.start({ ...options, assignment: { ...assignment, countsResources: this.options.countsResources } });

  private async playRound(armRound: PlannedArmRound, lane: Lane, folder: string): Promise<void> {
    const setup = { ...this.options, ...lane, folder, startProcess: this.startProcess };
    if (armRound.plan.load.kind === "max") await warmUpWorkers(armRound, this.workers, { ...setup, ...this.end });
    const workers = startWorkersForRound(armRound, setup);
    workers.broken.catch(this.end.breakOff);
    await runRealRound(armRound, { ...setup, ...this.end, workers, onPhase() {} });
  }
}

const INFO_LIMIT_MS = 2_000;

/** The memory that the lock's servers use. Undefined if one is down, or refuses INFO. */
async function readRedisMemory({ topology }: RunServers): Promise<number | undefined> {
  const infos = Promise.all(topology.nodes.map(({ admin }) => admin.info("memory"))).catch(() => undefined);
  const texts = await awaitWithTimeout(INFO_LIMIT_MS, infos, () => undefined);
  return (texts && sum(texts, (text) => Number(readInfoField(text, "used_memory")))) || undefined;
}
