import { createServer, type Server, type Socket } from "node:net";
import { messageOf, UnavailableError } from "../../core/errors.ts";
import { appendTextToFile } from "../../core/storage-error.ts";
import { createFailureChannel } from "../../core/waiting.ts";
import type { TriggerLine } from "../../faults/triggers.ts";
import {
  alignClocks,
  type ClockAlignment,
  clockErrorBoundNs,
  type RoundTrip,
} from "../../statistics/clock-alignment.ts";
import { journalErrorExitStatus, type WorkerAssignment, type WorkerExit } from "../messages.ts";
import type { RunServers } from "../run/run-servers.ts";
import { connectProcess, type ProcessHandle, type WorkerProcessOptions } from "../run/worker-process.ts";
import { type RedisClockSampler, startRedisClockSampler } from "./effect-log-clock.ts";
import { forwardSocket, resolveTunnelTarget } from "./tunnel.ts";
import {
  type Handshake,
  handshakeSchema,
  type MessageFromHost,
  type MessageToHost,
  type ModuleFingerprint,
  messageFromHostSchema,
  newNonce,
  readJsonLines,
  sendLine,
  verifyNonceSignature,
} from "./wire.ts";

interface HostsOptions {
  host: string;
  port: number;
  token: string;
  /** True: the token was made for this run, and has to be shown to the user. */
  tellsToken: boolean;
  /**
   * Identifies this build of Holdfast. Remote hosts with another build are refused, because their workers might behave
   * differently.
   */
  build: string;
  /** Numbers of the workers that run on joined hosts. */
  workers: readonly number[];
  modulesOf(assignment: WorkerAssignment): Record<string, ModuleFingerprint>;
  signal: AbortSignal;
  tell(line: string): void;
}

/** How long a new connection may take to prove that it knows the token, ms. */
const OPENING_LIMIT_MS = 5_000;
/**
 * How many times each host must sample the shared Redis clock, to align its timestamps, before its first worker starts.
 */
const FIRST_TRIPS = 3;
const ALIGN_LIMIT_MS = 15_000;

/**
 * Listens, and resolves once hosts for all the given workers have joined.
 * @throws UnavailableError when the port cannot be listened on
 */
export async function awaitRemoteHosts(options: HostsOptions): Promise<RemoteHosts> {
  const hosts = new RemoteHosts(options);
  try {
    await hosts.listen();
    await hosts.complete();
    return hosts;
  } catch (error) {
    await hosts.close();
    throw error;
  }
}

interface Host {
  name: string;
  socket: Socket;
  trips: RoundTrip[];
  children: Map<string, RemoteWorker>;
}

/** The hosts that have joined a run, and that run some of its workers. */
export class RemoteHosts {
  private readonly failure = createFailureChannel();
  /** Rejects when a host disconnects during the run. */
  readonly lost = this.failure.broken;
  private readonly options: HostsOptions;
  private readonly server: Server;
  private readonly sockets = new Set<Socket>();
  private readonly hostOf = new Map<number, Host>();
  private readonly hosts = new Set<Host>();
  private readonly ownTrips: RoundTrip[] = [];
  private servers: RunServers | undefined;
  private startNs = 0n;
  private clock: RedisClockSampler | undefined;
  private over = false;
  private children = 0;
  private resolveIfComplete: () => void = () => {};

  constructor(options: HostsOptions) {
    this.options = options;
    this.server = createServer({ noDelay: true }, (socket) => this.authenticate(socket));
  }

  async listen(): Promise<void> {
    const { host, port } = this.options;
    await new Promise<void>((resolve, reject) => {
      this.server.once("error", (error) =>
        reject(new UnavailableError(`--join-host ${host}: cannot listen on port ${port}: ${messageOf(error)}.`)),
      );
      this.server.listen(port, host, resolve);
    });
    const address = this.server.address();
    const listening = typeof address === "object" && address ? address.port : port;
    const shown = host.includes(":") ? `[${host}]` : host;
    const { token, tellsToken, workers, tell } = this.options;
    tell(`Waiting for other hosts to run ${workers.length} of the workers. On each host, run:`);
    const given = tellsToken ? `HARNESS_JOIN_TOKEN=${token} ` : "";
    tell(`  ${given}harness worker --join ${shown}:${listening}${tellsToken ? "" : "   (with the token of this run)"}`);
  }

