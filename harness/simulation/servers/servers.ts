import type { Redis } from "ioredis";
import type { RedisNodeAddress } from "../../core/redis-url.ts";
import type { RedisNodeHandle } from "../../redis/node-handle.ts";
import type { RedisServer } from "../../redis/server.ts";
import type { Listener, PacketOrder, VirtualEndpoint, VirtualNetwork } from "../net/network.ts";
import { type CommandLine, RedisModel, type RedisModelOptions } from "../redis/model.ts";
import { ORCHESTRATOR, VirtualProcess, type VirtualTime } from "../time/virtual-time.ts";

/** The version of Redis that the model imitates. */
const SIMULATED_VERSION = "7.0";

interface ServerOptions {
  port?: number;
  /**
   * Whether to keep an undo log, so that the server can restart with the keys of an earlier time. This costs CPU time.
   */
  remembers?: boolean;
  /** The source IP address of the server's outgoing connections, by which the fault proxy identifies it. */
  address?: string;
  /** Whether to delay replies to a client that repeats a command in a tight loop. See `floodDelay`. */
  slowsFloods?: boolean;
  /** Accept any credentials, because this server replaces a user's Redis whose password is unknown. */
  takesAnyLogin?: boolean;
}

/** A `RedisModel` that runs in its own simulated process, so that faults can pause, kill and restart it. */
export class SimulatedServer implements Listener {
  readonly name: string;
  readonly port: number;
  readonly model: RedisModel;
  process: VirtualProcess;
  /** Called for every command. */
  onCommand: NonNullable<RedisModelOptions["onCommand"]> = () => {};
  /** Called when keys may have been lost without a command, as by eviction or a restart. */
  onKeysLost: () => void = () => {};
  /** Called after a restart of the server. */
  onStart: () => void = () => {};
  /** Decides which commands the server refuses during a fault. */
  refusal: RedisModel["refusal"] = () => undefined;
  /** Whether the server accepts new connections. If false, they get the error "max number of clients reached". */
  takesConnections = true;
  /** When each client connected, by its address, in ns. */
  readonly connectedNs = new Map<string, number>();
  /** The earliest virtual time at which the current commands' replies may arrive, in ns. */
  private repliesFromNs = 0;
  private readonly time: VirtualTime;
  private readonly network: VirtualNetwork;

  constructor(
    name: string,
    time: VirtualTime,
    network: VirtualNetwork,
    { port = network.freePort(), remembers = false, address, slowsFloods, takesAnyLogin }: ServerOptions = {},
  ) {
    this.name = name;
    this.time = time;
    this.network = network;
    this.port = port;
    this.process = new VirtualProcess(name, time, address);
    const delayOf = slowsFloods ? floodDelay() : undefined;
    this.model = new RedisModel({
      nowMs: () => this.process.wallMs(),
      schedule: (atMs, run) => {
        const event = time.at(time.nowNs + Math.max(0, atMs - this.process.wallMs()) * 1e6, run, this.process);
        return () => time.cancel(event);
      },
      onCommand: (line) => {
        if (delayOf) this.repliesFromNs = Math.max(this.repliesFromNs, time.nowNs + delayOf(line) * 1e6);
        this.onCommand(line);
      },
      onKeysLost: () => this.onKeysLost(),
      remembers,
      takesAnyLogin,
    });
    this.model.refusal = (command, isQueued) => this.refusal(command, isQueued);
    network.listeners.set(this.port, this);
  }

  /**
   * Accepts a client connection.
   * @param isSpared exempts the client from injected error states, such as out of memory
   */
  accept(client: VirtualEndpoint, isSpared = false): VirtualEndpoint {
    const { network, process } = this;
    const way: PacketOrder = { lastNs: 0 };
    const send = (bytes: Buffer) => {
      way.lastNs = Math.max(way.lastNs, this.repliesFromNs);
      this.repliesFromNs = 0;
      network.send(way, client.process, () => client.receive(bytes));
    };
    const finish = () => network.send(way, client.process, () => client.finished());
    if (!this.takesConnections) {
      send(Buffer.from("-ERR max number of clients reached\r\n"));
      finish();
      return { process, receive() {}, finished() {}, lost() {} };
    }
    // Name each connection by its address, as a real server does. Holdfast's own connection gets a fixed name, so that
    // the command trace can recognize it.
    const name = client.process.name === ORCHESTRATOR ? ORCHESTRATOR : `${client.process.address}:${client.localPort}`;
    this.connectedNs.set(name, this.time.nowNs);
    const connection = this.model.connect(send, finish, name, isSpared);
    return {
      process,
      receive: (bytes) => connection.receive(bytes),
      finished() {
        connection.close();
        finish();
      },
      lost: () => connection.close(),
    };
  }

