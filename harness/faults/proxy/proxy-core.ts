import { once } from "node:events";
import { type AddressInfo, createServer, type Server, type Socket } from "node:net";
import { messageOf } from "../../core/errors.ts";
import type { CommandWatch, FaultEnd } from "../fault.ts";
import { BusyPoll } from "./connection/busy-poll.ts";
import { Connection, type Exchange, type SharedState, type Upstream } from "./connection/connection.ts";
import type { DelayErrors } from "./connection/delay-errors.ts";
import { DelayLine, PreciseTimer } from "./connection/delay-line.ts";
import { commandWatchBehaviour } from "./network/command-faults.ts";
import { toxiproxyTimeout } from "./network/connection-faults.ts";
import { networkFaultNamed } from "./network/registry.ts";
import { ActiveFault, type Link, type NetworkFault } from "./network-fault.ts";
import { ConnectionOwners, FOREIGN_SOURCE } from "./owners.ts";
import { type Command, KnownScripts } from "./resp/command.ts";
import { sourceAt, UNKNOWN_SOURCE } from "./sources.ts";

export interface NodeOptions {
  /** The node's name in fault targets, such as `node:1`. */
  name: string;
  upstream: Upstream;
  /** The address on which the proxy listens for this node. Defaults to a free port on 127.0.0.1. */
  listen?: ListenAddress;
  /**
   * Attributes all of this listener's connections to one client. Where clients cannot have separate loopback addresses,
   * a node gets one listener per client.
   */
  source?: string;
  /** The client name for connections whose source IP address identifies no client. */
  defaultSource?: string;
  /**
   * The id of the run whose programs share this listener. Connections are then attributed by their owning process, or
   * to `source` if the system cannot tell. Processes outside the run are refused.
   */
  sharedIn?: string;
  /** Whether the proxy reports each command on this listener, with its reply, through the `replied` event. */
  reportsCommands?: boolean;
  /** Wraps each accepted socket before it is proxied, for example to terminate TLS. */
  unwrap?: ((client: Socket, source: string) => Socket) | undefined;
}

export interface ListenAddress {
  host: string;
  port: number;
}

/** The proxy's confirmation of a change, with the monotonic time at which it took effect. */
export interface Applied {
  atNs: bigint;
}

/** What the proxy reports to its parent process. */
export interface ProxyEvents {
  watchedCommand(watchId: string): void;
  /**
   * Reports a new upstream connection for the client `source`, with the peer address that the server sees, such as
   * `127.0.0.1:50000`.
   */
  connected(source: string, address: string, node: string, atNs: bigint): void;
  replied(exchange: Exchange): void;
}

export interface ProxyStats {
  /** For each active fault, the numbers of connections and commands that it has affected. */
  faults: readonly { id: string; connections: number; commands: number }[];
  delayErrors: DelayErrors["summary"] | undefined;
  /** Processor time of the proxy's process since its start, ms. */
  cpuMs: number;
}

interface ProxiedNode {
  name: string;
  upstream: Upstream;
  /** Where new connections go: to the node's own server or, after a redirection, to another node's. */
  target: Upstream;
  source: string | undefined;
  defaultSource: string | undefined;
  owners: ConnectionOwners | undefined;
  reportsCommands: boolean | undefined;
  unwrap: NodeOptions["unwrap"];
  listener: NodeListener;
}

/** The proxy's timing components, which a simulation replaces with virtual-time versions. */
type ProxyTiming = Pick<SharedState, "busyPoll" | "delayLine">;

export function realTiming(errors?: DelayErrors): ProxyTiming {
  const busyPoll = new BusyPoll();
  return {
    busyPoll,
    delayLine: new DelayLine((onTime) => new PreciseTimer(onTime, () => busyPoll.awaitsReply), errors),
  };
}

/**
 * The fault proxy's state: a listener for each node, the open connections, and the active faults. Each accepted client
 * becomes a `Connection`, to which all matching faults are attached. The parent process calls these methods over RPC.
 * Changes are applied between event loop turns, so no data is forwarded while a fault is half set.
 */
export class ProxyCore {
  private readonly nodes = new Map<string, ProxiedNode>();
  private readonly connections = new Set<Connection>();
  private readonly faults = new Map<string, ActiveFault>();
  /** The ids of the instantaneous faults that have been applied and not yet cleared. */
  private readonly instants = new Set<string>();
  /** How many connections each source has made to each node. */
  private readonly connectionCounts = new Map<string, number>();
  /** The lookups from connection to owning process, by run id, for listeners that several programs share. */
  private readonly owners = new Map<string, ConnectionOwners>();
  private readonly shared: SharedState;
  private readonly onFaultsChanged: (hasFaults: boolean) => void;

  constructor(
    seed: number,
    { watchedCommand, connected, replied }: ProxyEvents,
    onFaultsChanged: (hasFaults: boolean) => void,
    { busyPoll, delayLine }: ProxyTiming = realTiming(),
  ) {
    this.shared = {
      seed,
      busyPoll,
      delayLine,
      scripts: new KnownScripts(),
      onWatchedCommand: watchedCommand,
      onConnected: connected,
      onReply: replied,
      onClose: (connection) => this.connections.delete(connection),
    };
    this.onFaultsChanged = onFaultsChanged;
  }

