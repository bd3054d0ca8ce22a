import type { AsyncLocalStorage } from "node:async_hooks";
import TinyQueue from "tinyqueue";
import type { ClockChange } from "../../faults/fault.ts";
import type { Callee, Caller } from "../../traffic/places/caller.ts";
import { Opaque } from "./opaque.ts";

/**
 * The usual wall clock of every simulated process when virtual time begins: 2026-01-01T00:00:00Z, ms since the epoch.
 */
export const EPOCH_MS = 1_767_225_600_000;

/** The name of the simulated process that runs Holdfast's own code. */
export const ORCHESTRATOR = "orchestrator";

/** Something that is to happen at a moment of virtual time. */
export interface VirtualEvent {
  atNs: number;
  /** A sequence number that breaks ties between events with the same time. */
  order: number;
  readonly process: VirtualProcess;
  run: (() => void) | undefined;
  /** True for `setTimeout` and `setInterval`. */
  isTimer: boolean;
}

/** Events that are due within this time are queued in a separate heap, `soon`, which stays small and therefore fast. */
const SOON_NS = 1e6;

/**
 * After this many `setImmediate` calls at one instant, further ones are delayed by `LATE_TURN_NS`. Otherwise a
 * `setImmediate` loop would freeze virtual time.
 */
const MAX_TURNS_AT_ONCE = 100;
const LATE_TURN_NS = 1e6;

const inOrder = (a: VirtualEvent, b: VirtualEvent) => a.atNs - b.atNs || a.order - b.order;

/**
 * The heartbeat for the parent process's watchdog. Called with true before each event, and with false when a simulation
 * ends.
 */
let pulse = (_isRunning: boolean): void => {};

export function setPulse(listener: typeof pulse): void {
  pulse = listener;
}

/**
 * A discrete-event scheduler that runs all simulated processes on one thread. The clock jumps from one queued event to
 * the next. Microtasks and `nextTick` callbacks are drained after each event, so any running code belongs to the
 * process of the latest event.
 */
export class VirtualTime {
  nowNs: number;
  /**
   * The wall clock at virtual time 0. It may be fractional, so that a boundary such as midnight can fall between a
   * command and its reply.
   */
  epochMs = EPOCH_MS;
  /**
   * How late timers fire. Real Node timers are up to 1 ms late, so a lock that renews exactly at its lease's end must
   * be too late here as well.
   */
  timerLateNs = 1e6;
  /** The process whose code runs now. */
  current: VirtualProcess;
  /**
   * Called synchronously whenever an event is scheduled, so that the listener can capture the scheduling code's stack.
   */
  onSchedule: (() => void) | undefined;
  /** Called when code sets a timer, with the delay and the API that was used, such as `setTimeout`. */
  onTimer: ((ms: number, starter: Callee, timer: { readonly _destroyed: boolean }) => void) | undefined;
  /** How many events have begun. */
  eventsRun = 0;
  /**
   * The `AsyncLocalStorage` instances that simulated code has used. They slow down all promises, so `run` disables them
   * when it ends.
   */
  readonly asyncStorages = new Set<AsyncLocalStorage<unknown>>();
  /**
   * There are two heaps, because a small heap is fast. Nearly all events are due soon. Later events are mostly timers,
   * which seldom fire.
   */
  private readonly soon = new TinyQueue<VirtualEvent>([], inOrder);
  private readonly later = new TinyQueue<VirtualEvent>([], inOrder);
  private lastOrder = 0;
  private turns = { atNs: 0, count: 0 };
  /**
   * Simulated process ids have six digits, because some locks use the id as their token, and the checks ignore very
   * short tokens.
   */
  private lastPid = 100_000;
  private failure: { error: unknown } | undefined;
  /** Set while virtual time is frozen for real asynchronous work. Settles when events may resume. */
  private standstill: Promise<unknown> | undefined;

  constructor(startNs = 0) {
    this.nowNs = startNs;
    this.current = new VirtualProcess(ORCHESTRATOR, this);
  }

  get nowMs(): number {
    return this.nowNs / 1e6;
  }

  /** Schedules a function in a process. If the moment has passed, it is scheduled for now. */
  at(atNs: number, run: () => void, process: VirtualProcess = this.current): VirtualEvent {
    const event = {
      atNs: Math.max(this.nowNs, Math.round(atNs)),
      order: ++this.lastOrder,
      process,
      run,
      isTimer: false,
    };
    this.add(event);
    this.onSchedule?.();
    return event;
  }

  /** Schedules the function of a `setImmediate`. */
  inNextTurn(run: () => void): VirtualEvent {
    if (this.turns.atNs !== this.nowNs) this.turns = { atNs: this.nowNs, count: 0 };
    this.turns.count += 1;
    return this.at(this.nowNs + (this.turns.count > MAX_TURNS_AT_ONCE ? LATE_TURN_NS : 0), run);
  }

