import { setMaxListeners } from "node:events";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import type { LockNode } from "../../contracts/lock-adapter.ts";
import type { LockPlan, PlannedArm, PlannedRound, PlannedTrial } from "../../contracts/lock-plan.ts";
import { MUTEX_SERVER } from "../../contracts/mutex-server.ts";
import type { QueueModule, QueueProducer } from "../../contracts/queue.ts";
import { exportedFunction, loadModule } from "../../core/load-module.ts";
import type { NodeAddress } from "../../core/redis-url.ts";
import { makeFolders, writing } from "../../core/storage-error.ts";
import type { Supervisor } from "../../core/supervisor/parent.ts";
import { unlessAborted } from "../../core/waiting.ts";
import { JOURNALS_FOLDER, journalPath, openJournal } from "../../history/journal.ts";
import type { RedisInstallation } from "../../redis/find-system.ts";
import { keyPrefixOf } from "../../redis/leftover-keys.ts";
import type { FullLoadSlices } from "../../results/lock-schema.ts";
import type { WorkerAssignment } from "../messages.ts";
import type { RemoteHosts } from "../remote/hosts.ts";
import { startTrace, type TraceRecorder } from "../trace/node-trace.ts";
import { type ArmRoundPhase, type ArmRoundTrace, runArmRound } from "./arm-round.ts";
import { measureSlices } from "./full-load.ts";
import { watchProcessors } from "./processors.ts";
import { type RunServers, type ServerEnvironment, startRunServers } from "./run-servers.ts";
import { hasOnlyOwnCommands, readServerCounters } from "./server-counters.ts";
import { readWitness, type WitnessReader } from "./witness.ts";
import {
  createRoundWorkers,
  type RoundWorkers,
  type StartWorkerProcess,
  startWorkerProcess,
  WorkerRefusal,
} from "./worker-process.ts";

/** The progress of a run. It is reported at each change of phase. */
export interface LockProgress {
  phase: "starting" | "load" | "drain" | "end";
  turn: Turn;
  /** How many rounds of arms are over. */
  done: number;
  /** Jobs sent in this round so far. */
  jobsSent(): number;
  /** Effects in this round so far, without the first one of each job. */
  surplusEffects(): Promise<number>;
  /** Names of the faults in force. */
  activeFaults(): readonly string[];
}

interface LockRunOptions {
  plan: LockPlan;
  runId: string;
  /** The run folder; journals are written below it. */
  folder: string;
  /** A folder for the servers' files. The caller removes it at the end. */
  temporaryFolder: string;
  redis: RedisInstallation;
  environment: ServerEnvironment;
  supervisor: Supervisor;
  /** Redis servers of the user, which run already. Empty: the run starts its own. */
  externalServers: readonly NodeAddress[];
  /** A Toxiproxy server that takes the place of the built-in proxy. */
  toxiproxyUrl?: URL | undefined;
  /** Hosts that have joined, and run some of the workers. */
  hosts?: RemoteHosts | undefined;
  /** CLOCK_MONOTONIC at the start, ns, decimal. The times in the journals count from it. */
  startedAtMonotonicNs: string;
  /** Ends the run early: the load stops, the faults are healed, and what was recorded is kept. */
  signal: AbortSignal;
  /** False: the locks are not tried before the first round. */
  triesLocksFirst?: boolean | undefined;
  /** True: no round begins while another drains, because an overloaded round would take processor time from it. */
  runsAlone?: boolean | undefined;
  /** Further trials, which are not known when the run begins. Asked for when the others are over. */
  moreTrials?: (() => Promise<readonly PlannedTrial[]>) | undefined;
  onProgress(progress: LockProgress): void;
  /** If set, the run ends with a short measurement at full load. It is not recorded in the history. */
  fullLoad?: { onBegin(): void; onMeasured(arm: string, slices: FullLoadSlices): void } | undefined;
}

/** One round of one arm. */
export interface Turn {
  /** The plan of the comparison, or of a trial. */
  plan: LockPlan;
  round: PlannedRound;
  arm: PlannedArm;
  armIndex: number;
  /** Absent: the turn belongs to the comparison. */
  trial?: PlannedTrial;
}

