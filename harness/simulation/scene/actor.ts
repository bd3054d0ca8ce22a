import { GRACE_MS } from "../../contracts/search-faults.ts";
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
  /** Marks a helper process of the test. It gets no faults, and its exit is never a violation. */
  isSpared?: boolean | undefined;
  /** The grace period between SIGTERM and SIGKILL when the fault search terminates this process. */
  graceMs?: number | undefined;
}

/**
 * One named process of a simulation. It keeps its identity across restarts, and restarts automatically, as under a
 * process supervisor.
 */
export class Actor implements InjectedWorker {
  readonly name: string;
  readonly group: string;
  /** The process's 1-based index within the simulation. */
  readonly number: number;
  /** The process's listening ports, each with its connection handler. */
  readonly ports = new Map<number, ConnectionAcceptor>();
  /** Every port on which the process has listened, even before a restart. */
  readonly servedPorts = new Set<number>();
  readonly isSpared: boolean;
  readonly graceMs: number;
  restarts: boolean;
  starts = 0;
  hasReachedRedis = false;
  /** Receives each line of the process's output, and returns true if a checked property depends on that line. */
  onLine: ((line: string) => boolean) | undefined;
  /** Called on each restart of the process. */
  onStart: (() => void) | undefined;
  onEnd: ((exit: ProcessExit) => void) | undefined;
  /** Called before each signal that `terminate` sends. */
  onTerminate: ((signal: "SIGTERM" | "SIGKILL") => void) | undefined;
  /** Whether the process has been sent a signal since it last started. */
  wasSignalled = false;
  /** Whether the process is running but has not yet listened on a port. */
  isStarting = false;
  /** The time at which the process first listened on a port after its last start. */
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

  /** Whether the process is running or has a restart pending. */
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
          this.servedPorts.add(port);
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
    // Restart like a process supervisor: only a process that exited by itself with code 0 stays down.
    if (how.code !== 0 || this.wasSignalled) this.restartSoon();
    this.events.ended(this, { process: this.name, atMs: this.stage.nowMs(), ...how }, error, isRejection);
  }

  restartSoon(): void {
    if (this.restarts) this.cancelRestart = this.stage.after(RESTART_MS, () => this.start());
  }

  /** Performs a pending restart immediately, skipping the rest of its delay. */
  restartNow(): void {
    if (!this.cancelRestart) return;
    this.cancelRestart();
    this.start();
  }

  signal(signal: NodeJS.Signals): void {
    const { process } = this;
    this.wasSignalled = true;
    // Treat the process as ended right away. A real process takes a moment to die, and whatever it sends meanwhile must
    // be ignored.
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

  /**
   * Pauses the process with SIGSTOP, and returns a function that ends this pause. If pauses overlap, the last to end
   * resumes it.
   */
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
