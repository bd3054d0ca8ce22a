import { z } from "zod";

/** How long Redis refuses connections in a restart or a failover. */
export const DOWN_MS = 100;
/** After SIGTERM, a process has this long before SIGKILL, as in Docker. */
export const GRACE_MS = 10_000;

/**
 * What a command is: one for Redis, a write, a write that needs memory, a call of a script by its hash, a write to a server that has
 * replicas, a statement for PostgreSQL, one that reads or writes a table or commits, or a request to the receiver of `--effect-http`.
 */
export type CommandTrait = "redis" | "write" | "memory" | "hash" | "replicated" | "postgres" | "table" | "effect";

/** A fault of a simulation's search. */
export interface SearchFault {
  /** What the search tries: each of its lengths, the shortest and the longest, the longest forward and back, or both sides of the command. Absent: one variant. */
  varies?: "length" | "extremes" | "direction" | "side";
  /** The search aims it only at such commands. Absent: at all, also at HTTP requests. */
  needs?: CommandTrait;
  /** It does not strike at such commands. */
  spares?: CommandTrait;
  /** What becomes of the command. In each case its connection breaks. Absent: it passes. */
  command?: "lost" | "lost if for Redis" | "unanswered";
  /** True: Redis loses a write that it has acknowledged. No code can prevent that, so a violation is only a limit. */
  losesWrite?: true;
  /** A server is down for a while. */
  refusesConnections?: true;
  /** True: only `harness app` tries it by default. A simulation must name it, so that its seeds draw what they always drew. */
  isOptional?: true;
  /** What happens to the sender of the command, as the rest of a sentence. */
  effect(variant: { length: string; isBack: boolean; isBefore: boolean; isInside?: boolean }): string;
  /** The same fault in the fault language. `ms` names the parameter that takes the length or the step. */
  written: { name?: string; parameters?: readonly string[]; ms?: string };
  /** What the fault language cannot say. */
  differs?: string;
}

const KEEPS_KEYS =
  "In a search, Redis keeps its keys but loses its script cache. In a fault plan that you write, this fault deletes all keys by default.";
const ONLY_IN_SEARCH = "Not available in fault plans. A simulation injects this fault only if `faults` lists it.";