  /** Resolves once every worker has a host. */
  async complete(): Promise<void> {
    const { signal, workers } = this.options;
    await new Promise<void>((resolve, reject) => {
      const abort = () => reject(signal.reason);
      signal.addEventListener("abort", abort, { once: true });
      this.resolveIfComplete = () => {
        if (this.hostOf.size < workers.length) return;
        signal.removeEventListener("abort", abort);
        resolve();
      };
      if (signal.aborted) abort();
    });
  }

  private authenticate(socket: Socket): void {
    this.sockets.add(socket);
    const nonce = newNonce();
    const timer = setTimeout(() => socket.destroy(), OPENING_LIMIT_MS);
    socket.on("error", () => {});
    socket.on("close", () => {
      clearTimeout(timer);
      this.sockets.delete(socket);
    });
    readJsonLines(
      socket,
      (value, stop) => {
        const rest = stop();
        clearTimeout(timer);
        const opening = handshakeSchema.safeParse(value);
        if (!opening.success || !verifyNonceSignature(opening.data.proof, this.options.token, nonce)) {
          sendLine(socket, { type: "refused", reason: "the token does not match this run" } satisfies MessageToHost);
          socket.end();
          return;
        }
        this.accept(opening.data, socket, rest);
      },
      // The maximum line length before the peer has authenticated.
      4_096,
    );
    sendLine(socket, { type: "challenge", nonce });
  }

  private accept(opening: Handshake, socket: Socket, rest: Buffer): void {
    if (opening.type === "tunnel") {
      const target = this.servers && resolveTunnelTarget(this.servers, opening.target, opening.worker);
      if (target) forwardSocket(socket, rest, target);
      else socket.destroy();
      return;
    }
    const free = this.options.workers.filter((worker) => !this.hostOf.has(worker)).slice(0, opening.slots);
    const reason =
      opening.build !== this.options.build
        ? `this run uses build ${this.options.build}, but the host has ${opening.build}`
        : free.length === 0
          ? "every worker has a host already"
          : undefined;
    if (reason !== undefined) {
      this.options.tell(`${opening.name} was sent away: ${reason}.`);
      sendLine(socket, { type: "refused", reason } satisfies MessageToHost);
      socket.end();
      return;
    }
    const host: Host = { name: opening.name, socket, trips: [], children: new Map() };
    this.hosts.add(host);
    for (const worker of free) this.hostOf.set(worker, host);
    readJsonLines(socket, (value) => this.receive(host, messageFromHostSchema.parse(value)));
    if (rest.length > 0) socket.unshift(rest);
    socket.resume();
    socket.on("close", () => this.lostHost(host));
    sendLine(socket, { type: "welcome" } satisfies MessageToHost);
    this.options.tell(`${opening.name} has joined, for ${free.map((worker) => `worker:${worker}`).join(", ")}.`);
    this.resolveIfComplete();
  }

  private receive(host: Host, message: MessageFromHost): void {
    if (message.type === "clock") host.trips.push(message);
    else host.children.get(message.child)?.receive(message);
  }

  private lostHost(host: Host): void {
    if (!this.hosts.delete(host)) return;
    for (const child of host.children.values()) child.end({ code: undefined, signal: "lost host", stderr: "" });
    if (!this.over) {
      this.failure.breakWith(new UnavailableError(`The host ${host.name} disconnected.`, { code: "HOST_LOST" }));
    }
  }

  runsWorker(worker: number): boolean {
    return this.options.workers.includes(worker);
  }