  /** Opens a proxy port for a node. Resolves with the address that clients connect to. */
  async addNode(options: NodeOptions): Promise<ListenAddress> {
    const { name, upstream, listen, source, defaultSource, sharedIn, reportsCommands, unwrap } = options;
    // A source may reach a node at several ports.
    const key = source === undefined ? name : `${name} for ${source} at port ${listen?.port ?? 0}`;
    if (this.nodes.has(key)) throw new Error(`The proxy already has a node named ${key}`);
    const node: ProxiedNode = {
      name,
      upstream,
      target: upstream,
      source,
      defaultSource,
      owners: sharedIn === undefined ? undefined : this.ownersIn(sharedIn),
      reportsCommands,
      unwrap,
      listener: new NodeListener(listen ?? { host: "127.0.0.1", port: 0 }, (client) => this.accept(node, client)),
    };
    this.nodes.set(key, node);
    try {
      if (!this.isRefusing(name)) await node.listener.listen();
    } catch (error) {
      this.nodes.delete(key);
      throw error;
    }
    return node.listener.address;
  }

  /** Stops listening for a node and closes its connections. */
  removeNode(name: string): void {
    for (const [key, node] of this.nodes) {
      if (node.name !== name) continue;
      node.listener.refuse();
      this.nodes.delete(key);
    }
    for (const connection of [...this.connections]) if (connection.node === name) connection.close();
  }

  /** Routes new connections for the node `name` to the server of the node `to`, like a DNS change. */
  redirect(name: string, to: string): void {
    const target = [...this.nodes.values()].find((node) => node.name === to);
    if (!target) throw new Error(`The proxy has no node named ${to}`);
    for (const node of this.nodes.values()) if (node.name === name) node.target = target.upstream;
  }

  /** Activates a fault, replacing any fault with the same id. */
  async setFault(id: string, fault: NetworkFault): Promise<Applied> {
    const behaviour = fault.name === "timeout" ? toxiproxyTimeout : networkFaultNamed(fault.name);
    if (!behaviour) throw new Error(`The proxy has no fault named ${fault.name}`);
    return this.activateFault(new ActiveFault(id, behaviour, fault));
  }

  /**
   * Watches for a fault's trigger command, and emits `watchedCommand` once Redis has executed it. `clearFault` ends the
   * watch.
   */
  async setWatch(id: string, watch: CommandWatch): Promise<Applied> {
    return this.activateFault(
      new ActiveFault(id, commandWatchBehaviour(watch), { targets: watch.targets, parameters: {} }),
    );
  }

  /**
   * Records each request before any fault acts on it. `recorderFor` returns a connection's recorder, or undefined
   * to skip the connection.
   */
  observe(id: string, recorderFor: (link: Link) => ((words: string[]) => void) | undefined): void {
    const prepare = () => (link: Link) => {
      const record = recorderFor(link);
      return record ? { command: ({ words }: Command) => void record(words.map(String)) } : {};
    };
    void this.activateFault(new ActiveFault(id, { prepare }, { targets: [], parameters: {} }));
  }

  /** Ends a fault. Bytes that it held back are passed on in order. Connections that lost bytes are reset. */
  async clearFault(id: string): Promise<FaultEnd> {
    const fault = this.faults.get(id);
    if (!fault && this.instants.delete(id)) {
      this.resetLeftBy(id);
      return { atNs: process.hrtime.bigint() };
    }
    if (!fault) throw new Error(`No fault ${id} is active on the proxy`);
    this.faults.delete(id);
    this.onFaultsChanged(this.faults.size > 0);
    this.deactivateFault(fault);
    if (fault.behaviour.refusesConnections) await this.listenAgain();
    return { atNs: process.hrtime.bigint(), hits: fault.hits };
  }

  /** Whether a client's bytes wait in the proxy, on a connection to which this fault applies. */
  holdsRequests(id: string): boolean {
    return [...this.connections].some((connection) => connection.isMarkedBy(id) && connection.hasQueuedRequests);
  }

  /** Resets the connections that an ended fault has left half-open or read-only. */
  resetLeftBy(id: string): void {
    for (const connection of [...this.connections]) if (connection.isMarkedBy(id)) connection.reset();
  }

  /** Returns the proxy's statistics. `reset` also clears the histogram of delay accuracy. */
  stats({ reset = false }: { reset?: boolean } = {}): ProxyStats {
    const { errors } = this.shared.delayLine;
    const { user, system } = process.cpuUsage();
    const stats: ProxyStats = {
      faults: [...this.faults.values()].map(({ id, connections, commands }) => ({ id, connections, commands })),
      delayErrors: errors?.summary,
      cpuMs: (user + system) / 1000,
    };
    if (reset) errors?.reset();
    return stats;
  }

