import { connect, type OnReadOpts, type Socket, type TcpNetConnectOpts } from "node:net";
import { randomStream } from "../../../core/random-stream.ts";
import type { ActiveFault, Direction, Link, LinkFault } from "../network-fault.ts";
import type { KnownScripts } from "../resp/command.ts";
import type { BusyPoll } from "./busy-poll.ts";
import type { DelayLine } from "./delay-line.ts";
import { type Flow, ReplyFlow, type ReplySummary, RequestFlow } from "./flow.ts";
import { PendingReplies, type Words } from "./pending-replies.ts";
import { resetSocket } from "./reset-socket.ts";

/** The real address of the server behind the proxy: TCP or a Unix socket. */
export type Upstream = { host: string; port: number } | { path: string };

export interface SharedState {
  seed: number;
  delayLine: DelayLine;
  busyPoll: BusyPoll;
  scripts: KnownScripts;
  /** Called when the Redis command that a fault's trigger is watching for has been executed. */
  onWatchedCommand(watchId: string): void;
  /**
   * Called when the proxy has opened an upstream connection for the client `source`. `address` is the peer address that
   * the server sees.
   */
  onConnected(source: string, address: string, node: string, atNs: bigint): void;
  /** Called with each request and its reply, on connections with `reportsCommands`. */
  onReply(exchange: Exchange): void;
  onClose(connection: Connection): void;
}

/** A client's request and the server's reply to it. */
export interface Exchange extends ReplySummary {
  source: string;
  node: string;
  /** One request, or all requests of a transaction. */
  requests: readonly Words[];
}

interface ConnectionOptions {
  source: string;
  node: string;
  index: number;
  /** Whether each command and its reply are reported. */
  reportsCommands?: boolean | undefined;
}

interface AttachedFault {
  readonly fault: ActiveFault;
  /** What the fault does to this connection. */
  readonly effect: LinkFault;
}

/**
 * One proxied connection: the client's socket, the proxy's socket to the node, and the faults that act on the traffic
 * between them.
 */
export class Connection {
  readonly source: string;
  readonly node: string;
  readonly shared: SharedState;
  readonly pendingReplies: PendingReplies;
  /** The attached faults that inspect individual Redis commands, rather than raw bytes. */
  commandFaults: readonly AttachedFault[] = [];
  private faults: readonly AttachedFault[] = [];
  /**
   * The faults that have dropped bytes on this connection. When one ends, the connection is reset, because a TCP stream
   * cannot resume after a gap.
   */
  private readonly lossyFaults = new Set<ActiveFault>();
  private silencedBy: ActiveFault | undefined;
  private isClosed = false;
  private hasSent = false;
  /** This connection's zero-based index among those from the same client to the same node. */
  private readonly index: number;
  private readonly client: Socket;
  private readonly upstream: Socket;
  private readonly requests: RequestFlow;
  private readonly replies: ReplyFlow;

  constructor(
    client: Socket,
    address: Upstream,
    { source, node, index, reportsCommands = false }: ConnectionOptions,
    shared: SharedState,
  ) {
    this.pendingReplies = new PendingReplies({ keepsRequests: reportsCommands });
    this.source = source;
    this.node = node;
    this.index = index;
    this.shared = shared;
    const memory = new ReusableReadBuffer();
    this.client = client;
    this.upstream = connect({
      allowHalfOpen: true,
      noDelay: true,
      onread: memory.onread,
      ...(address as TcpNetConnectOpts),
    });
    this.upstream.once("connect", () => {
      const { localAddress, localPort } = this.upstream;
      shared.onConnected(source, `${localAddress}:${localPort}`, node, process.hrtime.bigint());
    });
    this.requests = new RequestFlow(client, this.upstream, this);
    this.replies = new ReplyFlow(this.upstream, client, this);
    client.on("data", (chunk: Buffer) => this.requests.receive(chunk));
    memory.flow = this.replies;
    this.followEnd(client, this.requests);
    this.followEnd(this.upstream, this.replies);
  }

  /** Applies faults to this connection, with immediate effect. */
  attach(faults: readonly ActiveFault[]): void {
    const added = faults.flatMap((fault): AttachedFault[] => {
      const effect = fault.attachTo(this.linkFor(fault));
      return effect ? [{ fault, effect }] : [];
    });
    if (this.isClosed) for (const { effect } of added) effect.end?.();
    else if (added.length > 0) this.setFaults([...this.faults, ...added]);
  }

  /**
   * Removes a fault from the connection. Bytes that it delayed are forwarded. If it dropped bytes, the connection is
   * reset.
   */
  detach(fault: ActiveFault): void {
    const attached = this.faults.find((each) => each.fault === fault);
    if (!attached) return;
    this.setFaults(this.faults.filter((each) => each !== attached));
    attached.effect.end?.();
    if (this.lossyFaults.has(fault) && !this.silencedBy) {
      this.reset();
      return;
    }
    for (const [direction, flow] of this.flows) {
      flow.queue.release(fault, { ignoresDelays: attached.effect.shape?.[direction] !== undefined });
      flow.updateMode();
    }
  }

  /** Whether the fault with this id is still attached to this connection, or has left it half-open. */
  isMarkedBy(faultId: string): boolean {
    return this.silencedBy?.id === faultId || this.faults.some(({ fault }) => fault.id === faultId);
  }

  /** Whether bytes from the client wait in the proxy. */
  get hasQueuedRequests(): boolean {
    return this.requests.queue.size > 0;
  }

  /** Drops all further bytes in one direction, once those already queued have been written. */
  loseFrom(direction: Direction, fault: ActiveFault): void {
    this.lossyFaults.add(fault);
    const { queue } = this[direction];
    queue.after(() => queue.lose());
  }

