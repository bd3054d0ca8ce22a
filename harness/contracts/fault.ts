/**
 * The type and the documentation of one parameter of a fault. `--faults`, `harness list faults` and the documentation
 * use it.
 */
export interface FaultParameter {
  /**
   * `duration` has a unit and is converted to ms. `signed-duration` can begin with + or -. `rate` is converted to bytes
   * per second, and `size` to bytes. `endpoints` names processes of the run, joined by +: `client:1+node:2`.
   */
  type:
    | "duration"
    | "signed-duration"
    | "rate"
    | "size"
    | "probability"
    | "number"
    | "integer"
    | "string"
    | "enum"
    | "endpoints";
  summary: string;
  /** For `enum`. */
  values?: readonly string[];
  required?: boolean;
  /** Another parameter that must be given together with this one. */
  needs?: string;
  /** Another parameter that must not be given together with this one, because it would have no effect. */
  excludes?: string;
  /** Another parameter that must not be greater than this one. */
  atLeast?: string;
  /** As a user would write it: `0.2ms`, `lognormal`. */
  default?: string;
  /** The smallest and the greatest value, after the conversion of units. */
  min?: number;
  max?: number;
}

export type FaultTargetKind = "node" | "worker" | "client" | "link";

/** The values of the parameters: durations in ms, sizes in bytes, rates in bytes per second. */
export type FaultParameters = Readonly<Record<string, number | string>>;

/** What the machine needs. `faketime`: the library libfaketime. `small-disk`: the right to mount a file system. */
export type MachineNeed = "faketime" | "small-disk";

export type FaultGroup = "network" | "redis" | "postgres" | "worker";

/**
 * What a fault does to the servers, workers and clocks that a lock relies on. The checks use only this, and never the
 * name of a fault. A fault without any effects only slows things down.
 */
export interface FaultEffects {
  /** What happens to the target workers. `stopped`: the whole process is paused. `blocked`: its event loop is busy. */
  worker?: "stopped" | "blocked" | "killed" | "told to end";
  /**
   * `out of service`: the server runs, and lets commands wait or refuses them. `gone`: it has ended, or another one
   * replaces it.
   */
  server?: "out of service" | "gone";
  /** The servers and workers go on, and the network between them delays, loses or refuses commands or replies. */
  link?: "interrupted";
  /** True: the fault hits a single command, and later commands pass. */
  hitsOneCommand?: boolean;
  /** True: a reply can arrive long after the server has sent it. */
  holdsReplies?: boolean;
  /** True: open connections never carry anything again, and are not closed either. */
  silencesConnections?: boolean;
  /**
   * Keys disappear that no client deleted. `amnesia`: a server restarted without its keys. `power loss`: a server lost
   * its last writes. `failover`: the new primary does not have the last writes.
   */
  takesKeys?: "amnesia" | "power loss" | "failover" | "flush" | "eviction";
  /** True: the server forgets its scripts, and EVALSHA answers NOSCRIPT. A server that is gone forgets them, too. */
  forgetsScripts?: boolean;
  /**
   * A wall clock jumps when the fault begins, and jumps back when it ends. `expiries`: the clock of the server does not
   * jump, but its keys expire as if it had. `speed`: how many seconds pass on the clock in one real second. Absent: 1.
   */
  clock?: { of: "worker" | "server" | "expiries"; speed?: number };
}

/** The description of a fault, without the code that injects it. */
export interface FaultDescription {
  /** The name in `harness list faults`. */
  name: string;
  aliases?: readonly string[];
  group: FaultGroup;
  summary: string;
  parameters: Readonly<Record<string, FaultParameter>>;
  /** The possible kinds of targets. The first is the default: `worker:any`, every node, ... */
  targets: readonly FaultTargetKind[];
  /** The default target, if it is neither `worker:any` nor every node: `node:1`. */
  defaultTarget?: string;
  /** The topologies with which the fault works. For example, a failover needs a replica. Absent: all. */
  topologies?: readonly TopologyName[];
  /** False: it happens at one instant, such as a kill, and has no `for`. */
  lasts: boolean;
  /**
   * True: random plans draw it only if `of=` names it, because it leaves connections broken for good, or needs an idle
   * client.
   */
  onlyByName?: boolean;
  /** What the machine must have. Random plans do not use such faults. */
  needs?: MachineNeed;
  /**
   * The fault is refused on a server that the run does not own, because it would harm other users. `unless allowed`:
   * the fault only sends commands, and `--allow-faults-on-external` permits it. `always`: it needs the process or the
   * files of the server.
   */
  needsOwnServer?: "always" | "unless allowed";
  /** True: the proxy has to read commands for it, which is not possible with TLS. */
  readsCommands?: boolean;
  /**
   * True: the fault acts inside a worker process. So it works only with workers of Holdfast, not with a program of the
   * user.
   */
  needsOwnWorker?: boolean;
  /** True: a queue on this server would lose jobs or refuse them. So the queue of the run gets a server of its own. */
  harmsQueue?: boolean;
  /** How charts draw the fault: a colour, and a pattern for black and white. */
  style: { colour: "network" | "redis" | "worker" | "clock"; pattern: "solid" | "hatch" | "cross" | "dots" };
}