/** A name here is a short form: `written` says what it means in the fault language. The order decides what a seed draws. */
const table = {
  "worker-kill": {
    varies: "side",
    command: "unanswered",
    effect: ({ isBefore }) =>
      isBefore ? "was killed before the command was sent" : "was killed before the reply came",
    written: {},
  },
  "worker-stop": { varies: "length", effect: ({ length }) => `was paused for ${length}`, written: { ms: "for" } },
  "delay-request": {
    varies: "length",
    effect: ({ length, isInside }) =>
      isInside ? `the statement did its writes, and committed ${length} later` : `the command arrived ${length} late`,
    written: { ms: "delay" },
  },
  "delay-reply": { varies: "length", effect: ({ length }) => `the reply came ${length} late`, written: { ms: "base" } },
  "lose-reply": {
    command: "unanswered",
    effect: () => "the command was executed, but the connection broke before the reply",
    written: { name: "reset-after-apply" },
    differs: "In a fault plan that you write, this fault leaves the connection open but unresponsive.",
  },
  reset: {
    // As in a real run, every request reaches the receiver. The jobs of --bullmq get one attempt, so a lost request would always lose a job.
    spares: "effect",
    command: "lost",
    effect: () => "the connection broke before the command arrived",
    written: { parameters: ["for=1ms"] },
    differs: "The search breaks only the command's connection, not the process's other connections.",
  },
  "worker-terminate": { effect: () => "got SIGTERM", written: { parameters: [`grace=${GRACE_MS / 1_000}s`] } },
  partition: {
    varies: "length",
    effect: ({ length }) => `was cut off from the network for ${length}`,
    written: { ms: "for" },
  },
  "redis-kill": {
    refusesConnections: true,
    varies: "length",
    command: "lost if for Redis",
    effect: ({ length }) => `Redis went down for ${length} before the command arrived`,
    written: { parameters: ["emptied=no"], ms: "for" },
    differs: KEEPS_KEYS,
  },
  "redis-restart": {
    refusesConnections: true,
    effect: () => "Redis answered, and restarted with its keys",
    written: { name: "redis-kill", parameters: ["emptied=no", `for=${DOWN_MS}ms`] },
    differs: KEEPS_KEYS,
  },
  "redis-failover": {
    refusesConnections: true,
    losesWrite: true,
    effect: () => "Redis answered, and failed over to a replica that lacked this command",
    written: { parameters: ["lag=1ms"] },
    differs: `In a virtual-time search, this failover needs no replica: Redis loses the writes made between the targeted command and its reply, and refuses connections for ${DOWN_MS} ms.`,
  },
  "worker-clock": {
    varies: "direction",
    effect: ({ length, isBack }) => `its clock stepped ${isBack ? "back" : "forward"} by ${length}`,
    written: { ms: "step" },
  },
  "redis-oom": {
    varies: "extremes",
    needs: "memory",
    effect: ({ length }) => `Redis was out of memory (OOM) for ${length}`,
    written: { ms: "for" },
  },
  "redis-read-only": {
    varies: "extremes",
    needs: "write",
    effect: ({ length }) => `Redis was a replica (READONLY) for ${length}`,
    written: { ms: "for" },
  },
  "redis-loading": {
    varies: "extremes",
    needs: "redis",
    command: "lost",
    effect: ({ length }) => `Redis restarted before the command arrived, and loaded its keys (LOADING) for ${length}`,
    written: { ms: "for" },
    differs: "In virtual time, a fault plan only makes Redis reply LOADING, and does not close connections.",
  },
  "redis-script-flush": { needs: "hash", effect: () => "Redis had forgotten its scripts (NOSCRIPT)", written: {} },
  "reset-handshake": {
    needs: "redis",
    command: "lost",
    effect: () => "its connections broke before the command arrived, and the next ones were reset in their handshake",
    written: { parameters: [`for=${DOWN_MS}ms`] },
    differs:
      "In a virtual-time search, each broken connection's first reconnection attempt is reset, no matter when it happens.",
  },
  "replica-lag": {
    varies: "length",
    needs: "replicated",
    effect: ({ length }) => `the replicas fell behind for ${length}`,
    written: { name: "partition", parameters: ["target=node:2-node:1"], ms: "for" },
    differs:
      "In a virtual-time search, this fault delays every replica of the server that receives the targeted command.",
  },
  "postgres-restart": {
    refusesConnections: true,
    varies: "extremes",
    needs: "postgres",
    effect: ({ length }) => `PostgreSQL restarted before the statement arrived, and refused connections for ${length}`,
    written: { ms: "for" },
  },
  "postgres-close": {
    isOptional: true,
    needs: "postgres",
    command: "lost",
    effect: () => "PostgreSQL closed this connection (57P01) before the statement ran",
    written: {},
    differs: ONLY_IN_SEARCH,
  },
  "postgres-cancel": {
    isOptional: true,
    needs: "table",
    effect: () => "the statement was cancelled (57014), as after a statement_timeout",
    written: {},
    differs: ONLY_IN_SEARCH,
  },
  "postgres-conflict": {
    isOptional: true,
    needs: "table",
    effect: () => "the statement failed with a serialization failure (40001)",
    written: {},
    differs: ONLY_IN_SEARCH,
  },
  "close-handshake": {
    isOptional: true,
    needs: "redis",
    command: "lost",
    effect: () => "its connections broke before the command arrived, and the next ones were closed in their handshake",
    written: {},
    differs: `${ONLY_IN_SEARCH} It is \`reset-handshake\` with an orderly close, as when a server shuts down.`,
  },
  "managed-failover-closed": {
    isOptional: true,
    needs: "redis",
    effect: () =>
      "Redis failed over without changing its address: open connections got UNBLOCKED or READONLY, and were closed",
    written: { name: "managed-failover", parameters: ["old=closed"] },
    differs:
      "Connections that remain on the old primary are closed when the fault ends. A simulation injects this fault only if `faults` lists it.",
  },
  "managed-failover": {
    isOptional: true,
    needs: "redis",
    effect: () =>
      "Redis failed over without changing its address: open connections stayed on the demoted primary (READONLY)",
    written: {},
    differs: "A simulation injects this fault only if `faults` lists it.",
  },
} satisfies Record<string, SearchFault>;

export type CommandFaultName = keyof typeof table;
export const SEARCH_FAULTS: Readonly<Record<CommandFaultName, SearchFault>> = table;
export const COMMAND_FAULTS = Object.keys(table) as readonly CommandFaultName[];

/** All faults of the search of a lock, by their names in the fault language. `--skip-faults` takes these names. */
export const LOCK_SEARCH_FAULTS = [
  ...(["worker-kill", "worker-stop", "delay-request", "delay-reply", "lose-reply", "reset"] as const),
  ...(["worker-terminate", "partition", "redis-kill", "redis-restart", "redis-failover", "worker-clock"] as const),
  ...(["error-reply", "reset-after-apply", "latency", "redis-pause", "redis-oom", "redis-script-flush"] as const),
] as const;

export type LockSearchFaultName = (typeof LOCK_SEARCH_FAULTS)[number];

/** The property of a simulation that its processes do not spin. Only virtual time can check it. */
export const NO_BUSY_LOOP = "no busy loop";

/** The moments of scheduled work at which a fault can strike without a command. A place has one of them as its `command`. */
const MOMENTS = {
  "(start)": "At its start",
  "(between ticks)": "Some time before a tick",
  "(tick)": "Just before a tick",
};
export type Moment = keyof typeof MOMENTS;

/** One command of a run: the nth of its kind that a process sent. */
export const commandPlaceSchema = z.strictObject({
  process: z.string(),
  /** The command without ids and values: `SET lock:*`, `EVAL 3f2a9c`, `POST pay.example/charges`. */
  command: z.string(),
  nth: z.int().positive(),
});