  get isAlive(): boolean {
    return this.process.state !== "ended";
  }

  kill(): void {
    this.process.end();
    this.model.crash();
  }

  /**
   * Restarts the server, and rolls its keys back to the time `keysOfMs` on its own clock. -Infinity loses all keys,
   * and the default loses none.
   */
  start(keysOfMs?: number): void {
    if (this.isAlive) this.kill();
    this.process = new VirtualProcess(this.name, this.time, this.process.address);
    if (keysOfMs === Number.NEGATIVE_INFINITY) this.model.startEmpty();
    else this.model.start(keysOfMs);
    this.onStart();
  }
}

/**
 * A client counts as flooding once it has sent the same command more than this many times, each within `PAUSE_MS` of
 * the previous reply.
 */
const FLOOD_REPEATS = 10;
const PAUSE_MS = 15;
const FLOOD_DELAY_MS = 20;

/**
 * Returns a function that computes a reply's delay in ms, to throttle tight loops. A lock that renews nonstop sends
 * thousands of commands a second, which is slow to simulate. Throttled, it sends 50, which the checks still report as
 * excessive.
 */
export function floodDelay(): (line: CommandLine) => number {
  const last = new Map<string, { repliedMs: number; repeats: number }>();
  return ({ atMs, client, words }) => {
    if (client === "lua") return 0;
    // Strip timestamps, so that retries that differ only in the current time count as the same command.
    const command = `${client} ${words.join(" ").replace(/\b\d{13}\b/g, "")}`;
    const before = last.get(command);
    const repeats = before && atMs - before.repliedMs < PAUSE_MS ? before.repeats + 1 : 1;
    const delayMs = repeats > FLOOD_REPEATS ? FLOOD_DELAY_MS : 0;
    last.set(command, { repliedMs: atMs + delayMs, repeats });
    return delayMs;
  };
}

// `OwnedServer` and `SimulatedNode` are classes to save memory. V8 allocates an object literal's getters in the old
// generation, where they would keep a whole round's state alive until the next full garbage collection.

/**
 * Adapts a simulated server to `RedisServer`. It implements only the members that the run and the real servers' fault
 * code use.
 */
export const ownedServer = (server: SimulatedServer) => new OwnedServer(server) as unknown as RedisServer;

class OwnedServer implements Pick<RedisServer, "name" | "host" | "port" | "version" | "alive" | "kill"> {
  readonly name: string;
  readonly host = "127.0.0.1";
  readonly port: number;
  readonly version = SIMULATED_VERSION;
  private readonly server: SimulatedServer;

  constructor(server: SimulatedServer) {
    this.name = server.name;
    this.port = server.port;
    this.server = server;
  }

  get alive(): boolean {
    return this.server.isAlive;
  }

  readonly kill = async () => this.server.kill();
}

/** Adapts a simulated server to `RedisNodeHandle`, the interface through which faults control real servers. */
export class SimulatedNode implements RedisNodeHandle {
  readonly name: string;
  readonly owned = true;
  readonly version = SIMULATED_VERSION;
  readonly direct: RedisNodeAddress;
  readonly address: RedisNodeAddress;
  readonly server: RedisServer;
  readonly pause: () => Promise<void>;
  readonly resume: () => Promise<void>;
  private readonly connectAdmin: () => Redis;
  private client: Redis | undefined;

  /**
   * @param clientPort the port for clients: the proxy's port, if there is a proxy
   * @param connectAdmin makes the client with which the run controls the server
   */
  constructor(server: SimulatedServer, clientPort: number, connectAdmin: () => Redis) {
    this.name = server.name;
    this.direct = { host: "127.0.0.1", port: server.port, db: 0 };
    this.address = { host: "127.0.0.1", port: clientPort, db: 0 };
    this.server = ownedServer(server);
    this.pause = async () => server.process.stop();
    this.resume = async () => server.process.resume();
    this.connectAdmin = connectAdmin;
  }

  get admin(): Redis {
    this.client ??= this.connectAdmin();
    return this.client;
  }
}
