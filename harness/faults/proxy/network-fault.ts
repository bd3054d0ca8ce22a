import type { FaultParameter, FaultParameters, FaultWithEffects, PlannedFault, Sides } from "../../contracts/fault.ts";
import { withDefaults } from "../plan-language/parse.ts";
import type { Command } from "./resp/command.ts";
import { isAmong, UNNAMED } from "./sources.ts";

/** The shortest delay that can matter to a lease, ms. */
export const longLatencyMs = 50;

/** Which way bytes go: from the client to the node, or back. */
export type Direction = "requests" | "replies";

export interface ProxyBehaviour extends Partial<Pick<FaultWithEffects, "parameters" | "lasts" | "readsCommands">> {
  /**
   * Runs in the proxy, once for each fault that is set. It reads the parameters and makes what all links share, such as
   * a counter. The function that it returns is called once for each connection, before the connection's first byte.
   */
  prepare(parameters: FaultParameters, sides: Sides | undefined): (link: Link) => LinkFault;
  /** True: while the fault lasts, nobody listens at the nodes' addresses. */
  refusesConnections?: boolean;
}

/** A connection, as a fault on it sees it. */
export interface Link {
  /** `client:2`, `node:3`, `sentinel:1`, or `other` for an address that has no name. */
  readonly source: string;
  /** `node:1`. */
  readonly node: string;
  /** Random numbers in [0, 1), drawn from the run's seed for this fault on this connection. */
  readonly random: () => number;
  /** Does something once all bytes that came before have been written. */
  after(direction: Direction, action: () => void): void;
  /** Sends a TCP RST to both sides. */
  reset(): void;
  /** Closes both sides in an orderly way. The client gets `lastReply` first. */
  close(lastReply?: Buffer): void;
  /** The server loses the connection. The client is not told, and never gets another byte. This outlasts the fault. */
  silence(): void;
  /** Whether the client has sent anything yet. */
  hasSent(): boolean;
  /** Whether the client waits in a command such as BLPOP. */
  isBlocked(): boolean;
  /** For watches: reports to the run that the command has come. */
  reportCommand(): void;
}

/** What a fault does to one connection. Every part is optional. */
export interface LinkFault {
  /** Cuts and delays bytes. */
  shape?: Partial<Record<Direction, Shaper>>;
  /** Lets no bytes out: `hold` keeps them for later, `lose` drops them. */
  gate?: Partial<Record<Direction, "hold" | "lose">>;
  /** Is called with each complete request. */
  command?(command: Command): CommandAction | undefined;
  /** By how much the end of the stream is delayed, ms. */
  closeDelayMs?: Partial<Record<Direction, number>>;
  /** The fault is over, or the connection is closed. */
  end?(): void;
}

/**
 * Passes bytes on, in order, in one or more pieces. `dueMs` is on the scale of `performance.now()` and never decreases.
 */
export type Shaper = (bytes: Buffer, dueMs: number, pass: (bytes: Buffer, dueMs: number) => void) => void;

export type CommandAction =
  /** The request and all behind it do not arrive. */
  | { kind: "lose-request" }
  /** The request is not passed on, and these bytes take the place of its reply. */
  | { kind: "answer"; bytes: Buffer }
  /** The request is passed on twice, and its second reply is dropped. */
  | { kind: "duplicate" }
  /** The request and all behind it wait. Infinity: until the fault is over. */
  | { kind: "delay-request"; ms: number }
  | ReplyAction;

export type ReplyAction =
  | { kind: "drop-reply" }
  | { kind: "replace-reply"; bytes: Buffer }
  /** The client gets the edited reply. With `sentAs`, the server gets the request under this name. */
  | { kind: "edit-reply"; edit(reply: Buffer): Buffer; sentAs?: string }
  /** The reply and all behind it do not arrive. */
  | { kind: "lose-reply" }
  /** In place of the reply both sides get a reset. */
  | { kind: "reset-at-reply" }
  /** The reply and all behind it wait. Infinity: until the fault is over. */
  | { kind: "delay-reply"; ms: number; onArrival?(): void };

export type NetworkFaultDefinition = FaultWithEffects & ProxyBehaviour;

/** Completes the definition of a network fault with what all of them have in common. */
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

/** Makes a value for each direction that the parameter `direction` names. */
export function inDirections<Value>(parameters: FaultParameters, make: () => Value): Partial<Record<Direction, Value>> {
  const direction = parameters.direction as Direction | "both";
  const directions: Direction[] = direction === "both" ? ["requests", "replies"] : [direction];
  return Object.fromEntries(directions.map((each) => [each, make()]));
}

/** A parameter without a default, as a number; `fallback` if it was not given. */
export function numberParameter(parameters: FaultParameters, name: string, fallback: number): number {
  const value = parameters[name];
  return value === undefined ? fallback : Number(value);
}

/** A parameter without a default, as text; `fallback` if it was not given. */
export function textParameter<Text extends string = string>(
  parameters: FaultParameters,
  name: string,
  fallback: NoInfer<Text>,
): Text {
  const value = parameters[name];
  return value === undefined ? fallback : (String(value) as Text);
}

/** A fault as the network gets it. Without targets and sides, it applies to every link. */
export type NetworkFault = Pick<PlannedFault, "name" | "targets" | "parameters" | "sides">;

/** A command that a fault affected: its source, such as `client:2`, and the monotonic time at which it reached the proxy. */
export interface CommandHit {
  source: string;
  atNs: bigint;
}

/** A fault may affect every command of a long run, so the history gets only the first ones. */
const MAX_RECORDED_HITS = 1_000;

/** A fault that is set on the proxy. It applies to all its links, present and to come. */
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
  /** None: every link. */
  private readonly targets: readonly string[];
  private readonly toxicity: number;
  private readonly attach: (link: Link) => LinkFault;

  constructor(id: string, behaviour: ProxyBehaviour, { targets, parameters, sides }: Omit<NetworkFault, "name">) {
    this.id = id;
    this.behaviour = behaviour;
    // A fault with sides sees every link, and decides by itself which bytes pass.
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
   * The target `node:3` is every link to that node, `client:1` every link of that client, `client:1-node:3` one link,
   * and `node:2-node:1` the link of a replica.
   */
  appliesTo({ source, node }: Pick<Link, "source" | "node">): boolean {
    if (this.appliesToAllOf(node)) return true;
    if (source === UNNAMED) return false;
    // The name of a node alone means the links to it, and not those from it.
    return isAmong(this.targets, `${source}-${node}`) || (!source.startsWith("node:") && isAmong(this.targets, source));
  }

  /** True if the fault applies to every link to the node, whatever its source. */
  appliesToAllOf(node: string): boolean {
    return this.targets.length === 0 || this.targets.includes(node);
  }

  /** What the fault does to this connection. Undefined: the connection is outside the share that `toxicity` sets. */
  attachTo(link: Link): LinkFault | undefined {
    // The number is drawn in any case, so that the later ones do not depend on the toxicity.
    if (link.random() >= this.toxicity) return undefined;
    this.connections++;
    return this.attach(link);
  }
}