  /** Call this once the servers are running, to start aligning the hosts' clocks with this machine's. */
  begin(servers: RunServers, startedAtMonotonicNs: string): void {
    this.servers = servers;
    this.startNs = BigInt(startedAtMonotonicNs);
    const baseSeconds = Math.floor(Date.now() / 1_000);
    this.clock = startRedisClockSampler(servers.witnessNode, {
      now: this.now,
      baseSeconds,
      onTrip: (trip) => this.ownTrips.push(trip),
    });
    const { password } = servers.witnessNode;
    for (const { socket } of this.hosts)
      sendLine(socket, { type: "begin", baseSeconds, password } satisfies MessageToHost);
  }

  private readonly now = (): number => Number(process.hrtime.bigint() - this.startNs);

  withProcess(options: WorkerProcessOptions): WorkerProcessOptions {
    return { ...options, reused: connectProcess(this.open(options.assignment)) };
  }

  private open(assignment: WorkerAssignment): RemoteWorker {
    const host = this.hostOf.get(assignment.worker);
    if (!host) throw new Error(`worker:${assignment.worker} has no host`);
    this.children += 1;
    const id = `${assignment.worker}.${assignment.incarnation}.${this.children}`;
    const child = new RemoteWorker({
      id,
      host,
      assignment,
      modules: this.options.modulesOf(assignment),
      now: this.now,
      aligned: () => this.aligned(host),
      bound: (alignment, fromNs) =>
        clockErrorBoundNs(host.trips, this.ownTrips, alignment, { fromNs, toNs: this.now() }),
    });
    host.children.set(id, child);
    void child.exited.then(() => host.children.delete(id));
    if (!this.hosts.has(host)) child.end({ code: undefined, signal: "lost host", stderr: "" });
    return child;
  }

  private async aligned(host: Host): Promise<ClockAlignment> {
    const deadline = performance.now() + ALIGN_LIMIT_MS;
    for (;;) {
      if (Math.min(host.trips.length, this.ownTrips.length) >= FIRST_TRIPS) {
        const alignment = alignClocks(host.trips, this.ownTrips);
        if (alignment) return alignment;
      }
      if (performance.now() > deadline) {
        throw new Error(
          `the clock offset of ${host.name} cannot be measured: that host cannot reach the server that records job effects`,
        );
      }
      await new Promise((resolve) => setTimeout(resolve, 20));
    }
  }

  async close(): Promise<void> {
    this.over = true;
    this.clock?.close();
    for (const { socket } of this.hosts) {
      sendLine(socket, { type: "over" } satisfies MessageToHost);
      socket.end();
    }
    const closed = new Promise<void>((resolve) => this.server.close(() => resolve()));
    // Connections that are still open after this time are cut off.
    const timer = setTimeout(() => {
      for (const socket of this.sockets) socket.destroy();
    }, 500);
    await closed;
    clearTimeout(timer);
  }
}

interface RemoteWorkerOptions {
  id: string;
  /** The remote worker's host, and the connection to it. */
  host: { name: string; socket: Socket };
  assignment: WorkerAssignment;
  modules: Record<string, ModuleFingerprint>;
  now(): number;
  aligned(): Promise<ClockAlignment>;
  bound(alignment: ClockAlignment, fromNs: number): number;
}

/** A worker process of another host, as the orchestrator sees it. */
class RemoteWorker implements ProcessHandle {
  readonly pid = undefined;
  private readonly exitSignal = Promise.withResolvers<WorkerExit>();
  readonly exited = this.exitSignal.promise;
  readonly port: ProcessHandle["port"] = {
    send: (message) => this.send(message as object),
    onMessage: (listener) => {
      this.onMessage = listener;
    },
  };
  onTrigger: (line: TriggerLine) => void = () => {};
  private readonly options: RemoteWorkerOptions;
  private onMessage: (message: unknown) => void = () => {};
  private starting: Promise<void> | undefined;
  /**
   * The signals that the host has not confirmed yet. This is the only call to a host that has a reply. It does not use
   * `RpcChannel`, which trusts its peer and calls any function by name: `wire.ts` validates each message to and from a
   * host.
   */
  private readonly pendingSignals = new Map<number, { resolve(): void; reject(error: Error): void }>();
  private alignment: ClockAlignment | undefined;
  private readonly openedNs: number;
  private lastSignalId = 0;
  private isOver = false;