/**
 * Runs a lock plan on servers and workers of its own. Each process writes one journal for each round. Whatever happens,
 * servers, proxy and workers have ended when this returns.
 * @throws Error when the run could not go on. What was recorded until then stays in the journals
 */
export async function startServersAndRun(options: LockRunOptions): Promise<void> {
  const sets = countServerSets(options);
  const opening = Array.from({ length: sets.forRounds + sets.forTrials }, (_, index) => {
    const temporaryFolder = join(options.temporaryFolder, index === 0 ? "servers" : `servers-${index + 1}`);
    mkdirSync(temporaryFolder);
    return startRunServers({ ...options, temporaryFolder, keyPrefix: keyPrefixOf(options.runId) });
  });
  const opened = await unlessAborted(options.signal, Promise.all(opening)).catch((error: unknown) => {
    // Closes all servers, including those that are still starting.
    for (const one of opening) void one.then((late) => late.close()).catch(() => {});
    throw error;
  });
  const [servers, ...spareServers] = opened.slice(0, sets.forRounds) as [RunServers, ...RunServers[]];
  const trialServers = opened.slice(sets.forRounds);
  const playing = { ...options, servers, triesLocksFirst: options.triesLocksFirst ?? true };
  const [firstAtFullLoad] = options.fullLoad ? turnsAtFullLoad(options.plan) : [];
  let startedAhead: RoundWorkers | undefined;
  const onLastLoad = () => {
    startedAhead ??= firstAtFullLoad && workersAtFullLoad(firstAtFullLoad, playing);
  };
  try {
    await playTurns({ ...playing, spareServers, trialServers, onLastLoad });
    if (options.fullLoad) await measureFullLoad(playing, options.fullLoad, startedAhead);
  } finally {
    startedAhead?.kill();
    await Promise.all(opened.map((one) => one.close()));
  }
}

const turnsAtFullLoad = (plan: LockPlan): Turn[] =>
  turnsOfPart({ ...plan, queueOn: "own", trace: false, timesReference: false, rounds: plan.rounds.slice(0, 1) }).filter(
    ({ arm }) => arm.role === "lock",
  );

/** These workers reach Redis directly, because the proxy would be measured, too. */
function workersAtFullLoad(turn: Turn, options: PlayTurnsOptions): RoundWorkers {
  const { servers } = options;
  const lockNodes = servers.topology.clientNodes.map(({ direct: { host, port, db } }) => ({ host, port, db }));
  return workersFor(turn, { ...options, servers: { ...servers, lockNodes, markOf: () => ({}) } }, "full-load");
}

/**
 * Measures each lock, one after the other.
 * @param startedAhead the workers of the first lock, if they run already
 */
async function measureFullLoad(
  options: PlayTurnsOptions,
  { onBegin, onMeasured }: NonNullable<LockRunOptions["fullLoad"]>,
  startedAhead: RoundWorkers | undefined,
): Promise<void> {
  const { plan, servers, signal } = options;
  if (signal.aborted) return;
  onBegin();
  for (const [index, turn] of turnsAtFullLoad(plan).entries()) {
    const workers = (index === 0 && startedAhead) || workersAtFullLoad(turn, options);
    const queue = (await loadProducer(plan))(servers.queueNodes(turn.plan).direct, keyPrefixOf(options.runId));
    try {
      await unlessAborted(signal, Promise.all([workers.load(), servers.empty()]));
      const measuring = measureSlices(queue, workers, plan.workers * plan.concurrency, signal);
      onMeasured(turn.arm.name, await Promise.race([measuring, workers.broken]));
    } catch {
      // The rounds have decided the verdict. Without this figure, the report shows a dash.
      if (signal.aborted) return;
    } finally {
      workers.kill();
      await queue.close();
    }
  }
}

/**
 * With a second set of servers, a round begins while the queue of the round before drains. Two baselines run side by side
 * and drain at the same time, so the round after them needs a third set. Trials run two at a time, on sets of their own.
 */