  /**
   * Called after each chunk from the client, to send any proxy-generated replies. If a fault must alter a reply, the
   * proxy also starts to forward only complete replies.
   */
  requestsPassed(): void {
    this.hasSent = true;
    this.shared.busyPoll.passed("requests");
    if (this.pendingReplies.special === 0) return;
    this.replies.insertAnswers();
    this.replies.setPassesWholeFrames(this.pendingReplies.special > 0);
  }

  /** Called after each chunk from the server, to update how replies are parsed and forwarded. */
  repliesPassed(): void {
    this.shared.busyPoll.passed("replies");
    if (this.pendingReplies.isLost) this.requests.framer.giveUp();
    const hasSpecial = this.pendingReplies.special > 0;
    // If reply parsing has failed, the replies to drop or replace cannot be found. Reset rather than send the client a
    // wrong reply.
    if (this.replies.framer.hasGivenUp && hasSpecial) this.reset();
    else this.replies.setPassesWholeFrames(hasSpecial);
  }

  /** Reports a request and its reply to the parent process. */
  report(requests: readonly Words[], answer: ReplySummary): void {
    this.shared.onReply({ source: this.source, node: this.node, requests, ...answer });
  }

  /**
   * Called when a write queue drains or drops bytes. Records which faults dropped bytes, so that their end resets the
   * connection.
   */
  flowChanged(): void {
    for (const [direction, flow] of this.flows) {
      if (!flow.queue.hasLost) continue;
      for (const { fault, effect } of this.faults) if (effect.gate?.[direction] === "lose") this.lossyFaults.add(fault);
    }
  }

  /** Sends a TCP RST to both sides. */
  reset(): void {
    if (this.isClosed) return;
    resetSocket(this.client);
    if (!this.silencedBy) resetSocket(this.upstream);
    this.finish();
  }

  /** Closes both sides in an orderly way, without waiting for them. */
  close(lastReply?: Buffer): void {
    if (this.isClosed) return;
    if (lastReply && !this.replies.isInsideFrame) this.replies.insert(lastReply);
    this.client.destroySoon();
    this.upstream.destroySoon();
    this.finish();
  }

  private silence(fault: ActiveFault): void {
    this.silencedBy = fault;
    for (const [, flow] of this.flows) flow.queue.lose();
    // Close the server's side, so that a blocked command such as BLPOP cannot pop an element that the client would
    // never receive.
    this.upstream.destroy();
    this.replies.end();
  }

  private get flows(): [Direction, Flow][] {
    return [
      ["requests", this.requests],
      ["replies", this.replies],
    ];
  }

  /** Passes the end of a socket's stream, or its reset, on to the other side. */
  private followEnd(socket: Socket, flow: Flow): void {
    socket.on("end", () => {
      flow.end();
      const hasLost = this.flows.some(([, { queue }]) => queue.hasLost);
      // Once bytes have been dropped, the FIN is dropped too. Close explicitly, or the sockets would stay open forever.
      if (hasLost && this.requests.hasEnded && this.replies.hasEnded) this.close();
    });
    socket.on("error", () => flow.reset());
    socket.on("close", () => {
      if (this.client.destroyed && this.upstream.destroyed) this.finish();
    });
  }

  private finish(): void {
    if (this.isClosed) return;
    this.isClosed = true;
    for (const [, flow] of this.flows) flow.queue.clear();
    for (const { effect } of this.faults) effect.end?.();
    this.shared.onClose(this);
  }

  private linkFor(fault: ActiveFault): Link {
    const { source, node, index, shared } = this;
    return {
      source,
      node,
      random: randomStream(shared.seed, fault.id, source, node, index).float,
      after: (direction, action) => this[direction].queue.after(action),
      reset: () => this.reset(),
      close: (lastReply) => this.close(lastReply),
      silence: () => this.silence(fault),
      hasSent: () => this.hasSent,
      isBlocked: () => this.pendingReplies.next?.kind === "blocking",
      reportCommand: () => shared.onWatchedCommand(fault.id),
    };
  }

  private setFaults(faults: readonly AttachedFault[]): void {
    this.faults = faults;
    this.commandFaults = faults.filter(({ effect }) => effect.command !== undefined);
    this.requests.setPassesWholeFrames(this.commandFaults.length > 0);
    for (const [direction, flow] of this.flows) {
      flow.closeDelayMs = Math.max(0, ...faults.map(({ effect }) => effect.closeDelayMs?.[direction] ?? 0));
      flow.setShapers(faults.flatMap(({ effect }) => effect.shape?.[direction] ?? []));
      const gates = faults.map(({ effect }) => effect.gate?.[direction]);
      flow.queue.setGate(gates.includes("lose") ? "lose" : gates.includes("hold") ? "hold" : undefined);
      flow.updateMode();
    }
  }
}

/**
 * A reusable read buffer for a socket. Most replies are tiny and are forwarded immediately, so allocating per read, as
 * Node's streams do, would dominate the cost. The buffer is replaced only while its contents are still needed. Delayed
 * replies are copied, so that a few bytes do not retain all 64 KiB.
 */
class ReusableReadBuffer {
  flow: Flow | undefined;
  private buffer = Buffer.allocUnsafeSlow(readBytes);

  readonly onread: OnReadOpts = {
    buffer: () => {
      if (this.flow?.needsLastChunk) this.buffer = Buffer.allocUnsafeSlow(readBytes);
      return this.buffer;
    },
    callback: (length, buffer) => {
      const chunk = (buffer as Buffer).subarray(0, length);
      this.flow?.receive(this.flow.writesAtOnce ? chunk : Buffer.from(chunk));
      return true;
    },
  };
}

/** The read buffer's size, which equals Node's own maximum per socket read. */
const readBytes = 64 * 1024;
