import { once } from "node:events";
import { type AddressInfo, createServer, type Server, type Socket } from "node:net";
import { clearTimeout, setTimeout } from "node:timers";
import { messageOf, UnavailableError, UsageError } from "../../core/errors.ts";
import { RedisModel, type RedisModelOptions } from "./model.ts";

export interface ServeOptions extends Pick<RedisModelOptions, "onCommand" | "onGap" | "login"> {
  /** The port to listen on. Defaults to any free port. */
  port?: number;
}

/** Serves the simulated Redis on a loopback port, in this process and with the real clock. */
export async function serveModel(options: ServeOptions = {}): Promise<ServedModel> {
  const served = new ServedModel(options);
  await served.start();
  return served;
}

/**
 * Capture the real clock now, so that a test's fake timers do not affect the simulated server, just as they would not
 * affect a real one.
 */
const { timeOrigin } = performance;
const sinceOriginMs = performance.now.bind(performance);
const LONGEST_TIMER_MS = 2 ** 31 - 1;

interface Timer {
  atMs: number;
  run: () => void;
}

export class ServedModel {
  readonly host = "127.0.0.1";
  /** The listening port, which is kept across restarts. */
  port: number;
  readonly model: RedisModel;
  /** The unsupported commands and options that clients have used, such as `GEOADD`. Each got an error reply. */
  readonly gaps: string[] = [];
  #listener: Server | undefined;
  readonly #sockets = new Set<Socket>();
  readonly #timers = new Set<Timer>();
  #alarm: NodeJS.Timeout | undefined;
  #aheadMs = 0;
  /** The socket events that are deferred until the server resumes. Undefined unless the server is paused. */
  #held: (() => void)[] | undefined;

  constructor({ port = 0, onGap, ...options }: ServeOptions) {
    this.port = port;
    this.model = new RedisModel({
      ...options,
      nowMs: () => this.nowMs(),
      schedule: (atMs, run) => {
        const timer = { atMs, run };
        this.#timers.add(timer);
        this.#setAlarm();
        return () => this.#timers.delete(timer);
      },
      onGap: (gap) => {
        if (!this.gaps.includes(gap.what)) this.gaps.push(gap.what);
        onGap?.(gap);
      },
    });
  }

  /** The server's clock, ms since the Unix epoch. */
  nowMs(): number {
    return timeOrigin + sinceOriginMs() + this.#aheadMs;
  }

  /** Moves the server's clock forward. Keys expire, and blocked commands time out. */
  advanceClock(ms: number): void {
    if (!(ms >= 0 && Number.isFinite(ms)))
      throw new UsageError(`The Redis clock can only advance by a number of ms, not by ${ms}.`);
    this.#aheadMs += ms;
    this.#runTimers();
  }

  /** Stops the server as if it were killed: its connections close, and the port refuses new ones. */
  async stop(): Promise<void> {
    const listener = this.#listener;
    this.#listener = undefined;
    this.#held = undefined;
    for (const socket of this.#sockets) socket.destroy();
    this.model.crash();
    clearTimeout(this.#alarm);
    if (listener) await new Promise((resolve) => listener.close(resolve));
  }

  /**
   * Starts the server. After a `stop`, cached scripts and CONFIG SET changes are lost. Keys and functions are kept,
   * unless `keepData` is false.
   */
  async start({ keepData = true } = {}): Promise<void> {
    if (this.#listener) return;
    if (!keepData) this.model.startEmpty();
    const listener = createServer({ noDelay: true }, (socket) => this.#accept(socket));
    this.#listener = listener;
    try {
      await once(listener.listen(this.port, this.host), "listening");
    } catch (cause) {
      this.#listener = undefined;
      throw new UnavailableError(`The simulated Redis cannot listen on port ${this.port}: ${messageOf(cause)}`, {
        cause,
      });
    }
    this.port = (listener.address() as AddressInfo).port;
  }

  /** Pauses the server, like SIGSTOP: it accepts connections, but answers nothing. Its clock keeps running. */
  pause(): void {
    this.#held ??= [];
  }

  resume(): void {
    const held = this.#held ?? [];
    this.#held = undefined;
    for (const run of held) run();
    this.#runTimers();
  }

  /** Deletes all keys, even while the server is paused or refuses writes. */
  flush(): void {
    this.model.start(Number.NEGATIVE_INFINITY);
  }

  close(): Promise<void> {
    return this.stop();
  }

  #accept(socket: Socket): void {
    const connection = this.model.connect(
      (bytes) => socket.write(bytes),
      () => socket.destroySoon(),
      `${socket.remoteAddress}:${socket.remotePort}`,
    );
    const unlessPaused = (run: () => void) => (this.#held ? this.#held.push(run) : run());
    this.#sockets.add(socket);
    socket.on("data", (bytes: Buffer) => unlessPaused(() => connection.receive(bytes)));
    // Ignore socket errors such as a client's reset. The `close` event follows and cleans up.
    socket.on("error", () => {});
    socket.on("close", () => {
      this.#sockets.delete(socket);
      unlessPaused(() => connection.close());
    });
  }

  #runTimers(): void {
    if (this.#held) return;
    const due = [...this.#timers].filter(({ atMs }) => atMs <= this.nowMs()).sort((a, b) => a.atMs - b.atMs);
    for (const timer of due) if (this.#timers.delete(timer)) timer.run();
    this.#setAlarm();
  }

  #setAlarm(): void {
    clearTimeout(this.#alarm);
    if (this.#timers.size === 0) return;
    const nextMs = [...this.#timers].reduce((first, { atMs }) => Math.min(first, atMs), Number.POSITIVE_INFINITY);
    this.#alarm = setTimeout(
      () => this.#runTimers(),
      Math.min(LONGEST_TIMER_MS, Math.max(0, nextMs - this.nowMs())),
    ).unref();
  }
}