function countServerSets({ plan, externalServers, toxiproxyUrl, hosts, runsAlone }: LockRunOptions): {
  forRounds: number;
  forTrials: number;
} {
  const startsAllItself = externalServers.length === 0 && toxiproxyUrl === undefined && hosts === undefined;
  if (plan.load.kind !== "open" || !startsAllItself || runsAlone) return { forRounds: 1, forTrials: 0 };
  if (plan.topology !== "single") return { forRounds: 2, forTrials: 0 };
  const baselines = plan.arms.filter(({ role }) => role === "control").length;
  return { forRounds: baselines > 1 ? 3 : 2, forTrials: Math.min(2, plan.trials?.length ?? 0) };
}

interface PlayTurnsOptions extends Omit<LockRunOptions, "redis" | "externalServers" | "environment"> {
  /** Servers and network that fit the plan. They are emptied before each round. The caller closes them. */
  servers: RunServers;
  /** Further sets of servers. Then the load of a round begins while the queue of the round before drains. */
  spareServers?: readonly RunServers[] | undefined;
  /** Sets of servers for the trials. Then these run beside each other, and beside the last baselines. */
  trialServers?: readonly RunServers[] | undefined;
  /** Called when the load of the last known turn has begun, if other processes may start beside it. */
  onLastLoad?: (() => void) | undefined;
  /** True: each lock is created and tried once before the first round, so that a lock that cannot work is reported at once. */
  triesLocksFirst: boolean;
  /** How long workers may take to end, beyond the TTL and the longest job, ms. */
  finishGraceMs?: number;
  /** Starts the workers' processes. Absent: every worker is a new one. */
  startProcess?: StartWorkerProcess;
}

/** A set of servers. It runs one round at a time. */
interface ServerSet {
  servers: RunServers;
  witness: WitnessReader;
  /** Resolves when its latest round is over. */
  idle: Promise<void>;
}

/** Runs a lock plan on servers that run already. The workers have ended when this returns. */
export async function playTurns(options: PlayTurnsOptions): Promise<void> {
  const { plan, folder, moreTrials } = options;
  writing(folder, () => makeFolders(join(folder, JOURNALS_FOLDER)));
  const turns = turnsOf(plan);
  if (turns.length === 0) throw new Error("the plan has no rounds");
  options.hosts?.begin(options.servers, options.startedAtMonotonicNs);
  const { signal, breakOff } = earlyEnd(options);
  const player = new TurnPlayer({ ...options, signal, breakOff });
  try {
    player.add(turns);
    player.startFirstWorkers();
    if (options.triesLocksFirst) await tryLocks(turns, options);
    await player.beginAll();
    if (moreTrials && !signal.aborted) player.add(turnsOfTrials(await unlessAborted(signal, moreTrials())));
    await player.beginAll();
  } catch (error) {
    breakOff(error);
  } finally {
    await player.close();
  }
  if (!options.signal.aborted) signal.throwIfAborted();
}

interface EarlyEnd {
  /** Aborted by the signal of the caller, or by `breakOff`. */
  signal: AbortSignal;
  /** Ends the run early, for this reason. */
  breakOff(error: unknown): void;
}

/** An error ends the run in the same way as the signal of the caller does. So does the loss of a process that the run needs. */
function earlyEnd(options: PlayTurnsOptions): EarlyEnd {
  const { signal: ofCaller, supervisor, hosts, servers, spareServers = [], trialServers = [] } = options;
  const breaking = new AbortController();
  const signal = AbortSignal.any([ofCaller, breaking.signal]);
  // Every fault of several rounds listens to the signal, and Node warns of a leak from the eleventh listener on.
  setMaxListeners(0, signal);
  const breakOff = (error: unknown) => breaking.abort(error);
  void supervisor.lost.then(breakOff);
  const sets = [servers, ...spareServers, ...trialServers];
  for (const loss of [hosts?.lost, ...sets.map(({ broken }) => broken)]) loss?.catch(breakOff);
  return { signal, breakOff };
}

