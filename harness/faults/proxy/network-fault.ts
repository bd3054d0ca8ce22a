import type { FaultParameter, FaultParameters, FaultWithEffects, PlannedFault, Sides } from "../../contracts/fault.ts";
import { withDefaults } from "../plan-language/parse.ts";
import type { Command } from "./resp/command.ts";
import { includesSource, UNKNOWN_SOURCE } from "./sources.ts";

/** The shortest delay that counts as long enough to affect a lock's lease. */
export const longLatencyMs = 50;

/** Which way bytes go: from the client to the node, or back. */
export type Direction = "requests" | "replies";

export interface ProxyBehaviour extends Partial<Pick<FaultWithEffects, "parameters" | "lasts" | "readsCommands">> {
  /**
   * Called in the proxy once per activated fault, to parse its parameters and create shared state, such as a counter.
   * The returned function is called once per connection, before that connection's first byte.
   */
  prepare(parameters: FaultParameters, sides: Sides | undefined): (link: Link) => LinkFault;
  /** Whether the proxy closes its listening ports for the target nodes while the fault is active. */
  refusesConnections?: boolean;
}

/** The interface through which a network fault inspects and controls one proxied connection. */
export interface Link {
  /** Who opened the connection, such as `client:2`, `node:3` or `sentinel:1`. An unknown address is `other`. */
  readonly source: string;
  /** The connection's destination, such as `node:1`. */
  readonly node: string;
  /** Random numbers in [0, 1), drawn from the run's seed for this fault on this connection. */
  readonly random: () => number;
  /** Runs `action` once all bytes queued in that direction have been written. */
  after(direction: Direction, action: () => void): void;
  /** Sends a TCP RST to both sides. */
  reset(): void;
  /** Closes both sides in an orderly way. The client gets `lastReply` first. */
  close(lastReply?: Buffer): void;
  /**
   * Makes the connection half-open: the server's side closes, and the client never receives anything again, even after
   * the fault ends.
   */
  silence(): void;
  /** Whether the client has sent anything yet. */
  hasSent(): boolean;
  /** Whether the client waits in a command such as BLPOP. */
  isBlocked(): boolean;
  /** Notifies the parent process that the command that triggers a fault has been executed. */
  reportCommand(): void;
}

/** What a fault does to one connection. Every part is optional. */
export interface LinkFault {
  /** Splits or delays the byte stream in each direction. */
  shape?: Partial<Record<Direction, Shaper>>;
  /** Blocks a direction: `hold` buffers its bytes until the fault ends, and `lose` drops them. */
  gate?: Partial<Record<Direction, "hold" | "lose">>;
  /** Inspects each complete Redis request, and returns what to do to it, if anything. */
  command?(command: Command): CommandAction | undefined;
  /** By how much the end of the stream is delayed, ms. */
  closeDelayMs?: Partial<Record<Direction, number>>;
  /** Called when the fault ends or the connection closes, for cleanup. */
  end?(): void;
}

/**
 * A traffic shaper: forwards `bytes` to `pass` in order, possibly split or delayed. `dueMs` is a `performance.now()`
 * value, and never decreases.
 */
export type Shaper = (bytes: Buffer, dueMs: number, pass: (bytes: Buffer, dueMs: number) => void) => void;

export type CommandAction =
  /** Drops this request and all later ones on the connection. */
  | { kind: "lose-request" }
  /** The request is not passed on, and these bytes take the place of its reply. */
  | { kind: "answer"; bytes: Buffer }
  /** The request is passed on twice, and its second reply is dropped. */
  | { kind: "duplicate" }
  /** Delays this request and those behind it by `ms`. Infinity means until the fault ends. */
  | { kind: "delay-request"; ms: number }
  | ReplyAction;

export type ReplyAction =
  | { kind: "drop-reply" }
  | { kind: "replace-reply"; bytes: Buffer }
  /** Rewrites the reply with `edit`. If `sentAs` is set, it replaces the request's command name. */
  | { kind: "edit-reply"; edit(reply: Buffer): Buffer; sentAs?: string }
  /** Drops this reply and all later ones on the connection. */
  | { kind: "lose-reply" }
  /** Resets both sides of the connection when the reply arrives, instead of forwarding it. */
  | { kind: "reset-at-reply" }
  /** Delays this reply and those behind it by `ms`. Infinity means until the fault ends. */
  | { kind: "delay-reply"; ms: number; onArrival?(): void };

export type NetworkFaultDefinition = FaultWithEffects & ProxyBehaviour;

/** Defines a network fault, filling in the defaults that all network faults share. */
export function networkFault(
  definition: Pick<NetworkFaultDefinition, "name" | "summary" | "parameters" | "effects" | "prepare"> &
    Partial<NetworkFaultDefinition>,
): NetworkFaultDefinition {
  return {
    group: "network",
    targets: ["link", "node", "client"],
    lasts: true,
    style: { colour: "network", pattern: "solid" },
    ...definition,
  };
}

