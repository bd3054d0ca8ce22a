import type { CrdtAdapter } from "../../contracts/crdt-adapter.ts";
import { messageOf } from "../../core/errors.ts";
import { StorageError } from "../../core/storage-error.ts";
import { reloadRegion } from "../oracles/end-oracles.ts";
import type { EndFacts } from "../oracles/oracle.ts";
import { ReplicaCopies } from "../oracles/replica-copies.ts";
import { type Pool, poolOfCells } from "../schedule/pool.ts";
import { eventCount, HEAD, HEADER, KIND, STRIDE } from "../schedule/schedule.ts";
import { EVENTS } from "./events.ts";
import { finish } from "./finish.ts";
import { HEARTBEAT } from "./heartbeat.ts";
import { RecordedSteps, type Recording, StaleStep } from "./recorded-steps.ts";
import { AsyncAdapterError } from "./region.ts";
import { type Failure, type ScheduleSetup, World, type WorldOptions } from "./world.ts";

export interface Watcher {
  /** Before an event runs. */
  before?(event: number): void;
  /** After it ran. */
  after?(event: number, didSomething: boolean): void;
  onMoment?(moment: EndFacts["moment"]): void;
  /** Only the events, without the final exchange. */
  readonly skipsFinish?: boolean;
  /** Ends the schedule after the laws, before the final exchange. */
  readonly skipsExchange?: boolean;
}

interface RunnerOptions extends WorldOptions {
  /** True: every oracle runs after every step. */
  allOracles?: boolean;
  /** Check only the steps. Benchmarks use this. */
  stepTierOnly?: boolean;
}

/** Runs schedules against one adapter, one after the other, in the same world. */
export class Runner {
  readonly world: World;
  readonly allOracles: boolean;
  private readonly options: RunnerOptions;
  private readonly stepTierOnly: boolean;
  /** The setup of the running schedule. All schedules reuse this object. */
  private setup: ScheduleSetup;
  /** The cells of the last recording, and the pool that was made of them. */
  private replayed: { cells: Recording["cells"]; pool: Pool } | undefined;

  constructor(adapter: CrdtAdapter, options: RunnerOptions) {
    this.options = options;
    this.world = new World(adapter, options);
    this.allOracles = options.allOracles ?? false;
    this.world.allOracles = this.allOracles;
    this.stepTierOnly = options.stepTierOnly ?? false;
    this.setup = { pool: this.world.poolNumber(0), finishBits: 0, randomSeed: 0 };
  }

  /** A runner with the same adapter and options, for another number of regions or events. */
  withSize(regions: number, maxEvents = this.options.maxEvents): Runner {
    return new Runner(this.world.adapter, { ...this.options, regions, maxEvents });
  }

  withAdapter(adapter: CrdtAdapter): Runner {
    return new Runner(adapter, this.options);
  }

  /**
   * Runs a schedule from the start to its end or its first failure.
   * @param deep whether the deep oracles are asked too
   * @param endMs a schedule that still runs at this time, in ms of `performance.now`, ends there and is not judged
   */
  run(schedule: Int32Array, deep: boolean, watcher?: Watcher, endMs?: number): Failure | undefined {
    const { world, setup } = this;
    setup.pool = world.poolNumber(schedule[HEAD.pool]!);
    setup.finishBits = schedule[HEAD.finish]!;
    setup.randomSeed = schedule[HEAD.random]!;
    let operations = 0;
    for (let at = HEADER; at < schedule.length; at += STRIDE) if (schedule[at] === KIND.operation) operations++;
    return this.runEvents(operations, eventCount(schedule), deep, watcher, (event) => {
      if (endMs !== undefined && performance.now() >= endMs) return undefined;
      const at = HEADER + event * STRIDE;
      const { choose, perform } = EVENTS[schedule[at]!]!;
      const did = choose(world, schedule[at + 1]!, schedule[at + 2]!, schedule[at + 3]!) && perform(world);
      if (did) world.coverage.events[schedule[at]!]!++;
      return did;
    });
  }

  /**
   * Runs recorded steps instead of a schedule.
   * @throws StaleStep if the adapter lacks something that a step uses
   */
  replay({ cells, finish, random, deep, steps }: Recording, watcher?: Watcher): Failure | undefined {
    const { world } = this;
    if (this.replayed?.cells !== cells) this.replayed = { cells, pool: poolOfCells(world.adapter, cells) };
    this.setup = { pool: this.replayed.pool, finishBits: finish, randomSeed: random };
    const recorded = new RecordedSteps(world);
    const operations = steps.filter(({ event }) => event === "operation").length;
    return this.runEvents(operations, steps.length, deep, watcher, (event) => recorded.perform(steps[event]!));
  }

  /** @param perform does an event. Gives false when there was nothing to do, and undefined when the schedule must end here */
  private runEvents(
    operations: number,
    events: number,
    deep: boolean,
    watcher: Watcher | undefined,
    perform: (event: number) => boolean | undefined,
  ): Failure | undefined {
    const { world } = this;
    const { heartbeat } = world;
    heartbeat[HEARTBEAT.progress]!++;
    heartbeat[HEARTBEAT.event] = 0;
    try {
      world.begin(this.setup, operations, deep || this.allOracles);
      for (let event = 0; event < events && world.failure === undefined; event++) {
        world.event = event;
        heartbeat[HEARTBEAT.event] = event;
        watcher?.before?.(event);
        const did = perform(event);
        if (did === undefined) return undefined;
        if (!did) world.coverage.skipped++;
        else if (world.failure === undefined && (this.allOracles || world.ownOracles)) this.judgeMore();
        watcher?.after?.(event, did);
      }
      if (world.failure === undefined && watcher?.skipsFinish !== true) {
        world.event = events;
        heartbeat[HEARTBEAT.event] = world.event;
        watcher?.before?.(world.event);
        finish(world, watcher?.onMoment?.bind(watcher), {
          stepTierOnly: this.stepTierOnly,
          skipsExchange: watcher?.skipsExchange ?? false,
        });
      }
    } catch (thrown) {
      // The journal could not be written, or nothing can be judged. This is no failure of the schedule.
      if (thrown instanceof StorageError || thrown instanceof AsyncAdapterError || thrown instanceof StaleStep)
        throw thrown;
      const actual = describe(thrown);
      // Numbers in a message differ from schedule to schedule.
      world.fail("CRASH", world.action.region, "no exception", actual, actual.replaceAll(/\d+/g, "#").slice(0, 100));
      if (world.failure !== undefined) world.failure.thrown = true;
    }
    world.coverage.schedules++;
    if (world.deep) world.coverage.deepSchedules++;
    return world.failure;
  }

  /** Checks for `--oracles all`, and the adapter's own oracles. */
  private judgeMore(): void {
    const { world } = this;
    const { region } = world.action;
    if (this.allOracles) {
      const finding = reloadRegion(new ReplicaCopies(world, true), region);
      if (finding !== undefined) world.fail("LIVE-RELOAD", region, finding.expected, finding.actual);
    }
    for (const oracle of world.adapter.oracles ?? []) {
      if (oracle.tier !== "step") continue;
      const wrong = oracle.check(world.ownFacts(region));
      if (wrong !== undefined) world.fail(oracle.name, region, oracle.summary, wrong);
    }
  }
}

/** Leaves out the stack, so that the text is the same on every machine. */
function describe(thrown: unknown): string {
  const name = thrown instanceof Error ? thrown.name : typeof thrown;
  return `threw ${name}: ${messageOf(thrown)}`;
}
