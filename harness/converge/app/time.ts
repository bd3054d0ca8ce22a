// The virtual time of a schedule. Each replica is a process in it, and Holdfast's own code runs between their events.
import { Random } from "../../core/random-stream.ts";
import { type Simulation, setSimulation } from "../../simulation/time/current-simulation.ts";
import { timersById } from "../../simulation/time/timers.ts";
import { ORCHESTRATOR, type VirtualEvent, VirtualProcess, VirtualTime } from "../../simulation/time/virtual-time.ts";

let running: ReplicaProcess | undefined;

/** The process of the replica whose code runs now. Undefined: other code runs, and gets the real clock. */
export const runningReplica = (): ReplicaProcess | undefined => running;

class Orchestrator extends VirtualProcess {
  override enter(): void {
    running = undefined;
  }
}

export class ScheduleTime extends VirtualTime {
  /** The id of the running step. Random numbers depend on it, so a step draws the same ones when earlier steps are left out. */
  stepId = 0;
  /** A replica has started a timer. */
  hadTimers = false;
  /** A replica has read its wall clock, or drawn a random number. */
  hadClockReads = false;
  hadRandom = false;
  /** True: the wall clocks stand still while timers fire. */
  stopsWallClocks = false;
  private readonly orchestrator = new Orchestrator(ORCHESTRATOR, this);
  private timers: VirtualEvent[] = [];

  override at(atNs: number, run: () => void, process?: VirtualProcess): VirtualEvent {
    const event = super.at(atNs, run, process);
    if (running !== undefined) {
      this.timers.push(event);
      this.hadTimers = true;
    }
    return event;
  }

  /** The timers and immediates of the replicas that are still to fire. */
  listTimers(): readonly VirtualEvent[] {
    if (this.timers.length > 0)
      this.timers = this.timers.filter(({ run, process }) => run && process.state !== "ended");
    return this.timers;
  }

  /** When the first of them is due. Infinity: there is none. */
  nextTimerNs(): number {
    return this.listTimers().reduce((first, { atNs }) => Math.min(first, atNs), Number.POSITIVE_INFINITY);
  }

  /** Resolves when all events have run that are now scheduled up to this moment. */
  advanceTo(atNs: number): Promise<void> {
    return new Promise((resolve) => this.at(atNs, resolve, this.orchestrator));
  }

  /** Runs `work` in this time. It may wait only for `advanceTo`. */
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

/** One life of a replica, from its start to its restart. */
export class ReplicaProcess extends VirtualProcess implements Simulation {
  declare readonly time: ScheduleTime;
  /** Its code has run since its view was read. */
  hasRun = false;
  private readonly clock: { ms: number };
  private readonly seed: number;
  private readonly numbers = new Random();
  private seededAt = -1;

  /** @param clock its wall clock at the time 0, which clock faults move */
  constructor(name: string, time: ScheduleTime, clock: { ms: number }, seed: number) {
    super(name, time);
    this.clock = clock;
    this.seed = seed;
  }

  override enter(): void {
    running = this;
    this.hasRun = true;
    setSimulation(this);
  }

  override wallMs(): number {
    const { time } = this;
    if (running === this) time.hadClockReads = true;
    return Math.floor(this.clock.ms + (time.stopsWallClocks ? 0 : time.nowMs));
  }

  random(): number {
    const { stepId } = this.time;
    this.time.hadRandom = true;
    if (this.seededAt !== stepId) this.numbers.seed(this.seed, stepId);
    this.seededAt = stepId;
    return this.numbers.fraction();
  }

  get network(): never {
    throw new Error("Replicas have no sockets. They talk through send and api");
  }
}