  private add(event: VirtualEvent): void {
    (event.atNs - this.nowNs < SOON_NS ? this.soon : this.later).push(event);
  }

  private next(): VirtualEvent | undefined {
    const soon = this.soon.peek();
    const later = this.later.peek();
    return (later && (!soon || inOrder(later, soon) < 0) ? this.later : this.soon).pop();
  }

  /** How many events are still to come. */
  get pending(): number {
    return [...this.soon.data, ...this.later.data].filter(({ run }) => run).length;
  }

  newPid(): number {
    return ++this.lastPid;
  }

  /** Schedules an overdue event for now. */
  catchUp(event: VirtualEvent): void {
    event.atNs = this.nowNs;
    event.order = ++this.lastOrder;
    this.add(event);
  }

  cancel(event: VirtualEvent): void {
    // The cancelled event stays in the heap until it is due, because searching for it would take longer.
    event.run = undefined;
  }

  /** Aborts the simulation: the `run` method stops executing events, and throws this error. */
  fail(error: unknown): void {
    this.failure ??= { error };
  }

  /**
   * Freezes virtual time until the returned function is called, so that real asynchronous work takes no virtual time.
   */
  standStill(): () => void {
    let goOn = () => {};
    const over = new Promise<void>((resolve) => {
      goOn = resolve;
    });
    this.standstill = this.standstill ? Promise.all([this.standstill, over]) : over;
    return goOn;
  }

  /**
   * Freezes virtual time until work on another thread is done. Each result is delivered as a separate event, in call
   * order, for determinism.
   */
  awaitRealWork<Value>(work: Promise<Value>): Promise<Value> {
    const goOn = this.standStill();
    work.then(goOn, goOn);
    return new Promise((resolve) => this.at(this.nowNs, () => resolve(work)));
  }

  /**
   * Runs events until `isOver` returns true, or until no event is left. Before it concludes that none is left, it waits
   * briefly in real time, because a library may still be compiling WebAssembly.
   * @throws the error that was given to `fail`
   */
  async run(isOver?: () => boolean): Promise<void> {
    // Attribute uncaught errors to the current simulated process. Node reports them before the next event starts.
    const crash = (error: unknown) => this.current.crash(error);
    const reject = (error: unknown, promise: Promise<unknown>) => this.current.crash(error, promise);
    process.on("unhandledRejection", reject).on("uncaughtException", crash);
    try {
      for (let waits = 0; waits <= MAX_WAITS; waits += 1) {
        await this.runEvents(isOver);
        if (!isOver || this.failure || isOver()) break;
        await new Promise((resolve) => realSetTimeout(resolve, WAIT_MS));
      }
    } finally {
      process.off("unhandledRejection", reject).off("uncaughtException", crash);
      for (const storage of this.asyncStorages) storage.disable();
    }
    pulse(false);
    if (this.failure) throw this.failure.error;
  }

  /** Runs a function synchronously in the context of another simulated process. */
  as<Value>(process: VirtualProcess, run: () => Value): Value {
    const before = this.current;
    this.switchTo(process);
    try {
      return run();
    } finally {
      this.switchTo(before);
    }
  }

  private switchTo(process: VirtualProcess): void {
    this.current = process;
    process.enter();
  }

  private runEvents(isOver = () => false): Promise<void> {
    const orchestrator = this.current;
    return new Promise((resolve) => {
      // Resume from a real `setImmediate`, because the microtask queue cannot be drained from within a microtask.
      const goOnSoon = () => void realSetImmediate(goOn);
      // Set if an error interrupted draining the microtasks. The remaining ones must run before the next event switches
      // process.
      let hasRest = false;
      const goOn = (): void => {
        while (!this.standstill) {
          if (!hasRest && (this.failure || isOver() || !this.step())) {
            this.switchTo(orchestrator);
            resolve();
            return;
          }
          if (!drainQueues) break;
          try {
            drainQueues();
            hasRest = false;
          } catch (error) {
            hasRest = true;
            // Rethrow, because only Node's uncaught exception handling can repair its tick queue after a `nextTick`
            // callback throws.
            goOnSoon();
            throw error;
          }
        }
        if (this.standstill) void this.standstill.then(goOnSoon);
        else goOnSoon();
        this.standstill = undefined;
      };
      goOnSoon();
    });
  }

  /** Runs the next event. Returns false if there is none. */
  private step(): boolean {
    for (;;) {
      const event = this.next();
      if (!event) return false;
      const { run, process } = event;
      if (!run || process.state === "ended") continue;
      if (process.state === "stopped") {
        process.heldBack.push(event);
        continue;
      }
      event.run = undefined;
      this.nowNs = event.atNs;
      this.switchTo(process);
      this.eventsRun += 1;
      pulse(true);
      try {
        run();
      } catch (error) {
        process.crash(error);
      }
      return true;
    }
  }
}

/**
 * Node's undocumented function that drains the `nextTick` and promise queues. Where it is missing,
 * each event runs in a separate `setImmediate`, because Node drains both queues between immediates.
 */