/**
 * Plays turns in their order. While the jobs of one turn drain, the workers of the next one start. With two sets of
 * servers, its load begins then, too:
 *
 * ```
 * servers        | load 1 | drain 1 |       | load 3 | drain 3 |
 * spare servers           |     load 2      | drain 2 |
 * ```
 */
class TurnPlayer {
  private readonly options: PlayTurnsOptions & EarlyEnd;
  private readonly serverSets: readonly ServerSet[];
  private readonly trialSets: readonly ServerSet[];
  private readonly turns: Turn[] = [];
  /** The index of the first turn that has not begun. */
  private next = 0;
  /** The workers of this turn and of the following ones, if they were started ahead. */
  private readonly waiting: RoundWorkers[] = [];

  constructor(options: PlayTurnsOptions & EarlyEnd) {
    this.options = options;
    const open = (servers: RunServers) => ({
      servers,
      witness: readWitness(servers.witnessNode),
      idle: Promise.resolve(),
    });
    this.serverSets = [options.servers, ...(options.spareServers ?? [])].map(open);
    this.trialSets = (options.trialServers ?? []).map(open);
  }

  add(turns: readonly Turn[]): void {
    this.turns.push(...turns);
  }

  /** Starts the workers of the first turn, and of the second one if it runs beside it. */
  startFirstWorkers(): void {
    this.startNextWorkers(this.hasRoom(0) && this.hasRoom(1) ? 2 : 1);
  }

  /** Starts the workers of so many next turns, unless they run already. */
  private startNextWorkers(turns = 1): void {
    const { options, waiting } = this;
    const end = Math.min(this.next + turns, this.turns.length);
    for (let index = this.next + waiting.length; index < end && !options.signal.aborted; index += 1)
      waiting.push(workersFor(this.turns[index] as Turn, { ...options, servers: this.serverSetOf(index).servers }));
  }

  /** Resolves when every turn has begun, and a further one may begin. */
  async beginAll(): Promise<void> {
    while (this.next < this.turns.length) {
      const serverSet = this.serverSetOf(this.next);
      await serverSet.idle;
      if (this.options.signal.aborted) return;
      this.startNextWorkers();
      await this.begin(this.next++, serverSet, this.waiting.shift() as RoundWorkers);
    }
  }

  /** Waits for the turns that have begun. */
  async close(): Promise<void> {
    const sets = [...this.serverSets, ...this.trialSets];
    await Promise.all(sets.map(({ idle }) => idle));
    for (const workers of this.waiting) workers.kill();
    for (const { witness } of sets) witness.close();
  }

  private serverSetOf(index: number): ServerSet {
    const sets = this.turns[index]?.trial && this.trialSets.length > 0 ? this.trialSets : this.serverSets;
    return sets[index % sets.length] as ServerSet;
  }

  /**
   * Whether other work may run beside a turn. No lock is measured in a baseline or a trial, and their workers mostly wait. The replay of
   * a defect runs alone, because it must meet the times of its schedule.
   */
  private hasRoom(index: number): boolean {
    const turn = this.turns[index];
    if (turn?.trial) return this.trialSets.length > 0 && !turn.trial.defect;
    return this.serverSets.length > 1 && turn?.arm.role === "control";
  }

  /** Resolves when the next turn may begin: at once if both have room, or else when this one drains. With one set of servers, when it is over. */
  private begin(index: number, serverSet: ServerSet, workers: RoundWorkers): Promise<void> {
    const { options, turns } = this;
    const turn = turns[index] as Turn;
    workers.broken.catch(options.breakOff);
    return new Promise((nextMayBegin) => {
      const onPhase = (phase: ArmRoundPhase) => {
        // Once the next turn has begun, only that one reports its progress.
        if (index === this.next - 1) options.onProgress(progressOf(turn, index, phase, serverSet.witness));
        const hasRoom = this.hasRoom(index);
        if (hasRoom && phase.phase === "load") {
          this.startNextWorkers(countTurnsAhead(turn));
          if (index === turns.length - 1) options.onLastLoad?.();
        }
        if (phase.phase !== (hasRoom && this.hasRoom(index + 1) ? "load" : "drain")) return;
        this.startNextWorkers();
        if (this.serverSets.length > 1) nextMayBegin();
      };
      serverSet.idle = runTurn(turn, { ...options, ...serverSet, workers }, onPhase)
        .catch(options.breakOff)
        .then(nextMayBegin);
    });
  }
}