  constructor(options: RemoteWorkerOptions) {
    this.options = options;
    this.openedNs = options.now();
  }

  /**
   * Sends a message to the remote worker. The first message is the `load` call, which makes the host start the worker's
   * process.
   */
  private send(message: object): void {
    if (this.starting) {
      void this.starting.then(() =>
        this.sendToHost({ type: "tell", child: this.options.id, message: { ...message } as never }),
      );
      return;
    }
    this.starting = this.start(message).catch((error) =>
      this.end({ code: undefined, signal: undefined, stderr: messageOf(error) }),
    );
  }

  private async start(load: object): Promise<void> {
    const { id, modules, aligned } = this.options;
    this.alignment = await aligned();
    // The times in the worker's journal count from the start of the run, within the error of the clock alignment.
    const zeroNs = -this.alignment.offsetNs;
    this.sendToHost({ type: "start", child: id, zeroNs, modules, load: load as never });
  }

  private sendToHost(message: MessageToHost): void {
    sendLine(this.options.host.socket, message);
  }

  signal(signal: "SIGKILL" | "SIGTERM" | "SIGCONT"): void {
    this.sendSignal(signal).catch(() => {});
  }

  stop(): Promise<void> {
    return this.sendSignal("SIGSTOP");
  }

  private async sendSignal(signal: "SIGSTOP" | "SIGCONT" | "SIGTERM" | "SIGKILL"): Promise<void> {
    if (this.isOver) return;
    this.lastSignalId += 1;
    const id = this.lastSignalId;
    const done = new Promise<void>((resolve, reject) => this.pendingSignals.set(id, { resolve, reject }));
    this.sendToHost({ type: "signal", child: this.options.id, id, signal });
    await done;
  }

  receive(message: Exclude<MessageFromHost, { type: "clock" }>): void {
    switch (message.type) {
      case "said":
        this.onMessage(message.message);
        break;
      case "trigger":
        this.onTrigger(message.line);
        break;
      case "journal":
        this.record(message.text);
        break;
      case "signalled": {
        const waiting = this.pendingSignals.get(message.id);
        this.pendingSignals.delete(message.id);
        if (message.error === undefined) waiting?.resolve();
        else waiting?.reject(new Error(message.error));
        break;
      }
      case "exited":
        this.end({ code: message.code, signal: message.signal, stderr: message.stderr });
    }
  }

  end(exit: WorkerExit): void {
    if (this.isOver) return;
    this.isOver = true;
    for (const { reject } of this.pendingSignals.values()) reject(new Error("the worker is gone"));
    this.writeClock();
    this.exitSignal.resolve(exit);
  }

  /** Records by how much the times in the worker's journal may be wrong. The checks need this. */
  private writeClock(): void {
    const { alignment, openedNs } = this;
    const { assignment, host, now, bound } = this.options;
    if (!alignment) return;
    const { round, arm, worker, incarnation } = assignment;
    const detail = {
      host: host.name,
      offsetNs: alignment.offsetNs,
      boundNs: bound(alignment, openedNs),
      firstBoundNs: alignment.boundNs,
    };
    const event = {
      atNs: now(),
      round,
      arm: arm.name,
      worker,
      incarnation,
      op: "worker",
      phase: "info",
      outcome: "clock",
      detail,
    };
    this.record(`${JSON.stringify(event)}\n`);
  }

  private record(text: string): void {
    try {
      appendTextToFile(this.options.assignment.journalFile, text);
    } catch (error) {
      this.signal("SIGKILL");
      this.end(journalErrorExitStatus(error));
    }
  }
}