let drainQueues = (process as { _tickCallback?: () => void })._tickCallback;
const realSetImmediate = setImmediate;
const realSetTimeout = setTimeout;
/**
 * With no events left, the scheduler waits up to `MAX_WAITS` times `WAIT_MS` of real time for background work to
 * schedule one.
 */
const MAX_WAITS = 400;
const WAIT_MS = 5;

/**
 * For tests: selects the fallback that runs each simulation event in a separate `setImmediate`, instead of using
 * `_tickCallback`.
 */
export function useImmediates(wanted: boolean): void {
  drainQueues = wanted ? undefined : (process as { _tickCallback?: () => void })._tickCallback;
}

/** A simulated process. It has its own wall clock, and can be stopped, resumed and ended. */
export class VirtualProcess extends Opaque {
  readonly name: string;
  readonly pid: number;
  /** The result of `os.hostname()` in this process. Defaults to the real host name. */
  readonly hostname: string | undefined;
  /** The source IP address of the process's connections. */
  readonly address: string;
  readonly time: VirtualTime;
  state: "running" | "stopped" | "ended" = "running";
  /** The events that became due while the process was stopped. */
  heldBack: VirtualEvent[] = [];
  /** Timers and connections that are open now, by the kind that `process.getActiveResourcesInfo` gives. */
  readonly open = { Timeout: 0, TCPSocketWrap: 0 };
  /** The number of listening servers that keep the process alive. */
  servers = 0;
  /** The number of pending `setImmediate` callbacks that keep the process's event loop alive. */
  immediates = 0;
  /** When one of the process's sockets last received data. */
  lastReceivedNs = 0;
  /**
   * The call sites of the pending long timers. Capturing a stack is slow, so only the first `originsToNote` timers are
   * recorded.
   */
  readonly timerOrigins = new Set<Caller>();
  originsToNote = 0;
  /** Called once when the process ends, for any reason. */
  readonly onEnd = new Set<() => void>();
  /** Called for an uncaught error in the process. */
  onCrash: (error: unknown) => void;
  /**
   * Called with a timer's delay when the process clears the timer before it fires, which suggests that it was a
   * timeout.
   */
  onTimeout: ((ms: number) => void) | undefined;
  /**
   * Called with a Redis client's name when it begins to pair replies with the wrong commands, and with false when that
   * ends.
   */
  onConfusedClient: ((client: string | false) => void) | undefined;
  private readonly whenResumed: (() => void)[] = [];
  private offsetMs = 0;
  private speed = 1;
  private sinceMs = 0;

  constructor(name: string, time: VirtualTime, address = "127.0.0.1") {
    super();
    this.name = name;
    this.pid = time.newPid();
    this.address = address;
    this.time = time;
    this.onCrash = (error) => time.fail(error);
  }

  /** Called before code of this process runs. */
  enter(): void {}

  /** Whether the process has no timer or socket left to keep it alive. */
  get isAboutToExit(): boolean {
    return false;
  }

  /** Returns the process's wall clock, including injected skew, in ms since the epoch. */
  wallMs(): number {
    return Math.floor(this.time.epochMs + this.time.nowMs + this.distanceMs());
  }

  changeClock({ offsetMs, stepMs = 0, speed }: ClockChange): void {
    this.offsetMs = (offsetMs ?? this.distanceMs()) + stepMs;
    this.speed = speed ?? this.speed;
    this.sinceMs = this.time.nowMs;
  }

  /** Suspends the simulated process, like SIGSTOP. None of its code runs until `resume` is called. */
  stop(): void {
    if (this.state === "running") this.state = "stopped";
  }

  resume(): void {
    if (this.state !== "stopped") return;
    this.state = "running";
    const { heldBack } = this;
    this.heldBack = [];
    for (const resolve of this.whenResumed.splice(0)) this.time.at(this.time.nowNs, resolve, this);
    // After a stop, Node runs the overdue timers before it reads from its sockets.
    heldBack.sort((a, b) => Number(b.isTimer) - Number(a.isTimer));
    for (const event of heldBack) this.time.catchUp(event);
  }

  /** Resolves when the process is no longer stopped. */
  resumed(): Promise<void> {
    return new Promise((resolve) => {
      if (this.state === "stopped") this.whenResumed.push(resolve);
      else resolve();
    });
  }

  end(): void {
    if (this.state === "ended") return;
    this.state = "ended";
    this.heldBack = [];
    for (const listener of this.onEnd) listener();
  }

  /**
   * Handles an uncaught error in this process.
   * @param _rejected the promise, if the error is an unhandled rejection
   */
  crash(error: unknown, _rejected?: Promise<unknown>): void {
    this.onCrash(error);
  }

  private distanceMs(): number {
    return this.speed === 1 ? this.offsetMs : this.offsetMs + (this.time.nowMs - this.sinceMs) * (this.speed - 1);
  }
}