/** With more workers, two further sets of processes would take too much memory. */
const FEW_WORKERS = 8;

/** For how many turns the workers start beside this one. Two trials run at once, so each starts only one set. */
const countTurnsAhead = ({ plan, trial }: Turn): number => (trial || plan.workers > FEW_WORKERS ? 1 : 2);

/** How long createLock may take before the first fault, ms. */
const FIRST_CREATION_MS = 10_000;

/**
 * Has one worker create each lock under test and acquire a key, before any load. So a lock that cannot be created, breaks its
 * contract, or cannot log in is reported at once, and not in the middle of a run.
 * `api/module-probe.ts` cannot find these mistakes. It creates the lock before any server runs, because the plan depends
 * on what the lock can do.
 */
async function tryLocks(turns: readonly Turn[], options: PlayTurnsOptions): Promise<void> {
  const locks = turns.filter(({ round, arm }) => round === turns[0]?.round && arm.role === "lock");
  await Promise.all(
    locks.map(async (turn) => {
      const alone = { ...turn, plan: { ...turn.plan, workers: 1 } };
      const workers = workersFor(alone, options, "first-try");
      try {
        await workers.load();
        await workers.connect(undefined, FIRST_CREATION_MS);
        await workers.tryLock().catch((error: unknown) => {
          // The checks judge other errors of a lock.
          if (error instanceof WorkerRefusal) throw error;
        });
      } finally {
        workers.kill();
      }
    }),
  );
}

interface TurnOptions extends PlayTurnsOptions, EarlyEnd {
  witness: WitnessReader;
  workers: RoundWorkers;
}

/** How long after an event the orchestrator's journal is written, ms. */
const JOURNAL_AFTER_MS = 20;

async function runTurn(turn: Turn, options: TurnOptions, onPhase: (phase: ArmRoundPhase) => void): Promise<void> {
  const { servers, witness, workers, folder, signal, startedAtMonotonicNs, breakOff } = options;
  const { plan, round, arm, armIndex } = turn;
  const queue =
    plan.load.kind === "open"
      ? (await loadProducer(plan))(servers.queueNodes(plan).direct, keyPrefixOf(options.runId))
      : undefined;
  try {
    await unlessAborted(signal, workers.load());
    await unlessAborted(signal, Promise.all([servers.empty(), witness.empty()]));
    await runArmRound({
      plan,
      finishGraceMs: options.finishGraceMs,
      arm,
      round,
      workers,
      queue,
      witness,
      signal,
      onPhase,
      startNs: BigInt(startedAtMonotonicNs),
      journal: openJournal({
        file: journalPath(folder, round.round, armIndex, "orchestrator"),
        startedAtMonotonicNs,
        round: round.round,
        arm: arm.name,
        worker: 0,
        writeAfterMs: JOURNAL_AFTER_MS,
        onFailure: breakOff,
      }),
      trace: plan.trace ? armRoundTrace(servers, BigInt(startedAtMonotonicNs)) : undefined,
      readCounters: hasOnlyOwnCommands(plan) ? () => readServerCounters(servers.topology.nodes) : undefined,
      watchProcessors: round.faults.length === 0 ? watchProcessors : undefined,
      system: { nodes: servers.topology.nodes, topology: servers.topology, network: servers.network },
      answers: servers.answers,
    });
  } finally {
    workers.kill();
    await queue?.close();
  }
}

/** How long the end of a trace may wait for commands that are still being read, ms. */
const TRACE_END_MS = 2_000;

