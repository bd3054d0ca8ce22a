import { setMaxListeners } from "node:events";
import { join } from "node:path";
import type { LockPlan, PlannedTrial } from "../../contracts/lock-plan.ts";
import { isBuiltInWorkload } from "../../core/folders.ts";
import { makeFolders, withStorageErrors } from "../../core/storage-error.ts";
import { unlessAborted } from "../../core/waiting.ts";
import { JOURNALS_FOLDER } from "../../history/journal.ts";
import type { StandingWorkers } from "../long-run/standing-workers.ts";
import type { ArmRoundPhase } from "./arm-round.ts";
import {
  listTrialRounds,
  orderArmRounds,
  type PlannedArmRound,
  startWorkersForRound,
  type WorkerSetup,
} from "./planned-rounds.ts";
import { type EarlyEnd, runRealRound } from "./real-round.ts";
import type { RunServers } from "./run-servers.ts";
import { warmUpWorkers } from "./warm-up.ts";
import { type RoundWorkers, startWorkerProcess, WorkerModuleError } from "./worker-process.ts";

/** Reported whenever a round enters a phase. Several rounds can run concurrently. */
export interface LockRunProgress {
  phase: ArmRoundPhase;
  armRound: PlannedArmRound;
  /** The total number of rounds, for the progress display. It grows if extra failure tests are added during the run. */
  total: number;
}

export interface RunRoundsOptions extends WorkerSetup {
  plan: LockPlan;
  /** Ends the run early: the load stops, the faults are healed, and what was recorded is kept. */
  signal: AbortSignal;
  /** Present if the workers stay from round to round. They are warmed up first. */
  standing?: StandingWorkers | undefined;
  /** Further sets of servers, on which other rounds can run at the same time. */
  spareServers?: readonly RunServers[] | undefined;
  /**
   * True if a lock's rounds may run alongside other rounds, because they only count duplicate jobs and measure no
   * latency.
   */
  isConcurrent?: boolean | undefined;
  /**
   * Supplies extra failure tests (trials) that are not known at the start of the run. Called once all planned rounds
   * have started.
   */
  moreTrials?: (() => Promise<readonly PlannedTrial[]>) | undefined;
  /**
   * Called whenever all extra failure tests (trials) have ended. Returns a retry for each one whose planned failure did
   * not occur.
   */
  repeatTrials?: ((played: readonly PlannedTrial[]) => Promise<readonly PlannedTrial[]>) | undefined;
  onProgress(progress: LockRunProgress): void;
  /** Resolves when the search in virtual time ends. Rounds that need the whole machine wait for this promise. */
  searchEnded?: Promise<void> | undefined;
  /**
   * True: each lock is created and tried once before the first round, so that a lock that cannot work is reported at
   * once.
   */
  triesLocksFirst: boolean;
  /** How long workers may take to end, beyond the TTL and the longest job, ms. */
  finishGraceMs?: number;
}

/**
 * The most server sets in use while the simulated search runs. The search needs as much memory and CPU as several
 * workers.
 */
const SETS_BESIDE_SEARCH = 3;

