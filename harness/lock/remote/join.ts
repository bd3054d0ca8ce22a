import { closeSync, existsSync, openSync, readSync } from "node:fs";
import { connect, type Socket } from "node:net";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import type { LockNode } from "../../contracts/lock-adapter.ts";
import type { ModuleRef } from "../../contracts/module-ref.ts";
import { messageOf, UnavailableError } from "../../core/errors.ts";
import type { Supervisor } from "../../core/supervisor/parent.ts";
import type { WorkerAssignment } from "../messages.ts";
import { type ProcessHandle, startLocalProcess } from "../run/worker-process.ts";
import { type RedisClockSampler, startMonotonicClock, startRedisClockSampler } from "./effect-log-clock.ts";
import { openTunnel, type Tunnel } from "./tunnel.ts";
import {
  authChallengeSchema,
  type MessageFromHost,
  type MessageToHost,
  type ModuleFingerprint,
  messageToHostSchema,
  readJsonLines,
  sendLine,
  signNonce,
} from "./wire.ts";

interface JoinOptions {
  host: string;
  port: number;
  token: string;
  build: string;
  name: string;
  slots: number;
  supervisor: Supervisor;
  /** The folder that holds workers' journals until they are sent to the orchestrator. */
  folder: string;
  /** Finds a module on this host. */
  find(kind: "lock" | "queue" | "job", ref: ModuleRef, sent: ModuleFingerprint | undefined): ModuleRef;
  /** How long to try to connect, ms. */
  waitMs: number;
  signal: AbortSignal;
  tell(line: string): void;
}

/**
 * Joins a run, and runs some of its workers on this host until the run is over.
 * @throws UnavailableError when the orchestrator cannot be reached, refuses, or is lost in the middle
 */
export async function joinRunAsRemoteHost(options: JoinOptions): Promise<void> {
  const socket = await connectWithin(options);
  const joined = new JoinedRun(socket, options);
  try {
    await joined.over;
  } finally {
    joined.close();
  }
}

/** Tries again until `waitMs` are over, since the orchestrator may start later than its hosts. */
async function connectWithin({ host, port, waitMs, signal }: JoinOptions): Promise<Socket> {
  const deadline = performance.now() + waitMs;
  for (;;) {
    const socket = connect({ host, port, noDelay: true });
    const error = await new Promise<unknown>((resolve) => {
      socket.once("connect", () => resolve(undefined));
      socket.once("error", resolve);
    });
    if (error === undefined) return socket;
    socket.destroy();
    signal.throwIfAborted();
    if (performance.now() > deadline) {
      throw new UnavailableError(`No lock run is waiting for remote workers at ${host}:${port}: ${messageOf(error)}.`, {
        code: "NO_RUN_TO_JOIN",
        cause: error,
      });
    }
    await sleep(200);
  }
}

class JoinedRun {
  private readonly completion = Promise.withResolvers<void>();
  readonly over = this.completion.promise;
  private readonly socket: Socket;
  private readonly options: JoinOptions;
  private readonly clock = startMonotonicClock();
  private readonly children = new Map<string, ProcessHandle>();
  private readonly starts = new Map<string, Promise<void>>();
  private readonly tunnels = new Map<string, Promise<Tunnel>>();
  private effectLogClock: RedisClockSampler | undefined;

  constructor(socket: Socket, options: JoinOptions) {
    this.socket = socket;
    this.options = options;
    const { host, port, signal } = options;
    const lost = (why: string) =>
      this.completion.reject(
        new UnavailableError(`The run at ${host}:${port} disconnected: ${why}.`, { code: "RUN_LOST" }),
      );
    socket.on("error", (error) => lost(messageOf(error)));
    socket.on("close", () => lost("the connection ended"));
    signal.addEventListener("abort", () => this.completion.resolve(), { once: true });
    readJsonLines(socket, (value, stop) => {
      const { nonce } = authChallengeSchema.parse(value);
      const rest = stop();
      const { token, build, name, slots } = options;
      sendLine(socket, { type: "join", proof: signNonce(token, nonce), build, name, slots });
      readJsonLines(socket, (message) => this.receive(messageToHostSchema.parse(message)));
      if (rest.length > 0) socket.unshift(rest);
      socket.resume();
    });
  }

  private send(message: MessageFromHost): void {
    sendLine(this.socket, message);
  }

  private receive(message: MessageToHost): void {
    switch (message.type) {
      case "refused":
        this.completion.reject(
          new UnavailableError(`The run refuses this host: ${message.reason}.`, { code: "REFUSED" }),
        );
        break;
      case "welcome":
        this.options.tell(`joined ${this.options.host}:${this.options.port}`);
        break;
      case "begin":
        void this.alignClock(message).catch((error) => this.completion.reject(error as Error));
        break;
      case "start":
        this.starts.set(
          message.child,
          this.start(message).catch((error) => this.reportFailedStart(message.child, messageOf(error))),
        );
        break;
      case "tell":
        // Forward the message to the worker process unchanged. Both ends understand it, because they run the same build
        // of Holdfast.
        this.children.get(message.child)?.port.send(message.message);
        break;
      case "signal":
        void this.signal(message);
        break;
      case "over":
        this.completion.resolve();
    }
  }

