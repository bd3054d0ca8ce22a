import type { FaultWithEffects, PlannedFault } from "../contracts/fault.ts";
import type { FaultDetail } from "../contracts/history.ts";
import type { RedisNodeHandle } from "../redis/node-handle.ts";
import type { RunningTopology } from "../redis/topologies/topology.ts";
import type { ServedServer, VirtualInjection } from "./models.ts";
import type { CommandHit, NetworkFault, NetworkFaultDefinition } from "./proxy/network-fault.ts";

/** The controls that faults have over a worker process. A replacement process keeps the worker's name. */
export interface FaultWorker {
  /** The worker's name in fault targets, such as `worker:1`. */
  name: string;
  /** SIGSTOP; resolves once the process is seen stopped. */
  stop(): Promise<void>;
  /** SIGCONT; resolves once the process answers again. */
  resume(): Promise<void>;
  /** Changes the worker's wall clock; resolves once the worker confirmed it. */
  setClock(change: ClockChange): Promise<void>;
  /**
   * Keeps the worker's event loop busy for this time. Resolves when the worker has been told, not when the time is
   * over.
   */
  block(durationMs: number): Promise<void>;
  /** Sends SIGKILL and starts a replacement. Returns the monotonic time just before the signal, in ns. */
  kill(): Promise<bigint>;
  /**
   * Sends SIGTERM, then SIGKILL after the grace period, and starts a replacement. Returns the monotonic time of
   * SIGTERM, in ns.
   */
  terminate(graceMs: number): Promise<bigint>;
  /** Runs this many busy threads in the worker, to starve its event loop of CPU time. 0 stops them. */
  setCpuLoad(threads: number): Promise<void>;
}

/** A change of a wall clock. Parts that are undefined stay as they are. */
export interface ClockChange {
  /** The clock's new offset from the real time. */
  offsetMs?: number | undefined;
  /** A one-time jump, added to the clock's current offset. */
  stepMs?: number | undefined;
  /** The clock's rate in seconds per real second. 1 is normal speed. */
  speed?: number | undefined;
}

/**
 * The monotonic time at which a network fault ended. If the fault selects commands, `hits` lists the first commands
 * that it affected.
 */
export interface FaultEnd {
  atNs: bigint;
  hits?: readonly CommandHit[] | undefined;
}

/** The network between clients and nodes: the fault proxy. Each fault on it has an id. */
export interface FaultNetwork {
  /** Activates a network fault, and resolves with the monotonic time at which it took effect. */
  setFault(id: string, fault: NetworkFault): Promise<{ atNs: bigint }>;
  clearFault(id: string): Promise<FaultEnd>;
  /**
   * Sends new connections for `node` to the node `to`, like a DNS change after a failover. Redirecting a node to itself
   * undoes this. Not every proxy supports it.
   */
  redirect?(node: string, to: string): Promise<void>;
  /**
   * Calls `onApplied` once the server has executed the nth matching command. Resolves with a function that ends the
   * watch. This method is absent if the proxy does not parse commands.
   */
  onCommand?(id: string, watch: CommandWatch, onApplied: () => void): Promise<() => Promise<void>>;
}

/** Selects the Redis command that triggers a fault with `on=command(...)`. */
export interface CommandWatch {
  /** The command name and required arguments, such as `SET NX`. Defaults to any command. */
  command?: string | undefined;
  /** Whether to match only commands that renew a lock that the client holds. */
  extension?: boolean;
  /** Pattern that one of the command's keys matches. */
  key?: string | undefined;
  nth: number;
  /** Only commands on these targets' connections are counted. An empty list means all connections. */
  targets: readonly string[];
  /** Whether to withhold the replies to the nth and later matching commands from the client, until the watch ends. */
  holdsReplies: boolean;
}

/** Everything that a fault may act on during a round. */
export interface SystemUnderTest {
  nodes: readonly RedisNodeHandle[];
  /** Which node replicates which, and which sentinels watch them. */
  topology: RunningTopology;
  workers: readonly FaultWorker[];
  network: FaultNetwork | undefined;
  /** True if the run reports what a failover costs: its outage, and the keys that it loses. */
  measuresFailovers?: boolean;
}

/**
 * An injected fault. The property checks rely on when it began and ended, so report these times if their defaults would
 * be wrong.
 */
export interface Injection {
  /**
   * When the fault took effect, in monotonic ns. Defaults to when `inject` returned, or, for an instantaneous fault, to
   * when it was called.
   */
  injectedAtNs?: bigint;
  /**
   * Ends the fault. It may resolve with the monotonic time of the end in ns, as a bigint. Otherwise the time at
   * which it returned is used.
   */
  heal?(): Promise<unknown>;
  /** The commands that a network fault affected. Filled in by `heal`, if the fault matches specific commands. */
  hits?: FaultEnd["hits"];
  /** The keys that a failover lost, and when the primary still had them, in monotonic ns. */
  loss?: (Omit<NonNullable<FaultDetail["loss"]>, "atNs"> & { atNs: bigint }) | undefined;
  /** When a command first named each lost key on the new primary. Filled in by `heal`. */
  keyUses?: readonly { key: string; atNs: bigint }[] | undefined;
}

/** A fault of a server or a worker. */
export interface ProcessFaultDefinition extends FaultWithEffects {
  /**
   * A harmless form of a command that the fault needs and that hosting providers often disable. It is sent before a
   * `--redis` run, to fail early.
   */
  needsCommand?: readonly [string, ...string[]];
  /**
   * Whether Holdfast's admin connection can still change TTLs during this server fault, which `testRedis` needs to
   * advance its clock.
   */
  leavesTtlsWritable?: boolean;
  /** Injects the fault into real processes. The signal ends a long wait when the run is interrupted. */
  inject(system: SystemUnderTest, fault: PlannedFault, signal?: AbortSignal): Promise<Injection>;
  /**
   * How the fault is injected with `--virtual` and in searches. `same as real`, the default, calls `inject`. That works
   * if `inject` needs only signals, and commands that the model of Redis has.
   */
  inVirtualTime?: "same as real" | "not simulated" | VirtualInjection;
  /** How `testRedis()` injects a server fault into its simulated server. Absent: the fault needs a real server. */
  inServedModel?: "same as real" | ((server: ServedServer, fault: PlannedFault) => Promise<Injection>);
}

/**
 * Any fault's implementation. The driver calls `inject` for server and worker faults, and the proxy calls `prepare` for
 * network faults.
 */
export type FaultDefinition = ProcessFaultDefinition | NetworkFaultDefinition;

/** Picks the workers or nodes that a fault's targets name, such as `worker:2`. */
export function targetsIn<Target extends { name: string }>(all: readonly Target[], fault: PlannedFault): Target[] {
  return fault.targets.map((wanted) => {
    const target = all.find(({ name }) => name === wanted);
    if (!target) throw new Error(`${fault.name} targets ${wanted}, which this run does not have`);
    return target;
  });
}

/** Monotonic time, ns. */
export const nowNs = (): bigint => process.hrtime.bigint();