/** A set of servers. It runs one round at a time. */
interface ServerSet {
  servers: RunServers;
  /** Resolves when the round on these servers ends. Undefined while they are free. */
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
export async function runRounds(options: RunRoundsOptions): Promise<void> {
  const { plan, folder, standing, moreTrials } = options;
  withStorageErrors(folder, () => makeFolders(join(folder, JOURNALS_FOLDER)));
  const plannedRounds = orderArmRounds(plan, options.isConcurrent);
  if (plannedRounds.length === 0) throw new Error("the plan has no rounds");
  options.hosts?.begin(options.servers, options.startedAtMonotonicNs);
  const { signal, breakOff } = earlyEnd(options, [options.servers, ...(options.spareServers ?? [])]);
  const scheduler = new RoundScheduler({ ...options, signal, breakOff });
  try {
    scheduler.add(plannedRounds);
    if (!standing) scheduler.startFirstWorkers();
    if (options.triesLocksFirst) await tryLocks(plannedRounds, options);
    for (const armRound of plannedRounds.filter(({ round }) => round === plan.rounds[0]))
      if (standing && !signal.aborted) await warmUpWorkers(armRound, standing, { ...options, signal, breakOff });
    await scheduler.beginAll();
    if (moreTrials && !signal.aborted) scheduler.add(listTrialRounds(await unlessAborted(signal, moreTrials())));
    await scheduler.beginAll();
    await scheduler.repeatMissedTrials();
  } catch (error) {
    breakOff(error);
  } finally {
    await scheduler.close();
  }
  if (!options.signal.aborted) signal.throwIfAborted();
}

/** Creates the signal that aborts a run on the caller's request, on an error, or when a required process dies. */
export function earlyEnd(
  { signal: ofCaller, supervisor, hosts }: Pick<RunRoundsOptions, "signal" | "supervisor" | "hosts">,
  sets: readonly RunServers[],
): EarlyEnd {
  const breaking = new AbortController();
  const signal = AbortSignal.any([ofCaller, breaking.signal]);
  // Every fault of several rounds listens to the signal, and Node warns of a leak from the eleventh listener on.
  setMaxListeners(0, signal);
  const breakOff = (error: unknown) => breaking.abort(error);
  void supervisor.lost.then(breakOff);
  for (const loss of [hosts?.lost, ...sets.map(({ broken }) => broken)]) loss?.catch(breakOff);
  return { signal, breakOff };
}

/**
 * Runs test rounds in order, each on the first free set of Redis servers. While a timing-sensitive round generates
 * load, other rounds may only drain their job queues:
 *
 * ```
 * servers        | load 1 | drain 1 |       | load 3 | drain 3 |
 * spare servers           |     load 2      | drain 2 |
 * ```
 */
class RoundScheduler {
  private readonly options: RunRoundsOptions & EarlyEnd;
  private readonly serverSets: readonly ServerSet[];
  /** For each round that has begun: resolves when its load is over. */
  private readonly loadsEnded: Promise<void>[] = [];
  private readonly plannedRounds: PlannedArmRound[] = [];
  /** The index of the first round that has not begun. */
  private next = 0;
  /** The next round's workers, if they have already been started. */
  private waiting: RoundWorkers | undefined;

  constructor(options: RunRoundsOptions & EarlyEnd) {
    this.options = options;
    this.serverSets = [options.servers, ...(options.spareServers ?? [])].map((servers) => ({ servers }));
    for (const set of this.serverSets.slice(SETS_BESIDE_SEARCH))
      occupy(
        set,
        unlessAborted(options.signal, options.searchEnded).catch(() => {}),
      );
  }

  add(plannedRounds: readonly PlannedArmRound[]): void {
    this.plannedRounds.push(...plannedRounds);
  }

  startFirstWorkers(): void {
    this.waiting = startWorkersForRound(this.plannedRounds[0] as PlannedArmRound, this.options);
  }

  /** Starts all queued rounds. Resolves once another round could start. */
  async beginAll(): Promise<void> {
    const { options } = this;
    while (this.next < this.plannedRounds.length) {
      const armRound = this.plannedRounds[this.next] as PlannedArmRound;
      const serverSet = await this.findFreeServers();
      if (options.signal.aborted) return;
      const workers = this.waiting ?? startWorkersForRound(armRound, { ...options, servers: serverSet.servers });
      this.waiting = workers;
      await this.waitForQuiet(armRound);
      if (options.signal.aborted) return;
      this.waiting = undefined;
      await this.begin(this.next++, serverSet, workers);
    }
  }

