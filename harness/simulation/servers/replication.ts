import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";
import { NO_MAINTENANCE_NOTICES } from "../../contracts/lock-adapter.ts";
import { READ_ONLY } from "../../redis/error-replies.ts";
import { MapReply, OK, type Reply } from "../../redis/resp.ts";
import { commandHasFlag, parseInteger, Wait } from "../redis/commands/command.ts";
import { infoOf, NotSimulatedError, type ServerCommand } from "../redis/commands/server.ts";
import { COMMANDS } from "../redis/commands/table.ts";
import type { Change } from "../redis/model.ts";
import type { SimulatedServer } from "./servers.ts";

/** A real replica tries to reach its primary once a second. */
const RETRY_MS = 1_000;

/** A primary's replication log: a snapshot from its start or promotion, followed by every later write. */
interface Log {
  changes: Change[];
  /** How many of the changes each replica has confirmed. */
  confirmed: Map<string, number>;
}

/**
 * A simulated Redis primary or replica. A replica polls its primary for the replication log's length, and then reads
 * the new entries directly from memory. The poll goes through the fault proxy, so network faults cause replication lag.
 */
export class ReplicatingNode {
  readonly server: SimulatedServer;
  /** The port to which clients and other servers connect to reach this node. */
  readonly port: number;
  /** The node that this one replicates. Undefined if this node is a primary. */
  primary: ReplicatingNode | undefined;
  private log: Log = { changes: [], confirmed: new Map() };
  /** How much of a primary's log this node has copied. */
  private copied: { log: Log; count: number } | undefined;
  private link: Redis | undefined;
  private readOnly = "yes";
  /** One promise per active lag fault. The replica applies no changes until all have resolved. */
  private readonly lags = new Set<Promise<void>>();

  constructor(server: SimulatedServer, port: number, primary?: ReplicatingNode) {
    this.server = server;
    this.port = port;
    const { model } = server;
    model.serverCommands = { ...model.serverCommands, ...this.commands };
    model.refusal = (command, isQueued) =>
      this.primary && this.readOnly === "yes" && commandHasFlag(command, "write")
        ? READ_ONLY
        : server.refusal(command, isQueued);
    model.onChange = (change) => this.passOn(change);
    server.onStart = () => this.follow(this.primary);
    this.follow(primary);
  }

  /** The replication offset: how many of its primary's changes this replica has copied. */
  get offset(): number {
    return this.copied?.count ?? 0;
  }

  /** Appends a change to the replication log, and wakes the replicas. Does nothing on a replica. */
  passOn(change: Change): void {
    if (this.primary) return;
    this.log.changes.push(change);
    this.soon(() => this.server.model.retryWaits());
  }

  /** Suspends replication to this replica. Returns a function that resumes it. */
  lag(): () => void {
    const { promise: lag, resolve: end } = Promise.withResolvers<void>();
    this.lags.add(lag);
    return () => {
      this.lags.delete(lag);
      this.soon(end);
    };
  }

  /** Makes this node a replica of `primary`. With undefined, the node becomes a primary. */
  follow(primary: ReplicatingNode | undefined): void {
    this.link?.disconnect();
    this.link = undefined;
    this.primary = primary;
    this.copied = undefined;
    this.log = { changes: this.server.model.snapshot(), confirmed: new Map() };
    if (primary) this.soon(() => void this.copyFrom(primary));
  }

  private async copyFrom(primary: ReplicatingNode): Promise<void> {
    if (this.primary !== primary) return;
    const link = connectServers(primary.port, RETRY_MS);
    const { name, model } = this.server;
    this.link = link;
    while (this.link === link) {
      const { log } = primary;
      const from = this.copied?.log === log ? this.copied.count : -1;
      const count = await link.call("PSYNC", name, from).catch(() => sleep(RETRY_MS));
      for (const lag of this.lags) await lag;
      if (typeof count !== "number" || primary.log !== log || this.link !== link) continue;
      if (from < 0) model.startEmpty();
      model.apply(log.changes.slice(Math.max(0, from), count));
      model.serveClients();
      this.copied = { log, count };
    }
  }

  /** Runs a function in the server's process, after the current command or script has finished. */
  private soon(run: () => void): void {
    const { process } = this.server;
    process.time.at(process.time.nowNs, run, process);
  }

  private readonly commands: Record<string, ServerCommand> = {
    info: {
      arity: -1,
      run: ({ server }) => infoOf(server, this.primary ? "slave" : "master", this.log.confirmed.size),
    },
    role: {
      arity: 1,
      run: () =>
        this.primary
          ? ["slave", "127.0.0.1", this.primary.port, "connected", this.offset]
          : ["master", this.log.changes.length, []],
    },
    // A simplified PSYNC: it takes the replica's name and offset, waits for new writes, and returns the replication
    // log's length.
    psync: {
      arity: 3,
      run: ({ args: [, name, from] }) => {
        const { changes, confirmed } = this.log;
        confirmed.set(name!, Number(from));
        this.soon(() => this.server.model.retryWaits());
        return replyWhen(
          () => changes.length !== Number(from),
          () => changes.length,
        );
      },
    },
    wait: {
      arity: 3,
      run: ({ args: [, replicas, timeoutMs] }) => {
        const { changes, confirmed } = this.log;
        const { length } = changes;
        const inStep = () => [...confirmed.values()].filter((count) => count >= length).length;
        return replyWhen(() => inStep() >= parseInteger(replicas), inStep, parseInteger(timeoutMs));
      },
    },
    replicaof: {
      arity: 3,
      run: ({ args }) => {
        if (args[1]!.toUpperCase() !== "NO") throw new NotSimulatedError("REPLICAOF");
        if (this.primary) this.follow(undefined);
        return OK;
      },
    },
    // Overrides CONFIG to handle `replica-read-only`, which faults turn off to write to a replica.
    config: {
      arity: -3,
      run: (call) => {
        const [, action = "", directive, value] = call.args;
        const usual = COMMANDS.get(`config ${action.toLowerCase()}`);
        if (!usual) throw new NotSimulatedError("CONFIG");
        if (directive !== "replica-read-only") return usual.run(call);
        if (value === undefined) return new MapReply([directive, this.readOnly]);
        this.readOnly = value;
        return OK;
      },
    },
  };
}

/** Blocks a command until `isReady` returns true or `timeoutMs` elapses. A timeout of 0 waits forever. */
function replyWhen(isReady: () => boolean, reply: () => Reply, timeoutMs = 0): Reply | Wait {
  if (isReady()) return reply();
  const retry = () => {
    wait.otherwise = reply();
    return isReady() ? reply() : undefined;
  };
  const wait = new Wait({ keys: [], timeoutMs, retry, otherwise: reply() });
  return wait;
}

/**
 * Connects the current simulated server to another one. On a disconnect, pending commands fail instead of being resent.
 */
export function connectServers(port: number, retryMs: number): Redis {
  const link = new Redis({
    port,
    enableReadyCheck: false,
    maxRetriesPerRequest: 0,
    retryStrategy: () => retryMs,
    ...NO_MAINTENANCE_NOTICES,
  });
  return link.on("error", () => {});
}
