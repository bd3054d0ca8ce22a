import { setMaxListeners } from "node:events";
import { mkdirSync } from "node:fs";
import { join } from "node:path";
import type { LockPlan, PlannedTrial } from "../../contracts/lock-plan.ts";
import { isBridged } from "../../contracts/module-ref.ts";
import { deferred } from "../../core/deferred.ts";
import type { NodeAddress } from "../../core/redis-url.ts";
import { makeFolders, writing } from "../../core/storage-error.ts";
import { unlessAborted } from "../../core/waiting.ts";
import { JOURNALS_FOLDER, journalPath, openJournal } from "../../history/journal.ts";
import type { RedisInstallation } from "../../redis/find-system.ts";
import { keyPrefixOf } from "../../redis/leftover-keys.ts";
import { type BenchmarkName, BenchmarkRunner, type Benchmarks } from "../benchmark/run-benchmarks.ts";
import { startTrace, type TraceRecorder } from "../trace/node-trace.ts";
import { type ArmRoundPhase, type ArmRoundTrace, runArmRound } from "./arm-round.ts";
import { type EffectLogReader, readEffectLog } from "./effect-log.ts";
import { watchProcessors } from "./processors.ts";
import { type RunServers, type ServerEnvironment, startRunServers } from "./run-servers.ts";
import { hasOnlyOwnCommands, readServerCounters } from "./server-counters.ts";
import { loadProducer, type Turn, turnsInOrder, turnsOfTrials, type WorkerSetup, workersFor } from "./turns.ts";
import { createWorkerPool, wasBaseline } from "./worker-pool.ts";
import { type RoundWorkers, WorkerRefusal } from "./worker-process.ts";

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

interface LockRunOptions extends Omit<WorkerSetup, "servers"> {
  plan: LockPlan;
  redis: RedisInstallation;
  environment: ServerEnvironment;
  /** Redis servers of the user, which run already. Empty: the run starts its own. */
  externalServers: readonly NodeAddress[];
  /** A Toxiproxy server that takes the place of the built-in proxy. */
  toxiproxyUrl?: URL | undefined;
  /** Ends the run early: the load stops, the faults are healed, and what was recorded is kept. */
  signal: AbortSignal;
  /** False: the locks are not tried before the first round. */
  triesLocksFirst?: boolean | undefined;
  /** True: no round begins while another drains, because an overloaded round would take processor time from it. */
  runsAlone?: boolean | undefined;
  /** Further trials, which are not known when the run begins. Asked for when the others are over. */
  moreTrials?: (() => Promise<readonly PlannedTrial[]>) | undefined;
  /** Called whenever all trials are over. Returns further attempts at those that missed their situation. */
  repeatTrials?: ((played: readonly PlannedTrial[]) => Promise<readonly PlannedTrial[]>) | undefined;
  onProgress(progress: LockProgress): void;
  /** Resolves when the search in virtual time is over. No round of a lock starts before that, because its calls are timed. */
  searchEnded?: Promise<void> | undefined;
  /** If set, the run ends with benchmarks, which are not in the history. It is called as each one starts. */
  onBenchmark?: ((name: BenchmarkName, arm: string) => void) | undefined;
}

/**
 * Runs a lock plan on servers and workers of its own. Each process writes one journal for each round. Whatever happens,
 * servers, proxy and workers have ended when this returns.
 * @throws Error when the run could not go on. What was recorded until then stays in the journals
 */
export async function startServersAndRun(options: LockRunOptions): Promise<Benchmarks | undefined> {
  const { onBenchmark } = options;
  const opening = Array.from({ length: countServerSets(options) }, (_, index) => {
    const temporaryFolder = join(options.temporaryFolder, index === 0 ? "servers" : `servers-${index + 1}`);
    mkdirSync(temporaryFolder);
    const needsQueueServer = index === 0 && onBenchmark !== undefined;
    return startRunServers({ ...options, temporaryFolder, needsQueueServer, keyPrefix: keyPrefixOf(options.runId) });
  });
  const opened = await unlessAborted(options.signal, Promise.all(opening)).catch((error: unknown) => {
    // Closes all servers, including those that are still starting.
    for (const one of opening) void one.then((late) => late.close()).catch(() => {});
    throw error;
  });
  const [servers, ...spareServers] = opened as [RunServers, ...RunServers[]];
  const playing = { ...options, servers, triesLocksFirst: options.triesLocksFirst ?? true };
  const benchmarks = onBenchmark && new BenchmarkRunner({ ...playing, onBenchmark });
  // With benchmarks, all baselines run first, and their warm processes then serve the locks.
  const pool = createWorkerPool(undefined, wasBaseline);
  const reusing = benchmarks ? { ...playing, startProcess: pool.start } : playing;
  try {
    await playTurns({ ...reusing, spareServers, onLastBaseline: () => benchmarks?.startWorkersAhead() }).finally(
      pool.close,
    );
    // Even idle servers wake up many times a second, which would disturb the benchmarks.
    await Promise.all(opened.splice(1).map((one) => one.close()));
    return await benchmarks?.run();
  } finally {
    benchmarks?.close();
    await Promise.all(opened.map((one) => one.close()));
  }
}