  private async activateFault(fault: ActiveFault): Promise<Applied> {
    const { id, behaviour } = fault;
    // An instantaneous fault attaches only to the currently open connections, and not to later ones.
    if (behaviour.lasts === false) {
      this.instants.add(id);
      return this.attachToOpen(fault);
    }
    const replaced = this.faults.get(id);
    this.faults.set(id, fault);
    this.onFaultsChanged(true);
    if (replaced) this.deactivateFault(replaced);
    if (behaviour.refusesConnections) {
      for (const node of this.nodes.values()) if (fault.appliesToAllOf(node.name)) node.listener.refuse();
    }
    const applied = this.attachToOpen(fault);
    if (replaced?.behaviour.refusesConnections) await this.listenAgain();
    return applied;
  }

  private attachToOpen(fault: ActiveFault): Applied {
    for (const connection of [...this.connections]) if (fault.appliesTo(connection)) connection.attach([fault]);
    return { atNs: process.hrtime.bigint() };
  }

  private deactivateFault(fault: ActiveFault): void {
    fault.isOver = true;
    for (const connection of [...this.connections]) connection.detach(fault);
  }

  private ownersIn(run: string): ConnectionOwners {
    if (!this.owners.has(run)) this.owners.set(run, new ConnectionOwners(run));
    return this.owners.get(run)!;
  }

  private isRefusing(node: string): boolean {
    return [...this.faults.values()].some((fault) => fault.behaviour.refusesConnections && fault.appliesToAllOf(node));
  }

  private async listenAgain(): Promise<void> {
    const open = [...this.nodes.values()].filter(({ name }) => !this.isRefusing(name));
    await Promise.all(open.map(({ listener }) => listener.listen()));
  }

  private accept(node: ProxiedNode, client: Socket): void {
    const ports = { from: client.remotePort ?? 0, to: client.localPort ?? 0 };
    const ofAddress = sourceAt(client.remoteAddress);
    const owner = ofAddress === UNKNOWN_SOURCE ? node.owners?.findSource(ports) : undefined;
    // Do not reject a process from outside the run if the listener has no fixed `source`. Replicas and sentinels
    // connect to such listeners too, and lack the environment variable that labels the run's programs.
    const ofProcess = owner === FOREIGN_SOURCE && node.source === undefined ? undefined : owner;
    const source =
      ofProcess ?? node.source ?? (ofAddress === UNKNOWN_SOURCE ? node.defaultSource : undefined) ?? ofAddress;
    const link = { source, node: node.name };
    const faults = [...this.faults.values()].filter((fault) => fault.appliesTo(link));
    if (source === FOREIGN_SOURCE || faults.some(({ behaviour }) => behaviour.refusesConnections)) {
      client.on("error", () => {});
      client.resetAndDestroy();
      return;
    }
    const countKey = `${source}-${node.name}`;
    const index = this.connectionCounts.get(countKey) ?? 0;
    this.connectionCounts.set(countKey, index + 1);
    const connection = new Connection(
      node.unwrap?.(client, source) ?? client,
      node.target,
      { index, reportsCommands: node.reportsCommands, ...link },
      this.shared,
    );
    this.connections.add(connection);
    connection.attach(faults);
  }
}

/** A TCP listener that can close and reopen its port, so that clients get "connection refused" in between. */
class NodeListener {
  address: ListenAddress;
  private server: Server | undefined;
  private wantsToListen = false;
  private hasListened = false;
  private readonly onClient: (client: Socket) => void;

  /** Port 0 takes any free port. */
  constructor(address: ListenAddress, onClient: (client: Socket) => void) {
    this.address = address;
    this.onClient = onClient;
  }

  /** Opens the port, unless it is already open. */
  async listen(): Promise<void> {
    this.wantsToListen = true;
    const giveUpAtMs = performance.now() + portTimeoutMs;
    while (this.wantsToListen && !this.server) {
      try {
        await this.tryToListen();
      } catch (error) {
        // Retry, because another process may have briefly taken the port while it was closed.
        const mayBecomeFree = this.hasListened && (error as NodeJS.ErrnoException).code === "EADDRINUSE";
        if (!mayBecomeFree || performance.now() > giveUpAtMs) {
          throw new Error(`Cannot listen on ${this.address.host}:${this.address.port}: ${messageOf(error)}`, {
            cause: error,
          });
        }
        await new Promise((resolve) => setTimeout(resolve, 20));
      }
    }
  }

  /** Closes the port, so that new connections are refused. Existing connections stay open. */
  refuse(): void {
    this.wantsToListen = false;
    this.server?.close();
    this.server = undefined;
  }

  private async tryToListen(): Promise<void> {
    const server = createServer({ allowHalfOpen: true, noDelay: true }, this.onClient);
    await once(server.listen({ ...this.address, backlog: 1024 }), "listening");
    server.on("error", () => {});
    if (!this.wantsToListen) {
      server.close();
      return;
    }
    this.address = { host: this.address.host, port: (server.address() as AddressInfo).port };
    this.server = server;
    this.hasListened = true;
  }
}

const portTimeoutMs = 5_000;
