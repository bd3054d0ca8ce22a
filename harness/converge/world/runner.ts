// The main loop for one schedule: reset the `World`, create the replicas, perform each event (events.ts), and run the
// final exchange (final-exchange.ts), stopping at the first failure. Schedules of `defineReplicas` applications are
// delegated to ../replicas/run-schedule.ts.

import { setImmediate } from "node:timers/promises";
import type { Awaitable } from "../../contracts/crdt-adapter.ts";
import { Random } from "../../core/random-stream.ts";
import { StorageError } from "../../core/storage-error.ts";
import { reloadRegion } from "../oracles/end-oracles.ts";
import { ReplicaCopies } from "../oracles/replica-copies.ts";
import { listUnusedActionsAndFaults } from "../replicas/app-summary.ts";
import { checkEditDuringSync } from "../replicas/edit-during-sync.ts";
import type { ScheduleExecution } from "../replicas/execution.ts";
import { compareWithSequentialRun } from "../replicas/judge-history.ts";
import { type AppRunHooks, runAppSchedule } from "../replicas/run-schedule.ts";
import { type KeyPool, makeWidePool, poolOfCells } from "../schedule/key-pool.ts";
import { eventCount, HEAD, HEADER, KIND, START_IN_1970_MS, START_MS, STRIDE } from "../schedule/schedule.ts";
import { isPromise, runTask, type Task, wait } from "../task.ts";
import { EVENTS } from "./events.ts";
import { countEvidence } from "./evidence.ts";
import { failByException } from "./exception.ts";
import { finish } from "./final-exchange.ts";
import { HEARTBEAT } from "./heartbeat.ts";
import { RecordedSteps, type Recording, StaleStep } from "./recorded-steps.ts";
import { AsyncAdapterError, type PreparedAdapter } from "./replica.ts";
import type { FinalExchangeHooks } from "./schedule-state.ts";
import { type Failure, type ScheduleSetup, World, type WorldOptions } from "./world.ts";

export interface RunHooks extends AppRunHooks {
  /** Called after each event. `didSomething` is false if the event was a no-op. */
  after?(event: number, didSomething: boolean): void;
  readonly finish?: FinalExchangeHooks;

  /** Stops after checking the merge laws, without the final exchange. Used when shrinking a violation of such a law. */
  readonly skipsExchange?: boolean;
}

interface RunnerOptions extends WorldOptions {
  /** Whether even the slow checks run after every step (`--oracles all`). */
  allOracles?: boolean;
  /** Skips most end-of-schedule checks, so that benchmarks can measure the per-step checks. */
  stepTierOnly?: boolean;
}

/** Runs schedules against one adapter sequentially, reusing one simulation state (`World`). */
export class Runner {
  readonly world: World;
  readonly allOracles: boolean;
  /** The final state of the last schedule, if it ran a `defineReplicas` application. Used to describe its failure. */
  lastExecution: ScheduleExecution | undefined;
  private readonly options: RunnerOptions;
  private readonly stepTierOnly: boolean;
  /** The setup of the running schedule. All schedules reuse this object. */
  private setup: ScheduleSetup;
  /** Caches the key pool of the last replayed recording, because shrinking replays the same keys many times. */
  private replayed: { cells: Recording["cells"]; pool: KeyPool } | undefined;

  constructor(adapter: PreparedAdapter, options: RunnerOptions) {
    this.options = options;
    this.world = new World(adapter, options);
    this.allOracles = options.allOracles ?? false;
    this.world.checks.allOracles = this.allOracles;
    this.stepTierOnly = options.stepTierOnly ?? false;
    this.setup = { pool: this.world.poolNumber(0), finishBits: 0, randomSeed: 0, startMs: START_MS };
  }

  /** A runner with the same adapter and options, for another number of regions or events. */
  withSize(regions: number, maxEvents = this.options.maxEvents): Runner {
    return new Runner(this.world.adapter, { ...this.options, regions, maxEvents });
  }

  /** A runner for a control run, which differs in one respect. */
  withChange(change: Pick<WorldOptions, "hasHttpCache" | "separatesActions">): Runner {
    return new Runner(this.world.adapter, { ...this.options, ...change });
  }

  withAdapter(adapter: PreparedAdapter): Runner {
    return new Runner(adapter, this.options);
  }

  /**
   * Runs a schedule to its end or its first failure.
   * @param deep whether the slow checks run too
   * @param endMs the `performance.now()` time at which to abandon the schedule, without its final checks
   */
  run(schedule: Int32Array, deep: boolean, hooks?: RunHooks, endMs?: number): Awaitable<Failure | undefined> {
    const { world, setup } = this;
    const pool = schedule[HEAD.pool]!;
    setup.wide = pool < 0 ? new Random().seed(schedule[HEAD.random]!, schedule[HEAD.finish]!) : undefined;
    setup.pool = setup.wide ? makeWidePool(world.adapter, -pool, setup.wide) : world.poolNumber(pool);
    setup.finishBits = schedule[HEAD.finish]!;
    setup.randomSeed = schedule[HEAD.random]!;
    setup.startMs = START_MS;
    if (world.adapter.application) return this.runApplication(schedule, hooks, endMs);
    let operations = 0;
    for (let at = HEADER; at < schedule.length; at += STRIDE) if (schedule[at] === KIND.operation) operations++;
    return this.start(this.runEvents(schedule, operations, eventCount(schedule), deep, hooks, endMs));
  }