/** The events that are no faults, but can race with a worker's step. Each has the clause that describes it. */
export const ORDINARY_EVENTS = { "add-job": "a job was added", "start-worker": "another worker started" };
export type OrdinaryEvent = keyof typeof ORDINARY_EVENTS;
export const ORDINARY_EVENTS_TEST = "adding a job or starting a worker at each step";

export const commandFaultSchema = z.strictObject({
  name: z.enum(COMMAND_FAULTS),
  at: commandPlaceSchema,
  /** How long it lasts. For `worker-clock`: the step, which may be negative. */
  ms: z.number().optional(),
  /** For `worker-kill`. True: the command never leaves the process. */
  isBefore: z.boolean().optional(),
  /** For `delay-request` at a statement that commits by itself. True: it does its writes at once, and only its commit is late. */
  isInside: z.boolean().optional(),
  /** For `delay-request` in a scenario: the statement is paused after it has locked this many rows. */
  afterRows: z.int().positive().optional(),
  /** For `delay-request` and `delay-reply`: the step is held until this event has happened, and for `ms` after it. */
  meanwhile: z.enum(Object.keys(ORDINARY_EVENTS) as OrdinaryEvent[]).optional(),
  /** How often it strikes: at this command, and at the next ones of its kind in the same process. Default: once. */
  times: z.int().min(2).optional(),
  /** For `postgres-restart`. True: the port is closed for the first half of the time. Without it, each login is answered with 57P03. */
  closesPort: z.boolean().optional(),
});

export type CommandPlace = z.infer<typeof commandPlaceSchema>;
export type CommandFault = z.infer<typeof commandFaultSchema>;

/** A fault that is not aimed yet. */
export type FaultVariant = Omit<CommandFault, "at">;

const lengthOf = (ms: number): string => (ms < 1_000 ? `${Math.round(ms)} ms` : `${Number((ms / 1_000).toFixed(2))} s`);

/** What happens to the sender of the command, as the rest of a sentence: `was paused for 2 s`. */
export function effectOf({
  name,
  ms = 0,
  isBefore = false,
  isInside = false,
  afterRows,
  meanwhile,
}: FaultVariant): string {
  if (meanwhile)
    return `${ORDINARY_EVENTS[meanwhile]} before the ${name === "delay-reply" ? "reply" : "command"} arrived`;
  if (afterRows !== undefined) return `the statement was paused after row ${afterRows}`;
  return SEARCH_FAULTS[name].effect({ length: lengthOf(Math.abs(ms)), isBack: ms < 0, isBefore, isInside });
}

/** The fault in the fault language, without its place: `redis-kill(emptied=no, for=30ms)`. Without `ms`, it has no length. */
export function writeFault({ name: short, ms }: FaultVariant): string {
  const { name = short, parameters = [], ms: length } = SEARCH_FAULTS[short].written;
  const all = length === undefined || ms === undefined ? parameters : [...parameters, `${length}=${ms}ms`];
  return all.length === 0 ? name : `${name}(${all.join(", ")})`;
}

/** The same, after the search's own name if that is another one: `lose-reply as reset-after-apply`. */
export const nameFault = (fault: FaultVariant): string =>
  `${SEARCH_FAULTS[fault.name].written.name ? `${fault.name} as ` : ""}${writeFault(fault)}`;

/** What becomes of the command at which the fault strikes. Undefined: it passes. */
export function fateOfCommand({ name, isBefore }: FaultVariant, isToRedis: boolean): "lost" | "unanswered" | undefined {
  const fate = isBefore ? "lost" : SEARCH_FAULTS[name].command;
  if (fate !== "lost if for Redis") return fate;
  return isToRedis ? "lost" : undefined;
}

/** The same for a fault at a moment, as a whole clause. Undefined: this fault needs a command. */
export function describeAtMoment({ name, at: { process }, ms = 0 }: CommandFault): string | undefined {
  const length = lengthOf(Math.abs(ms));
  const ofProcess = `${process} ${effectOf({ name, ms })}`;
  const clauses: Partial<Record<CommandFaultName, string>> = {
    "worker-kill": `${process} was killed`,
    "worker-clock": `${process} had its clock set ${length} ${ms < 0 ? "behind" : "ahead"}`,
    "worker-terminate": ofProcess,
    "worker-stop": ofProcess,
    partition: ofProcess,
    "redis-kill": `Redis went down for ${length}`,
    "postgres-restart": `PostgreSQL went down for ${length}`,
  };
  return clauses[name];
}

/** The fault as a sentence. @param place the line of code that sent the command */
export function describeFault(fault: CommandFault, place?: string): string {
  const { process, command, nth } = fault.at;
  if (Object.hasOwn(MOMENTS, command)) return `${MOMENTS[command as Moment]}, ${describeAtMoment(fault)}.`;
  const again = fault.times ? ` This happened ${fault.times} times in a row.` : "";
  return `${process} sent ${command}${nth === 1 ? "" : ` (no. ${nth})`}${place ? ` at ${place}` : ""}, and ${effectOf(fault)}.${again}`;
}