/**
 * With a second set of servers, a round starts while the previous round's queue drains. Two baselines run concurrently and
 * drain together, so the round after them needs a third set. A fourth lets another pair, or four trials, run concurrently.
 * A lock in another language has more trials, which mostly wait.
 */
function countServerSets({ plan, externalServers, toxiproxyUrl, hosts, runsAlone }: LockRunOptions): number {
  const startsAllItself = externalServers.length === 0 && toxiproxyUrl === undefined && hosts === undefined;
  if (plan.load.kind !== "open" || !startsAllItself || runsAlone) return 1;
  if (plan.topology !== "single") return 2;
  if (plan.trials) return plan.arms.some(({ lock }) => isBridged(lock)) ? 8 : 4;
  return plan.arms.filter(({ role }) => role === "control").length > 1 ? 3 : 2;
}

interface PlayTurnsOptions extends Omit<LockRunOptions, "redis" | "externalServers" | "environment">, WorkerSetup {
  /** Further sets of servers. Then the load of a round begins while the queue of the round before drains. */
  spareServers?: readonly RunServers[] | undefined;
  /** Called when the load of the last baseline has begun, if other processes may start beside it. */
  onLastBaseline?: (() => void) | undefined;
  /** True: each lock is created and tried once before the first round, so that a lock that cannot work is reported at once. */
  triesLocksFirst: boolean;
  /** How long workers may take to end, beyond the TTL and the longest job, ms. */
  finishGraceMs?: number;
}

/** A set of servers. It runs one round at a time. */
interface ServerSet {
  servers: RunServers;
  witness: EffectLogReader;
  /** Resolves when its latest round is over. */
  idle: Promise<void>;
}