/** The events of `on=` that a worker reports. */
export const WORKER_EVENTS = ["grant", "release", "effect"] as const;

/**
 * Every event of `on=`. The proxy sees those that no worker reports. `extend` is among them, because a library renews
 * its lock unseen.
 */
export const TRIGGER_EVENTS = [...WORKER_EVENTS, "extend", "command"] as const;

/** When a fault starts. Times are ms since the start of the round. */
export type FaultTrigger =
  | { kind: "at"; atMs: number }
  /**
   * Starts `afterMs` after the nth event of this kind. If the targets are workers, each worker counts its own events.
   */
  | {
      kind: "on";
      event: (typeof TRIGGER_EVENTS)[number];
      nth: number;
      afterMs: number;
      /** For `command`. */
      command?: string;
      keyPattern?: string;
    };

/** Whether the fault starts at a command that the proxy sees. */
export const awaitsCommand = ({ trigger }: Pick<PlannedFault, "trigger">): boolean =>
  trigger.kind === "on" && !WORKER_EVENTS.some((event) => event === trigger.event);

/** One fault of a plan. All random choices are already made. */
export interface PlannedFault {
  /** Unique within the round: `f1`, `f2`, ... */
  id: string;
  name: string;
  /**
   * The names of the targets: `worker:2`, `node:1`, `client:1-node:3`. Never `any`. A run looks them up among its own
   * names.
   */
  targets: readonly string[];
  parameters: FaultParameters;
  /** Only for a fault with the parameters `a` and `b`: the names in them. */
  sides?: Sides;
  trigger: FaultTrigger;
  /** How long the fault lasts, in ms. Absent: it happens at one instant. */
  forMs?: number;
  /**
   * If set, the fault ends when a worker that it does not target gets a lock, or else after this time. If a grant
   * started the fault, it must be the same lock.
   */
  takeoverWaitMs?: number;
  /** True: a fault with `takeoverWaitMs` also ends when an acquire of its target throws an error. */
  endsAtAcquireError?: boolean;
}

/** The processes on the two sides of a partition, such as `client:1` and `node:2`. */
export interface Sides {
  a: readonly string[];
  b: readonly string[];
}

/**
 * Reads `sides` from the parameters `a` and `b`, for a fault of a stored plan or of the proxy's API. A stored plan may
 * have no `sides`, and a user who edits a plan changes `a` or `b`.
 */
export function withSides<Fault extends Pick<PlannedFault, "parameters" | "sides">>(fault: Fault): Fault {
  const { a, b } = fault.parameters;
  if (a === undefined || b === undefined) return fault;
  return { ...fault, sides: { a: String(a).split("+"), b: String(b).split("+") } };
}

/** The names of the first processes of a kind: `node:1`, `node:2`. */
export const numbered = (kind: string, count: number): string[] =>
  Array.from({ length: count }, (_, index) => `${kind}:${index + 1}`);

/** One end of a link, or the only end of another target: `client:1`. */
export interface TargetEnd {
  name: string;
  kind: string;
  number: number;
}

export type Target = [TargetEnd, TargetEnd?];

/** Reads a target of a stored plan or a history: `client:1-node:3` has two ends, and `worker:2` has one. */
export const endsOf = (target: string): Target =>
  target.split("-").map((name) => {
    const [kind = "", number] = name.split(":");
    return { name, kind, number: Number(number) };
  }) as Target;

/**
 * Reads a list of targets: those of a fault in a history, or one side of a partition. `client:1-node:3 node:4` has the
 * workers `[1]` and the nodes `[3, 4]`.
 */
export function parseTargets(list: string): { targets: Target[]; workers: number[]; nodes: number[] } {
  const targets = list.split(/[+, ]+/).map(endsOf);
  const numbersOf = (...kinds: string[]) =>
    targets.flat().flatMap((end) => (end && kinds.includes(end.kind) ? end.number : []));
  return { targets, workers: numbersOf("worker", "client"), nodes: numbersOf("node") };
}

/** Which Redis servers a run has, and how they are connected. `external`: servers that the run did not start. */
export type TopologyName = "single" | "replicated" | "sentinel" | "redlock" | "cluster" | "external";

/** What every fault has. */
export interface FaultWithEffects extends FaultDescription {
  /**
   * What it does, with these parameters, to workers, servers, links, keys and clocks. The checks judge by this alone.
   */
  effects(parameters: FaultParameters): FaultEffects;
}