  private async alignClock({ baseSeconds, password }: Extract<MessageToHost, { type: "begin" }>): Promise<void> {
    const { port } = await this.tunnel(0, "witness");
    this.effectLogClock = startRedisClockSampler(
      { host: "127.0.0.1", port, db: 0, ...(password && { password }) },
      { now: this.clock.now, baseSeconds, onTrip: (trip) => this.send({ type: "clock", ...trip }) },
    );
  }

  private tunnel(worker: number, target: string): Promise<Tunnel> {
    const name = `${worker} ${target}`;
    const { host, port, token } = this.options;
    const tunnel = this.tunnels.get(name) ?? openTunnel({ host, port, token, worker, target });
    this.tunnels.set(name, tunnel);
    return tunnel;
  }

  private async start({ child, zeroNs, load, modules }: Extract<MessageToHost, { type: "start" }>): Promise<void> {
    const { folder, supervisor } = this.options;
    const journalFile = join(folder, `${child}.ndjson`);
    const local = await this.localAssignment(load.args[0] as unknown as WorkerAssignment, modules);
    const journal = followJournal(journalFile, (text) => this.send({ type: "journal", child, text }));
    const started = startLocalProcess(supervisor);
    started.port.onMessage((message) => this.send({ type: "said", child, message: message as never }));
    started.onTrigger = (line) => this.send({ type: "trigger", child, line });
    this.children.set(child, started);
    void started.exited.then(({ code, signal, stderr }) => {
      journal.end();
      this.children.delete(child);
      this.send({ type: "exited", child, stderr, code, signal });
    });
    const startedAtMonotonicNs = String(this.clock.zeroNs + BigInt(Math.round(zeroNs)));
    started.port.send({ ...load, args: [{ ...local, journalFile, startedAtMonotonicNs }] });
  }

  /** Rewrites a worker's assignment to use this host's module paths and tunnel ports. */
  private async localAssignment(
    { mark: _, ...assignment }: WorkerAssignment,
    modules: Record<string, ModuleFingerprint>,
  ): Promise<WorkerAssignment> {
    const { worker, arm, plan } = assignment;
    const { lock } = arm;
    const { queue, job } = plan;
    const { find } = this.options;
    const tunnelled = async (target: string, { localAddress: _, ...node }: LockNode): Promise<LockNode> => {
      const { port } = await this.tunnel(worker, target);
      return { ...node, host: "127.0.0.1", port };
    };
    return {
      ...assignment,
      arm: { ...arm, lock: { ...lock, ...find("lock", lock, modules[lock.path]) } },
      plan: {
        ...plan,
        queue: { ...queue, ...find("queue", queue, modules[queue.path]) },
        job: { ...job, ...find("job", job, modules[job.path]) },
      },
      lockNodes: await Promise.all(assignment.lockNodes.map((node, index) => tunnelled(`node:${index + 1}`, node))),
      queueNode: await tunnelled("queue", assignment.queueNode),
      witnessNode: await tunnelled("witness", assignment.witnessNode),
    };
  }

  private async signal({ child, id, signal }: Extract<MessageToHost, { type: "signal" }>): Promise<void> {
    // Wait until the worker process has started, because a signal for it may arrive while its network tunnels are still
    // being opened.
    await this.starts.get(child);
    try {
      const started = this.children.get(child);
      if (signal === "SIGSTOP") await started?.stop();
      else started?.signal(signal);
      this.send({ type: "signalled", child, id });
    } catch (error) {
      this.send({ type: "signalled", child, id, error: messageOf(error) });
    }
  }

  private reportFailedStart(child: string, reason: string): void {
    this.options.tell(`a worker could not be started: ${reason}`);
    this.send({ type: "exited", child, code: 1, stderr: reason });
  }

  close(): void {
    this.effectLogClock?.close();
    for (const child of this.children.values()) child.signal("SIGKILL");
    for (const tunnel of this.tunnels.values()) void tunnel.then((open) => open.close());
    this.socket.destroy();
  }
}

const POLL_MS = 50;
const CHUNK = 1 << 18;

interface JournalTail {
  /** Reports the rest of the journal, including a truncated last line, and stops following it. */
  end(): void;
}

/** Reports what a process adds to its journal, in whole lines. */
function followJournal(file: string, onText: (text: string) => void): JournalTail {
  let descriptor: number | undefined;
  let position = 0;
  let kept = Buffer.alloc(0);
  const buffer = Buffer.allocUnsafe(CHUNK);
  const poll = () => {
    if (descriptor === undefined && existsSync(file)) descriptor = openSync(file, "r");
    if (descriptor === undefined) return;
    for (;;) {
      const read = readSync(descriptor, buffer, 0, CHUNK, position);
      if (read === 0) return;
      position += read;
      const text = Buffer.concat([kept, buffer.subarray(0, read)]);
      const end = text.lastIndexOf(0x0a) + 1;
      if (end > 0) onText(text.toString("utf8", 0, end));
      kept = text.subarray(end);
    }
  };
  const timer = setInterval(poll, POLL_MS);
  return {
    end() {
      clearInterval(timer);
      poll();
      if (kept.length > 0) onText(`${kept.toString("utf8")}\n`);
      if (descriptor !== undefined) closeSync(descriptor);
    },
  };
}
