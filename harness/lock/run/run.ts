import { setMaxListeners } from "node:events";
import { join } from "node:path";
import type { LockPlan, PlannedTrial } from "../../contracts/lock-plan.ts";
import { deferred } from "../../core/deferred.ts";
import { isBuiltIn } from "../../core/folders.ts";
import { makeFolders, writing } from "../../core/storage-error.ts";
import { unlessAborted } from "../../core/waiting.ts";
import { JOURNALS_FOLDER } from "../../history/journal.ts";
import type { ArmRoundPhase } from "./arm-round.ts";
import type { RunServers } from "./run-servers.ts";
import { runTurn } from "./run-turn.ts";
import { type Turn, turnsInOrder, turnsOfTrials, type WorkerSetup, workersFor } from "./turns.ts";
import { type RoundWorkers, WorkerRefusal } from "./worker-process.ts";

/** Reported whenever a turn enters a phase. Several turns can run concurrently. */
export interface LockProgress {
  phase: ArmRoundPhase;
  turn: Turn;
  /** The number of turns known so far. Trials may be added later. */
  total: number;
}

export interface PlayTurnsOptions extends WorkerSetup {
  plan: LockPlan;
  /** Ends the run early: the load stops, the faults are healed, and what was recorded is kept. */
  signal: AbortSignal;
  /** Further sets of servers, on which other turns can run at the same time. */
  spareServers?: readonly RunServers[] | undefined;
  /** True: the rounds only count duplicates, so a lock's round need not have the machine to itself. */
  isConcurrent?: boolean | undefined;
  /** Further trials, which are not known when the run begins. Asked for when the others have begun. */
  moreTrials?: (() => Promise<readonly PlannedTrial[]>) | undefined;
  /** Called whenever all trials are over. Returns further attempts at those that missed their situation. */
  repeatTrials?: ((played: readonly PlannedTrial[]) => Promise<readonly PlannedTrial[]>) | undefined;
  onProgress(progress: LockProgress): void;
  /** Resolves when the search in virtual time is over. A turn that runs alone waits for that. */
  searchEnded?: Promise<void> | undefined;
  /** True: each lock is created and tried once before the first round, so that a lock that cannot work is reported at once. */
  triesLocksFirst: boolean;
  /** How long workers may take to end, beyond the TTL and the longest job, ms. */
  finishGraceMs?: number;
}

/** The search needs as much memory and processor time as several workers, so further sets of servers wait for its end. */
const SETS_BESIDE_SEARCH = 3;

/** A set of servers. It runs one round at a time. */
interface ServerSet {
  servers: RunServers;
  /** Resolves when its current turn is over. Undefined: it is free. */
  playing?: Promise<void> | undefined;
}

function occupy(set: ServerSet, work: Promise<void>): void {
  set.playing = work.then(() => {
    set.playing = undefined;
  });
}

/**
 * Runs a lock plan on servers that run already. Each process writes one journal for each round.
 * @throws Error when the run could not go on. What was recorded until then stays in the journals
 */
export async function playTurns(options: PlayTurnsOptions): Promise<void> {
  const { plan, folder, moreTrials } = options;
  writing(folder, () => makeFolders(join(folder, JOURNALS_FOLDER)));
  const turns = turnsInOrder(plan, options.isConcurrent);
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
 * Plays turns in their order, each on the first free set of servers. Some turns need the machine to themselves for their load.
 * Only draining overlaps those:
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
  /** The workers of that turn, if they have been started. */
  private waiting: RoundWorkers | undefined;

  constructor(options: PlayTurnsOptions & EarlyEnd) {
    this.options = options;
    this.serverSets = [options.servers, ...(options.spareServers ?? [])].map((servers) => ({ servers }));
    for (const set of this.serverSets.slice(SETS_BESIDE_SEARCH))
      occupy(
        set,
        unlessAborted(options.signal, options.searchEnded).catch(() => {}),
      );
  }

  add(turns: readonly Turn[]): void {
    this.turns.push(...turns);
  }

  startFirstWorkers(): void {
    this.waiting = workersFor(this.turns[0] as Turn, this.options);
  }

  /** Resolves when every turn has begun, and a further one may begin. */
  async beginAll(): Promise<void> {
    const { options } = this;
    while (this.next < this.turns.length) {
      const turn = this.turns[this.next] as Turn;
      const serverSet = await this.findFreeServers();
      if (options.signal.aborted) return;
      const workers = this.waiting ?? workersFor(turn, { ...options, servers: serverSet.servers });
      this.waiting = workers;
      await this.waitForQuiet(turn);
      if (options.signal.aborted) return;
      this.waiting = undefined;
      await this.begin(this.next++, serverSet, workers);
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

  /** Waits for the turns that have begun. */
  async close(): Promise<void> {
    await this.waitForAll();
    this.waiting?.kill();
  }

  private async findFreeServers(): Promise<ServerSet> {
    await Promise.race(this.serverSets.map(({ playing }) => playing));
    return this.serverSets.find(({ playing }) => playing === undefined) as ServerSet;
  }

  private async waitForAll(): Promise<void> {
    await Promise.all(this.serverSets.map(({ playing }) => playing));
  }

  /** Whether a turn's timing matters: that of a lock whose calls are timed, of a replayed defect, or of a repeated trial. */
  private runsAlone({ arm, trial }: Turn): boolean {
    if (trial) return trial.defect !== undefined || trial.isRepeat === true;
    return arm.role === "lock" && !this.options.isConcurrent;
  }

  private async waitForQuiet(turn: Turn): Promise<void> {
    const { signal, searchEnded, isConcurrent } = this.options;
    if (this.runsAlone(turn)) {
      await Promise.all(this.loadsEnded);
      await unlessAborted(signal, searchEnded);
      // A round without faults only measures, so even draining would disturb it.
      if (turn.round.faults.length === 0) await this.waitForAll();
    } else if (!isConcurrent && !turn.trial) {
      // More than two concurrent baselines could overload the machine at a high rate.
      await this.loadsEnded.at(-2);
    }
  }

  /** Resolves when the next turn may start its workers: once this turn's load has begun, or has ended if it runs alone. */
  private begin(index: number, serverSet: ServerSet, workers: RoundWorkers): Promise<void> {
    const { options, turns } = this;
    const turn = turns[index] as Turn;
    workers.broken.catch(options.breakOff);
    const [loadBegan, loadEnded] = [deferred(), deferred()];
    this.loadsEnded.push(loadEnded.promise);
    const onPhase = (phase: ArmRoundPhase): void => {
      options.onProgress({ phase, turn, total: turns.length });
      (phase === "load" ? loadBegan : loadEnded).resolve();
    };
    const playing = runTurn(turn, { ...options, ...serverSet, workers, onPhase }).catch(options.breakOff);
    occupy(serverSet, playing.then(loadEnded.resolve));
    return this.runsAlone(turn) ? loadEnded.promise : Promise.race([loadBegan.promise, loadEnded.promise]);
  }
}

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
      const alone = { ...turn, plan: { ...turn.plan, workers: 1 }, plainHandler: undefined };
      const workers = workersFor(alone, options, "first-try");
      try {
        await workers.load();
        await workers.connect(undefined, FIRST_CREATION_MS);
        await workers.tryLock().catch((error: unknown) => {
          // The checks judge other errors of a lock.
          if (error instanceof WorkerRefusal) throw error;
        });
        // A process that ends its work normally can be reused.
        if (isBuiltIn(turn.arm.lock)) await workers.finish(FIRST_CREATION_MS);
      } finally {
        workers.kill();
      }
    }),
  );
}