function armRoundTrace({ topology, workerAt, proxyTraces }: RunServers, startNs: bigint): ArmRoundTrace {
  const { clientNodes, cluster } = topology;
  let recorder: Promise<TraceRecorder> | undefined;
  return {
    async start(templates, journal) {
      recorder = startTrace({
        nodes: cluster?.primaries ?? clientNodes,
        isCluster: cluster !== undefined,
        templates,
        journal,
        startNs,
        workerAt,
        byProxy: proxyTraces,
      });
      await recorder;
    },
    async stop() {
      const begun = recorder;
      recorder = undefined;
      const running = await begun?.catch(() => undefined);
      await running?.stop(TRACE_END_MS);
    },
  };
}

/** Every round of every arm, in the order of the plan. The trials come last. */
export function turnsOf(plan: LockPlan): Turn[] {
  return [...turnsOfPart(plan), ...turnsOfTrials(plan.trials)];
}

const turnsOfTrials = (trials: readonly PlannedTrial[] = []) =>
  trials.flatMap((trial) => turnsOfPart(trial.plan).map((turn) => ({ ...turn, trial })));

const turnsOfPart = (plan: LockPlan): Turn[] =>
  plan.rounds.flatMap((round) =>
    round.order.map((armIndex) => ({ plan, round, arm: plan.arms[armIndex] as PlannedArm, armIndex })),
  );

/** Connects to the queue of a plan, to add jobs. */
export type ConnectProducer = (node: LockNode, keyPrefix: string) => QueueProducer;

export async function loadProducer({
  queue: { path, options = {} },
  visibilityMs,
}: LockPlan): Promise<ConnectProducer> {
  const create = exportedFunction<QueueModule["createProducer"]>(await loadModule(path), "createProducer", path);
  return (node, keyPrefix) => create({ node, keyPrefix, visibilityMs, options });
}

function workersFor(
  { plan, round, arm, armIndex }: Turn,
  {
    runId,
    folder,
    temporaryFolder,
    supervisor,
    hosts,
    servers,
    startedAtMonotonicNs,
    startProcess = startWorkerProcess,
  }: PlayTurnsOptions,
  purpose: "round" | "first-try" | "full-load" = "round",
): RoundWorkers {
  const { rounds: _, trials: __, ...settings } = plan;
  const assign = (worker: number, incarnation: number): WorkerAssignment => ({
    plan: settings,
    arm: withMutexServer(arm, servers),
    round: round.round,
    worker,
    incarnation,
    startedAtMonotonicNs,
    journalFile:
      purpose === "round"
        ? journalPath(folder, round.round, armIndex, `worker${worker}.${incarnation}`)
        : join(temporaryFolder, `${purpose}-${armIndex}-${worker}.ndjson`),
    lockNodes: servers.lockNodes,
    discoverable: servers.topology.nodes.flatMap(({ address, direct }) =>
      [address, direct].map(({ host, port }) => ({ host, port })),
    ),
    queueNode: servers.queueNodes(plan).ofWorkers,
    witnessNode: servers.witnessNode,
    keyPrefix: keyPrefixOf(runId),
    ...servers.markOf(worker),
  });
  const workers = createRoundWorkers({
    count: plan.workers,
    assign,
    startProcess(worker) {
      const options = { ...worker, supervisor };
      return startProcess(hosts?.runsWorker(worker.assignment.worker) ? hosts.withProcess(options) : options);
    },
  });
  // Loading begins at once. The round waits for it, and gets its error there.
  workers.load().catch(() => {});
  return workers;
}

/** The lock that asks the run's mutex server gets the server's address as an option. */
function withMutexServer(arm: PlannedArm, { mutexAddress }: RunServers): PlannedArm {
  const { lock } = arm;
  if (lock.name !== MUTEX_SERVER) return arm;
  return { ...arm, lock: { ...lock, options: { ...lock.options, address: mutexAddress } } };
}

function progressOf(turn: Turn, done: number, phase: ArmRoundPhase, witness: WitnessReader): LockProgress {
  return {
    phase: phase.phase,
    turn,
    done,
    surplusEffects: witness.surplus,
    jobsSent: phase.phase === "load" ? phase.jobsSent : () => turn.round.arrivals.length,
    activeFaults: phase.phase === "load" ? phase.activeFaults : () => [],
  };
}
