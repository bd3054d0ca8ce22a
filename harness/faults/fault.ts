import type { FaultWithEffects, PlannedFault } from "../contracts/fault.ts";
import type { RedisNodeHandle } from "../redis/node-handle.ts";
import type { RunningTopology } from "../redis/topologies/topology.ts";
import type { CommandHit, NetworkFault, NetworkFaultDefinition } from "./proxy/network-fault.ts";

/** A worker, as faults see it. When its process ends, a new process takes over its name. */
export interface FaultWorker {
  /** `worker:1`, `worker:2`, ... */
  name: string;
  /** SIGSTOP; resolves once the process is seen stopped. */
  stop(): Promise<void>;
  /** SIGCONT; resolves once the process answers again. */
  resume(): Promise<void>;
  /** Changes the worker's wall clock; resolves once the worker confirmed it. */
  setClock(change: ClockChange): Promise<void>;
  /** Keeps the worker's event loop busy for this time. Resolves when the worker has been told, not when the time is over. */
  block(durationMs: number): Promise<void>;
  /** SIGKILL, then a new process. Gives the time just before the signal was sent, monotonic ns. */
  kill(): Promise<bigint>;
  /** SIGTERM, SIGKILL if it still runs after the grace period, then a new process. Gives the time of SIGTERM, monotonic ns. */
  terminate(graceMs: number): Promise<bigint>;
  /** Starts this many threads in the worker that only compute, so that its event loop gets less processor time. 0 ends them. */
  setCpuLoad(threads: number): Promise<void>;
}

/** A change of a wall clock. Parts that are undefined stay as they are. */
export interface ClockChange {
  /** Difference from true time from now on, ms. */
  offsetMs?: number | undefined;
  /** Added to the present difference, ms. */
  stepMs?: number | undefined;
  /** Seconds that pass per true second: 1 is true time. */
  speed?: number | undefined;
}

/** The monotonic time at which a network fault ended and, if the fault selects commands, the first ones that it affected. */
export interface FaultEnd {
  atNs: bigint;
  hits?: readonly CommandHit[] | undefined;
}

/** The network between clients and nodes: the fault proxy. Each fault on it has an id. */
export interface FaultNetwork {
  /** Resolves once the fault is in force, with the monotonic time of it. */
  setFault(id: string, fault: NetworkFault): Promise<{ atNs: bigint }>;
  clearFault(id: string): Promise<FaultEnd>;
  /**
   * Leads new connections to the node `node` to the node `to`, as a DNS name does after a failover. With `to` equal to
   * `node` they go to the node itself again. Absent: the network cannot do this.
   */
  redirect?(node: string, to: string): Promise<void>;
  /**
   * Calls `onApplied` when the server has carried out the nth command that matches. Gives a function that ends the watch.
   * Absent: the network does not parse commands.
   */
  onCommand?(id: string, watch: CommandWatch, onApplied: () => void): Promise<() => Promise<void>>;
}

/** The commands that start a fault: `on=command`. */
export interface CommandWatch {
  /** As in the plan language: `SET NX`. Absent: any. */
  command?: string | undefined;
  /** True: only commands by which a client extends a lock of its own. */
  extension?: boolean;
  /** Pattern that one of the command's keys matches. */
  key?: string | undefined;
  nth: number;
  /** The commands on the links of these targets count. None: those on every link. */
  targets: readonly string[];
  /** True: from the nth command on, the client gets no replies to such commands until the watch ends. */
  holdsReplies: boolean;
}

/** Everything that a fault may act on during a round. */
export interface SystemUnderTest {
  nodes: readonly RedisNodeHandle[];
  /** Which node replicates which, and which sentinels watch them. */
  topology: RunningTopology;
  workers: readonly FaultWorker[];
  network: FaultNetwork | undefined;
}

/** An active fault. The checks rely on its times. Give a time only if the default below would be wrong. */
export interface Injection {
  /** When it took effect, monotonic ns. Absent: when `inject` returned. For a fault of one instant: when `inject` was called. */
  injectedAtNs?: bigint;
  /** Ends the fault. A bigint that it returns is the time of the end, monotonic ns. Otherwise, the fault ended when `heal` returned. */
  heal?(): Promise<unknown>;
  /** Set by `heal`, for a network fault that selects commands. */
  hits?: FaultEnd["hits"];
}

/** A fault of a server or a worker. */
export interface ProcessFaultDefinition extends FaultWithEffects {
  /** A command that the fault needs and that hosting providers disable, in a form that changes nothing. It is tried before a run on `--redis`. */
  needsCommand?: readonly [string, ...string[]];
  /** True: Holdfast's own connection can still change TTLs while this server fault lasts. */
  leavesTtlsWritable?: boolean;
  inject(system: SystemUnderTest, fault: PlannedFault): Promise<Injection>;
}

/** The run calls `inject` of a fault of a server or a worker. The proxy calls `prepare` of a fault of the network. */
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