  async repeatMissedTrials(): Promise<void> {
    const { repeatTrials, signal } = this.options;
    while (repeatTrials) {
      await this.waitForAll();
      const repeats = signal.aborted ? [] : await repeatTrials(this.plannedRounds.flatMap(({ trial }) => trial ?? []));
      if (repeats.length === 0) return;
      this.add(listTrialRounds(repeats));
      await this.beginAll();
    }
  }

  /** Waits for the rounds that have begun. */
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

  /**
   * True if no other load may run during this round, because it is sensitive to timing: it measures lock latency,
   * replays a defect, or retries a failure test.
   */
  private runsAlone({ arm, trial }: PlannedArmRound): boolean {
    if (trial) return trial.defect !== undefined || trial.isRepeat === true;
    return arm.role === "lock" && !this.options.isConcurrent;
  }

  private async waitForQuiet(armRound: PlannedArmRound): Promise<void> {
    const { signal, searchEnded, isConcurrent } = this.options;
    if (this.runsAlone(armRound)) {
      await Promise.all(this.loadsEnded);
      await unlessAborted(signal, searchEnded);
      // A fault-free round measures performance, so wait until earlier rounds have finished draining their queues.
      if (armRound.round.faults.length === 0) await this.waitForAll();
    } else if (!isConcurrent && !armRound.trial) {
      // More than two concurrent baselines could overload the machine at a high rate.
      await this.loadsEnded.at(-2);
    }
  }

  /**
   * Resolves when the next round may start its workers: once this round's load has begun, or has ended if it runs
   * alone.
   */
  private begin(index: number, serverSet: ServerSet, workers: RoundWorkers): Promise<void> {
    const { options, plannedRounds } = this;
    const armRound = plannedRounds[index] as PlannedArmRound;
    workers.broken.catch(options.breakOff);
    const [loadBegan, loadEnded] = [Promise.withResolvers<void>(), Promise.withResolvers<void>()];
    this.loadsEnded.push(loadEnded.promise);
    const onPhase = (phase: ArmRoundPhase): void => {
      options.onProgress({ phase, armRound, total: plannedRounds.length });
      (phase === "load" ? loadBegan : loadEnded).resolve();
    };
    const playing = runRealRound(armRound, { ...options, ...serverSet, workers, onPhase }).catch(options.breakOff);
    occupy(serverSet, playing.then(loadEnded.resolve));
    return this.runsAlone(armRound) ? loadEnded.promise : Promise.race([loadBegan.promise, loadEnded.promise]);
  }
}

/** How long createLock may take before the first fault, ms. */
const FIRST_CREATION_MS = 10_000;

/**
 * Has one worker create each lock under test and acquire a key, before any load. So a lock that cannot be created,
 * breaks its contract, or cannot log in is reported at once, and not in the middle of a run.
 * `commands/module-probe.ts` cannot find these mistakes. It creates the lock before any server runs, because the plan
 * depends on what the lock can do.
 */
async function tryLocks(plannedRounds: readonly PlannedArmRound[], options: RunRoundsOptions): Promise<void> {
  const locks = plannedRounds.filter(({ round, arm }) => round === plannedRounds[0]?.round && arm.role === "lock");
  await Promise.all(
    locks.map(async (armRound) => {
      const alone = { ...armRound, plan: { ...armRound.plan, workers: 1 }, companions: [] };
      // A standing worker that had only tried its lock would count as warm.
      const setup = options.standing ? { ...options, startProcess: startWorkerProcess } : options;
      const workers = startWorkersForRound(alone, setup, "first-try");
      try {
        await workers.load();
        await workers.connect(undefined, FIRST_CREATION_MS);
        await workers.tryLock().catch((error: unknown) => {
          // Only a setup error ends the run here. The checks report any other lock error later.
          if (error instanceof WorkerModuleError) throw error;
        });
        // Shut down a built-in lock's worker gracefully, so that its process can be reused.
        if (isBuiltInWorkload(armRound.arm.lock)) await workers.finish(FIRST_CREATION_MS);
      } finally {
        workers.kill();
      }
    }),
  );
}