  /**
   * Runs recorded steps instead of a schedule.
   * @throws StaleStep if the adapter lacks something that a step uses
   */
  replay(
    {
      cells,
      finish,
      random,
      deep,
      steps,
      startMs = START_IN_1970_MS,
    }: Omit<Recording, "regions" | "all" | "encodings">,
    hooks?: RunHooks,
  ): Awaitable<Failure | undefined> {
    const { world } = this;
    if (this.replayed?.cells !== cells) this.replayed = { cells, pool: poolOfCells(world.adapter, cells) };
    this.setup = { pool: this.replayed.pool, finishBits: finish, randomSeed: random, startMs };
    if (world.adapter.application) return this.runApplication(steps, hooks);
    const operations = steps.filter(({ event }) => event === "operation").length;
    return this.start(this.runEvents(new RecordedSteps(world, steps), operations, steps.length, deep, hooks));
  }

  private async runApplication(
    source: Int32Array | Recording["steps"],
    hooks: RunHooks | undefined,
    endMs?: number,
  ): Promise<Failure | undefined> {
    const { world } = this;
    const { coverage, heartbeat } = world;
    heartbeat[HEARTBEAT.event] = 0;
    world.begin(this.setup, 0, false);
    const scene = await runAppSchedule(world, source, hooks, endMs);
    this.lastExecution = scene;
    if (scene.isIdle && !world.failure) await compareWithSequentialRun(scene);
    if (scene.isIdle && !world.failure) await checkEditDuringSync(scene);
    if (scene.isIdle && !scene.deadline?.wasMissed) {
      scene.singleWriter.failIfTemporarilyReverted();
      scene.staleStates.failIfViewChanged();
    }
    if (world.failure) {
      world.failure.performedSteps = scene.trail.length;
      world.failure.lacks = listUnusedActionsAndFaults(scene);
    } else if (scene.deadline?.wasMissed) return undefined;
    coverage.schedules++;
    coverage.count("operations", scene.actions);
    coverage.count("changed values", world.hasChanged ? scene.changes : 0);
    coverage.reach("operations", scene.actions);
    return world.failure;
  }

  private start(schedule: Task<Failure | undefined>): Awaitable<Failure | undefined> {
    const failure = runTask(schedule);
    return isPromise(failure) ? this.waitFor(failure) : failure;
  }

  private async waitFor(failure: PromiseLike<Failure | undefined>): Promise<Failure | undefined> {
    const { heartbeat } = this.world;
    heartbeat[HEARTBEAT.waits] = 1;
    try {
      return await failure;
    } finally {
      // Yield to the event loop, so that an unhandled rejection surfaces now and is attributed to this schedule.
      await setImmediate();
      heartbeat[HEARTBEAT.waits] = 0;
    }
  }

  /** Decodes and executes one event of a generated schedule. Returns false if it was a no-op. */
  private perform(schedule: Int32Array, event: number): Awaitable<boolean> {
    const at = HEADER + event * STRIDE;
    const { choose, perform } = EVENTS[schedule[at]!]!;
    return choose(this.world, schedule[at + 1]!, schedule[at + 2]!, schedule[at + 3]!) && perform(this.world);
  }

  private *runEvents(
    source: Int32Array | RecordedSteps,
    operations: number,
    events: number,
    deep: boolean,
    hooks: RunHooks | undefined,
    endMs?: number,
  ): Task<Failure | undefined> {
    const { world } = this;
    const { heartbeat } = world;
    heartbeat[HEARTBEAT.progress]!++;
    heartbeat[HEARTBEAT.event] = 0;
    try {
      world.begin(this.setup, operations, deep || this.allOracles);
      for (let index = 0; index < world.regions.length; index++) {
        const created = world.create(world.regions[index]!);
        if (isPromise(created)) yield created;
      }
      const isRecorded = source instanceof RecordedSteps;
      for (let event = 0; event < events && world.failure === undefined; event++) {
        world.event = event;
        heartbeat[HEARTBEAT.event] = event;
        hooks?.before?.(event);
        if (endMs !== undefined && performance.now() >= endMs) return undefined;
        let did = isRecorded ? yield* source.performNext() : this.perform(source, event);
        if (isPromise(did)) did = yield* wait(did);
        if (did && !isRecorded) world.coverage.events[source[HEADER + event * STRIDE]!]!++;
        if (!did) world.coverage.skipped++;
        else if (world.failure === undefined && (this.allOracles || world.capabilities.ownOracles))
          yield* this.runOptionalStepChecks();
        hooks?.after?.(event, did);
      }
      if (world.failure === undefined && hooks?.skipsFinish !== true) {
        world.event = events;
        heartbeat[HEARTBEAT.event] = world.event;
        hooks?.before?.(world.event);
        world.finalExchange.hooks = hooks?.finish;
        yield* finish(world, this.stepTierOnly, hooks?.skipsExchange ?? false);
      }
    } catch (thrown) {
      // Rethrow storage and usage errors, because they are not bugs in the tested CRDT.
      if (thrown instanceof StorageError || thrown instanceof AsyncAdapterError || thrown instanceof StaleStep)
        throw thrown;
      failByException(world, world.action.region, thrown);
    }
    world.coverage.schedules++;
    countEvidence(world);
    if (world.checks.deep) world.coverage.deepSchedules++;
    return world.failure;
  }

  /** Runs the optional per-step checks: save and reload with `--oracles all`, and the adapter's custom checks. */
  private *runOptionalStepChecks(): Task<void> {
    const { world } = this;
    const { region } = world.action;
    if (this.allOracles) {
      const finding = yield* reloadRegion(new ReplicaCopies(world, true), region);
      if (finding !== undefined) world.fail("LIVE-RELOAD", region, finding.expected, finding.actual);
    }
    for (const oracle of world.adapter.oracles ?? []) {
      if (oracle.tier !== "step") continue;
      const wrong = yield* wait(oracle.check(world.buildOracleFacts(region)));
      if (wrong !== undefined) world.fail(oracle.name, region, oracle.summary, wrong);
    }
  }
}