export const toxicityParameter: FaultParameter = {
  type: "probability",
  summary: "Fraction of the connections that the fault applies to",
  default: "1",
};

export const directionParameter = (fallback: "requests" | "replies" | "both"): FaultParameter => ({
  type: "enum",
  summary: "Traffic direction: to the node, from the node, or both",
  values: ["requests", "replies", "both"],
  default: fallback,
});

/** Calls `make` once for each direction that a fault's `direction` parameter selects: requests, replies or both. */
export function inDirections<Value>(parameters: FaultParameters, make: () => Value): Partial<Record<Direction, Value>> {
  const direction = parameters.direction as Direction | "both";
  const directions: Direction[] = direction === "both" ? ["requests", "replies"] : [direction];
  return Object.fromEntries(directions.map((each) => [each, make()]));
}

/** Reads an optional fault parameter as a number, or returns `fallback` if it was not given. */
export function numberParameter(parameters: FaultParameters, name: string, fallback: number): number {
  const value = parameters[name];
  return value === undefined ? fallback : Number(value);
}

/** Reads an optional fault parameter as a string, or returns `fallback` if it was not given. */
export function textParameter<Text extends string = string>(
  parameters: FaultParameters,
  name: string,
  fallback: NoInfer<Text>,
): Text {
  const value = parameters[name];
  return value === undefined ? fallback : (String(value) as Text);
}

/**
 * The part of a planned fault that is sent to the proxy. Without `targets` and `sides`, it applies to every connection.
 */
export type NetworkFault = Pick<PlannedFault, "name" | "targets" | "parameters" | "sides">;

/**
 * A command that a fault affected: its source, such as `client:2`, and the monotonic time at which it reached the
 * proxy.
 */
export interface CommandHit {
  source: string;
  atNs: bigint;
}

/**
 * Limits how many affected commands the history records per fault, because a fault may affect every command of a long
 * run.
 */
const MAX_RECORDED_HITS = 1_000;

/** A fault that is currently active in the proxy. It applies to both existing and future matching connections. */
export class ActiveFault {
  readonly id: string;
  readonly behaviour: ProxyBehaviour;
  isOver = false;
  /** Number of connections that the fault was attached to. */
  connections = 0;
  /** Number of commands that the fault affected. */
  commands = 0;
  /** The first commands that the fault affected. Undefined if the fault does not select commands. */
  readonly hits: CommandHit[] | undefined;
  /** The names of the targeted clients, nodes or links. An empty list matches every connection. */
  private readonly targets: readonly string[];
  private readonly toxicity: number;
  private readonly attach: (link: Link) => LinkFault;

  constructor(id: string, behaviour: ProxyBehaviour, { targets, parameters, sides }: Omit<NetworkFault, "name">) {
    this.id = id;
    this.behaviour = behaviour;
    // A partition with explicit sides is attached to every connection, and decides itself which ones to block.
    this.targets = sides ? [] : targets;
    this.toxicity = numberParameter(parameters, "toxicity", 1);
    this.attach = behaviour.prepare(withDefaults(behaviour, parameters), sides);
    this.hits = behaviour.readsCommands ? [] : undefined;
  }

  noteAffectedCommand(source: string): void {
    this.commands++;
    if (this.commands <= MAX_RECORDED_HITS) this.hits?.push({ source, atNs: process.hrtime.bigint() });
  }

  /**
   * Whether this fault targets a connection. `node:3` matches every connection to that node, and `client:1` every
   * connection of that client. `client:1-node:3` matches one client's connections to one node, and `node:2-node:1` a
   * replica's link to its primary.
   */
  appliesTo({ source, node }: Pick<Link, "source" | "node">): boolean {
    if (this.appliesToAllOf(node)) return true;
    if (source === UNKNOWN_SOURCE) return false;
    // A bare node target matches connections to that node, but not those that it opens as a replica.
    return (
      includesSource(this.targets, `${source}-${node}`) ||
      (!source.startsWith("node:") && includesSource(this.targets, source))
    );
  }

  /** True if the fault applies to every link to the node, whatever its source. */
  appliesToAllOf(node: string): boolean {
    return this.targets.length === 0 || this.targets.includes(node);
  }

  /**
   * Applies the fault to a connection, with the probability `toxicity`. Returns undefined if the connection is spared.
   */
  attachTo(link: Link): LinkFault | undefined {
    // Always draw a random number, even at toxicity 1, so that the later random sequence does not depend on the
    // toxicity.
    if (link.random() >= this.toxicity) return undefined;
    this.connections++;
    return this.attach(link);
  }
}
