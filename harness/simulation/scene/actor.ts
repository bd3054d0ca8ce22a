import { GRACE_MS } from "../../contracts/command-fault.ts";
import type { ProcessExit } from "../../contracts/simulation.ts";
import type { ConnectionAcceptor } from "../../core/wire.ts";
import type { ClockChange } from "../../faults/fault.ts";
import type { InjectedWorker, Launch, SimulationStage, StagedProcess } from "./stage.ts";

const RESTART_MS = 500;

export interface ActorEvents {
  started(actor: Actor): void;
  printed(actor: Actor, text: string): void;
  sent(actor: Actor, data: unknown): void;
  listens(actor: Actor): void;
  ended(actor: Actor, exit: ProcessExit, error: unknown, isRejection?: boolean): void;
}

export interface ActorOptions {
  group: string;
  number: number;
  restarts: boolean;
  /** True: it is a tool of the test. No fault reaches it, and how it ends violates nothing. */
  isSpared?: boolean | undefined;
  /** How long the search waits between SIGTERM and SIGKILL. */
  graceMs?: number | undefined;
}

/** A process of a simulation through all its restarts. */
export class Actor implements InjectedWorker {
  readonly name: string;
  readonly group: string;
  /** 1 for the first process of the simulation. */
  readonly number: number;
  /** The ports on which it listens now. */
  readonly ports = new Map<number, ConnectionAcceptor>();
  readonly isSpared: boolean;
  readonly graceMs: number;
  restarts: boolean;
  starts = 0;
  hasReachedRedis = false;
  /** Returns true if a property depends on the line. */
  onLine: ((line: string) => boolean) | undefined;
  /** Is called for each start but the first. */
  onStart: (() => void) | undefined;
  onEnd: ((exit: ProcessExit) => void) | undefined;
  /** Is called before each signal of `terminate`. */
  onTerminate: ((signal: "SIGTERM" | "SIGKILL") => void) | undefined;
  /** True: it has got a signal since its latest start. */
  wasSignalled = false;
  /** True: it runs, and has not listened since its start. */
  isStarting = false;
  /** When it first listened after its latest start. */
  readyAtMs = 0;
  private readonly launch: Launch;
  private readonly stage: SimulationStage;
  private readonly events: ActorEvents;
  private process: StagedProcess | undefined;
  private pauses = 0;
  private cancelRestart: (() => void) | undefined;

  constructor(
    launch: Launch,
    { group, number, restarts, isSpared = false, graceMs = GRACE_MS }: ActorOptions,
    stage: SimulationStage,
    events: ActorEvents,
  ) {
    this.name = launch.name;
    this.group = group;
    this.number = number;
    this.launch = launch;
    this.restarts = restarts;
    this.isSpared = isSpared;
    this.graceMs = graceMs;
    this.stage = stage;
    this.events = events;
  }

  get timeZone(): string | undefined {
    return this.launch.env.TZ;
  }

  /** True: it runs, or is about to start again. */
  get isExpected(): boolean {
    return this.process !== undefined || this.cancelRestart !== undefined;
  }

  start(): void {
    const start = ++this.starts;
    this.isStarting = true;
    this.pauses = 0;
    this.wasSignalled = false;
    this.cancelRestart = undefined;
    const isCurrent = () => this.starts === start && this.process !== undefined;
    let unfinished = "";
    this.process = this.stage.start(
      { ...this.launch, seed: this.launch.seed + 1_000 * start },
      {
        printed: (text) => {
          const lines = (unfinished + text).split(/\r?\n/);
          unfinished = lines.pop()!;
          for (const line of lines) this.events.printed(this, line);
        },
        sent: (data) => this.events.sent(this, data),
        listens: (port, accept) => {
          if (!isCurrent()) return;
          if (this.isStarting) this.readyAtMs = this.stage.nowMs();
          this.isStarting = false;
          if (accept) this.ports.set(port, accept);
          else this.ports.delete(port);
          this.events.listens(this);
        },
        ended: (how, error, isRejection) => {
          if (unfinished !== "") this.events.printed(this, unfinished);
          if (isCurrent()) this.ended(how, error, isRejection);
        },
      },
    );
    this.onStart?.();
    this.events.started(this);
  }

  private ended(how: Omit<ProcessExit, "process" | "atMs">, error?: unknown, isRejection?: boolean): void {
    this.process = undefined;
    this.isStarting = false;
    this.ports.clear();
    // As under a supervisor: only a process that has finished its work stays down.
    if (how.code !== 0 || this.wasSignalled) this.restartSoon();
    this.events.ended(this, { process: this.name, atMs: this.stage.nowMs(), ...how }, error, isRejection);
  }

  restartSoon(): void {
    if (this.restarts) this.cancelRestart = this.stage.after(RESTART_MS, () => this.start());
  }

  /** Does not wait for the rest of the delay before a restart. */
  restartNow(): void {
    if (!this.cancelRestart) return;
    this.cancelRestart();
    this.start();
  }

  signal(signal: NodeJS.Signals): void {
    const { process } = this;
    this.wasSignalled = true;
    // A real process ends a little later. Nothing that it sends from now on may count.
    if (signal === "SIGKILL" && process) this.ended({ signal });
    process?.signal(signal);
  }

  kill(): void {
    this.signal("SIGKILL");
  }

  terminate(graceMs: number): void {
    const { process } = this;
    const send = (signal: "SIGTERM" | "SIGKILL") => {
      if (process) this.onTerminate?.(signal);
      this.signal(signal);
    };
    send("SIGTERM");
    this.stage.after(graceMs, () => this.process === process && send("SIGKILL"));
  }

  /** Returns the function that ends this pause. Pauses may overlap. */
  pause(): () => void {
    const { process } = this;
    if (this.pauses++ === 0) process?.signal("SIGSTOP");
    return () => {
      if (this.process === process && --this.pauses === 0) process?.signal("SIGCONT");
    };
  }

  changeClock(change: ClockChange): void {
    this.process?.changeClock(change);
  }

  send(data: unknown): void {
    this.process?.send(data);
  }
}
