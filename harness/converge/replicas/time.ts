// The simulated clock and event loop of one schedule. Each replica is a virtual process, and Holdfast's own code runs
// between their events.
import { Random } from "../../core/random-stream.ts";
import { type Simulation, setSimulation } from "../../simulation/time/current-simulation.ts";
import { timersById } from "../../simulation/time/timers.ts";
import { ORCHESTRATOR, type VirtualEvent, VirtualProcess, VirtualTime } from "../../simulation/time/virtual-time.ts";
import { START_MS } from "../schedule/schedule.ts";
import type { ReplicaRuntime } from "./runtime.ts";

let currentReplica: ReplicaProcess | undefined;

/** Returns the replica whose code is running, or undefined while Holdfast's own code runs. */
export const runningReplica = (): ReplicaProcess | undefined => currentReplica;

/** Runs synchronous work of Holdfast, such as translating a module, with the real clock and globals. */
export function outsideReplicas<Value>(work: () => Value): Value {
  const replica = currentReplica;
  currentReplica = undefined;
  try {
    return work();
  } finally {
    currentReplica = replica;
  }
}

class TestDriverProcess extends VirtualProcess {
  override enter(): void {
    currentReplica = undefined;
  }
}

export class ReplicaVirtualTime extends VirtualTime {
  /**
   * The current step's id. It seeds the replicas' random numbers, so that they stay the same when shrinking removes
   * earlier steps.
   */
  stepId = 0;
  hadTimers = false;
  /** Whether any replica has read its wall clock, and whether any has drawn a random number. */
  hadClockReads = false;
  hadRandom = false;
  /** If true, the replicas' wall clocks do not advance with virtual time. */
  stopsWallClocks = false;
  private readonly orchestrator = new TestDriverProcess(ORCHESTRATOR, this);
  private timers: VirtualEvent[] = [];
  /** The processes of the replicas that are offline. */
  readonly suspended = new Set<VirtualProcess>();

  override at(atNs: number, run: () => void, process?: VirtualProcess): VirtualEvent {
    const event = super.at(atNs, run, process);
    if (currentReplica !== undefined) {
      this.timers.push(event);
      this.hadTimers = true;
    }
    return event;
  }

  /**
   * Like `setImmediate`, for Holdfast's own code on a simulated device. Unlike the application's timers, the callback
   * marks the application as using timers (`hadTimers`) only if it actually fires.
   */
  afterMicrotasks(run: () => void): VirtualEvent {
    const event = super.at(this.nowNs, () => {
      this.hadTimers = true;
      run();
    });
    this.timers.push(event);
    return event;
  }

  /** Lists the pending timers and immediates of the replicas that are not suspended. */
  listTimers(): readonly VirtualEvent[] {
    if (this.timers.length > 0)
      this.timers = this.timers.filter(({ run, process }) => run && process.state !== "ended");
    return this.suspended.size > 0 ? this.timers.filter(({ process }) => !this.suspended.has(process)) : this.timers;
  }

  nextTimerNs(): number {
    return this.listTimers().reduce((first, { atNs }) => Math.min(first, atNs), Number.POSITIVE_INFINITY);
  }

  /** Advances virtual time to `atNs`, running the events that are already scheduled up to then. */
  advanceTo(atNs: number): Promise<void> {
    return new Promise((resolve) => this.at(atNs, resolve, this.orchestrator));
  }

  /** Jumps to `atNs` as a suspended machine does: each overdue timer fires once, at the end of the jump. */
  async skipTo(atNs: number): Promise<void> {
    const processes = new Set(this.listTimers().map(({ process }) => process));
    for (const process of processes) process.stop();
    await this.advanceTo(atNs);
    for (const process of processes) process.resume();
    await this.advanceTo(atNs);
  }

  /** Suspends `process` while `work` runs. */
  async whileSuspended<Value>(process: VirtualProcess, work: () => Promise<Value>): Promise<Value> {
    this.suspended.add(process);
    process.stop();
    try {
      return await work();
    } finally {
      this.suspended.delete(process);
      process.resume();
    }
  }

  /**
   * Runs the simulated event loop until `work` resolves. `work` may await only `advanceTo`, because the loop does not
   * wait for real I/O.
   */
  async drive<Value>(work: () => Promise<Value>): Promise<Value> {
    let result: Promise<Value> | undefined;
    let isOver = false;
    const end = () => {
      isOver = true;
    };
    this.current = this.orchestrator;
    this.at(0, () => {
      result = work();
      result.then(end, end);
    });
    await this.run(() => isOver);
    timersById.clear();
    return await result!;
  }
}

/** The virtual process of a replica. A restart creates a new process. */
export class ReplicaProcess extends VirtualProcess implements Simulation {
  declare readonly time: ReplicaVirtualTime;
  /** True if the replica's code has run since its view was last read. */
  hasRun = false;
  /** The replica's private modules, globals and storage. Undefined if the replicas share them. */
  runtime: ReplicaRuntime | undefined;
  private readonly clock: { ms: number };
  private readonly seed: number;
  private readonly numbers = new Random();
  private seededAt = -1;
  /**
   * Present while the test's set-up code runs. `pauses` counts the application's modules that are loading meanwhile.
   */
  private setUp: { numbers: Random; pauses: number } | undefined;

  /** @param clock the replica's wall clock at virtual time 0. Clock faults change it */
  constructor(name: string, time: ReplicaVirtualTime, clock: { ms: number }, seed: number) {
    super(name, time);
    this.clock = clock;
    this.seed = seed;
  }

  override enter(): void {
    currentReplica = this;
    this.hasRun = true;
    setSimulation(this);
  }

  /** Runs `work` with a clock and random numbers that are the same on every replica. */
  async runSetUp<Value>(work: () => Promise<Value>): Promise<Value> {
    this.setUp = { numbers: new Random().seed(0, 0), pauses: 0 };
    try {
      return await work();
    } finally {
      this.setUp = undefined;
    }
  }

  /** During `runSetUp`, restores the replica's own clock and random numbers until the returned function is called. */
  pauseSetUp(): (() => void) | undefined {
    const { setUp } = this;
    if (!setUp) return undefined;
    setUp.pauses++;
    return () => void setUp.pauses--;
  }

  override wallMs(): number {
    if (this.setUp?.pauses === 0) return START_MS;
    const { time } = this;
    if (currentReplica === this) time.hadClockReads = true;
    return Math.floor(this.clock.ms + (time.stopsWallClocks ? 0 : time.nowMs));
  }

  random(): number {
    if (this.setUp?.pauses === 0) return this.setUp.numbers.fraction();
    const { stepId } = this.time;
    this.time.hadRandom = true;
    if (this.seededAt !== stepId) this.numbers.seed(this.seed, stepId);
    this.seededAt = stepId;
    return this.numbers.fraction();
  }

  get network(): never {
    throw new Error("Replicas cannot open sockets. Use send and api to communicate");
  }
}