/** Runs a lock plan on servers that run already. The workers have ended when this returns. */
export async function playTurns(options: PlayTurnsOptions): Promise<void> {
  const { plan, folder, moreTrials } = options;
  writing(folder, () => makeFolders(join(folder, JOURNALS_FOLDER)));
  const turns = turnsInOrder(plan, options.onBenchmark !== undefined);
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
    await player.repeatMissedTrials();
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
  const { signal: ofCaller, supervisor, hosts, servers, spareServers = [] } = options;
  const breaking = new AbortController();
  const signal = AbortSignal.any([ofCaller, breaking.signal]);
  // Every fault of several rounds listens to the signal, and Node warns of a leak from the eleventh listener on.
  setMaxListeners(0, signal);
  const breakOff = (error: unknown) => breaking.abort(error);
  void supervisor.lost.then(breakOff);
  const sets = [servers, ...spareServers];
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
  /** For each turn that has begun: resolves when its load is over. */
  private readonly loadsEnded: Promise<void>[] = [];
  private readonly turns: Turn[] = [];
  /** The index of the first turn that has not begun. */
  private next = 0;
  /** The workers of this turn and of the following ones, if they were started ahead. */
  private readonly waiting: RoundWorkers[] = [];

  constructor(options: PlayTurnsOptions & EarlyEnd) {
    this.options = options;
    const open = (servers: RunServers) => ({
      servers,
      witness: readEffectLog(servers.witnessNode),
      idle: Promise.resolve(),
    });
    this.serverSets = [options.servers, ...(options.spareServers ?? [])].map(open);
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
      await this.waitForQuiet(this.turns[this.next] as Turn);
      if (this.options.signal.aborted) return;
      this.startNextWorkers();
      await this.begin(this.next++, serverSet, this.waiting.shift() as RoundWorkers);
    }
  }

  async repeatMissedTrials(): Promise<void> {
    const { repeatTrials, signal } = this.options;
    while (repeatTrials) {
      await this.waitForAll();
      const repeats = signal.aborted ? [] : await repeatTrials(this.turns.flatMap(({ trial }) => trial ?? []));
      if (repeats.length === 0) return;
      this.add(turnsOfTrials(repeats));
      await this.beginAll();
    }
  }

  private async waitForAll(): Promise<void> {
    await Promise.all(this.serverSets.map(({ idle }) => idle));
  }

  /** Delays a lock's round until the search and all other load are over. A round without faults only measures, so it also waits for all draining. */
  private async waitForQuiet({ arm, round, trial }: Turn): Promise<void> {
    const { signal, searchEnded } = this.options;
    if (trial) return;
    // More than two concurrent baselines could overload the machine at a high rate.
    if (arm.role === "control") return await this.loadsEnded.filter((_, index) => !this.turns[index]?.trial).at(-2);
    await Promise.all(this.loadsEnded);
    await unlessAborted(signal, searchEnded);
    if (round.faults.length === 0) await this.waitForAll();
  }

  /** Waits for the turns that have begun. */
  async close(): Promise<void> {
    await this.waitForAll();
    for (const workers of this.waiting) workers.kill();
    for (const { witness } of this.serverSets) witness.close();
  }

  private serverSetOf(index: number): ServerSet {
    return this.serverSets[index % this.serverSets.length] as ServerSet;
  }

  /**
   * Whether other work may run beside a turn. No lock is measured in a baseline or a trial, and their workers mostly wait. The replay of
   * a defect and a repeated trial run alone, because their timing matters.
   */
  private hasRoom(index: number): boolean {
    const turn = this.turns[index];
    if (turn?.trial) return this.serverSets.length > 2 && !turn.trial.defect && !turn.trial.isRepeat;
    return this.serverSets.length > 1 && turn?.arm.role === "control";
  }

  /** Resolves when the next turn may begin: at once if both have room, or else when this one drains. With one set of servers, when it is over. */
  private begin(index: number, serverSet: ServerSet, workers: RoundWorkers): Promise<void> {
    const { options, turns } = this;
    const turn = turns[index] as Turn;
    workers.broken.catch(options.breakOff);
    const { promise: loadEnded, resolve: endLoad } = deferred();
    this.loadsEnded.push(loadEnded);
    return new Promise((nextMayBegin) => {
      const onPhase = (phase: ArmRoundPhase) => {
        // Once the next turn has begun, only that one reports its progress.
        if (index === this.next - 1) options.onProgress(progressOf(turn, index, phase, serverSet.witness));
        const hasRoom = this.hasRoom(index);
        if (phase.phase !== "load") endLoad();
        else if (hasRoom) {
          this.startNextWorkers(countTurnsAhead(turn));
          if (index === turns.findLastIndex(({ arm }) => arm.role === "control")) options.onLastBaseline?.();
        }
        if (phase.phase !== (hasRoom && this.hasRoom(index + 1) ? "load" : "drain")) return;
        this.startNextWorkers();
        if (this.serverSets.length > 1) nextMayBegin();
      };
      serverSet.idle = runTurn(turn, { ...options, ...serverSet, workers }, onPhase)
        .catch(options.breakOff)
        .then(endLoad)
        .then(nextMayBegin);
    });
  }
}

/** With more workers, two further sets of processes would take too much memory. */
const FEW_WORKERS = 8;

/** For how many turns the workers start beside this one. Trials overlap, so each starts only one set. */
const countTurnsAhead = ({ plan, trial }: Turn): number => (trial || plan.workers > FEW_WORKERS ? 1 : 2);

/** How long createLock may take before the first fault, ms. */
const FIRST_CREATION_MS = 10_000;

/**
 * Has one worker create each lock under test and acquire a key, before any load. So a lock that cannot be created, breaks its
 * contract, or cannot log in is reported at once, and not in the middle of a run.
 * `commands/module-probe.ts` cannot find these mistakes. It creates the lock before any server runs, because the plan depends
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
  witness: EffectLogReader;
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

function armRoundTrace({ topology, ownersOf, proxyTraces }: RunServers, startNs: bigint): ArmRoundTrace {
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
        ownersOf,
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

function progressOf(turn: Turn, done: number, phase: ArmRoundPhase, witness: EffectLogReader): LockProgress {
  return {
    phase: phase.phase,
    turn,
    done,
    surplusEffects: witness.surplus,
    jobsSent: phase.phase === "load" ? phase.jobsSent : () => turn.round.arrivals.length,
    activeFaults: phase.phase === "load" ? phase.activeFaults : () => [],
  };
}
