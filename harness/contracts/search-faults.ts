// The table of the faults that a search can inject. Each tested Node process loads this file, so it imports nothing:
// zod is slow to load.

/** How long Redis refuses connections in a restart or a failover. */
export const DOWN_MS = 100;
/** After SIGTERM, a process has this long before SIGKILL, as in Docker. */
export const GRACE_MS = 10_000;

/**
 * What a command is: one for Redis, a write, a write that needs memory, a call of a script by its hash, a write to a
 * server that has replicas, a statement for PostgreSQL, one that reads or writes a table or commits, or a request to
 * the receiver of `--effect-http`.
 */
export type CommandTrait = "redis" | "write" | "memory" | "hash" | "replicated" | "postgres" | "table" | "effect";

/** A fault of a simulation's search. */
export interface SearchFault {
  /**
   * What the search tries: each of its lengths, the shortest and the longest, the longest forward and back, or both
   * sides of the command. Absent: one variant.
   */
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
  /**
   * True: only `harness app` tries it by default. A simulation must name it, so that its seeds draw what they always
   * drew.
   */
  isOptional?: true;
  /** What happens to the sender of the command, as the rest of a sentence. */
  effect(variant: { length: string; isBack: boolean; isBefore: boolean; isInside?: boolean }): string;
  /**
   * The parameters that the search chooses, in the fault language. `ms` names the one that takes the length or the
   * step.
   */
  written: { parameters?: readonly string[]; ms?: string };
  /** True if a fault plan has no fault of this name. */
  isOnlyInSearch?: true;
  /**
   * The fault as a clause, as in "A job is lost if Redis is out of memory". With it, `harness app --virtual
   * --only-faults` accepts a fault that has no row in the table of situations.
   */
  when?: string;
}

/**
 * A name here means what it means in a fault plan. A search chooses only the moment and the parameters. A server fault
 * that `AimedFaults` does not implement is injected as a plan would inject it. Add new entries last: the order decides
 * what a seed draws.
 */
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
  "reset-after-apply": {
    command: "unanswered",
    effect: () => "the command was executed, but the connection broke before the reply",
    written: {},
  },
  reset: {
    // As in a real run, every request reaches the receiver. The jobs of --bullmq get one attempt, so a lost request
    // would always lose a job.
    spares: "effect",
    command: "lost",
    effect: () => "the connection broke before the command arrived",
    written: { parameters: ["for=1ms"] },
  },
  "worker-terminate": { effect: () => "got SIGTERM", written: { parameters: [`grace=${GRACE_MS / 1_000}s`] } },
  partition: {
    varies: "length",
    effect: ({ length }) => `was cut off from the network for ${length}`,
    written: { ms: "for" },
  },
  "redis-kill(emptied=no)": {
    refusesConnections: true,
    varies: "length",
    command: "lost if for Redis",
    effect: ({ length }) => `Redis went down for ${length} before the command arrived`,
    written: { ms: "for" },
    when: "Redis is down for a while",
  },
  "redis-restart": {
    refusesConnections: true,
    effect: () => "Redis answered, and restarted with its keys",
    written: {},
  },
  "redis-failover": {
    refusesConnections: true,
    losesWrite: true,
    effect: () => "Redis answered, and failed over to a replica that lacked this command",
    written: { parameters: ["lag=1ms"] },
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
    when: "Redis is out of memory",
  },
  "redis-read-only": {
    varies: "extremes",
    needs: "write",
    effect: ({ length }) => `Redis was a replica (READONLY) for ${length}`,
    written: { ms: "for" },
    when: "Redis is read-only",
  },
  "redis-loading": {
    varies: "extremes",
    needs: "redis",
    command: "lost",
    effect: ({ length }) => `Redis restarted before the command arrived, and loaded its keys (LOADING) for ${length}`,
    written: { ms: "for" },
  },
  "redis-script-flush": { needs: "hash", effect: () => "Redis had forgotten its scripts (NOSCRIPT)", written: {} },
  "reset-handshake": {
    needs: "redis",
    command: "lost",
    effect: () => "its connections broke before the command arrived, and the next ones were reset in their handshake",
    written: { parameters: [`for=${DOWN_MS}ms`] },
  },
  "replica-lag": {
    varies: "length",
    needs: "replicated",
    effect: ({ length }) => `the replicas fell behind for ${length}`,
    written: { ms: "for" },
    isOnlyInSearch: true,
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
    isOnlyInSearch: true,
  },
  "postgres-cancel": {
    isOptional: true,
    needs: "table",
    effect: () => "the statement was cancelled (57014), as after a statement_timeout",
    written: {},
    isOnlyInSearch: true,
  },
  "postgres-conflict": {
    isOptional: true,
    needs: "table",
    effect: () => "the statement failed with a serialization failure (40001)",
    written: {},
    isOnlyInSearch: true,
  },
  "close-handshake": {
    isOptional: true,
    needs: "redis",
    command: "lost",
    effect: () => "its connections broke before the command arrived, and the next ones were closed in their handshake",
    written: {},
    isOnlyInSearch: true,
  },
  "managed-failover(old=closed)": {
    isOptional: true,
    needs: "redis",
    effect: () =>
      "Redis failed over without changing its address: open connections got UNBLOCKED or READONLY, and were closed",
    written: {},
  },
  "managed-failover": {
    isOptional: true,
    needs: "redis",
    effect: () =>
      "Redis failed over without changing its address: open connections stayed on the demoted primary (READONLY)",
    written: {},
  },
  refuse: {
    isOptional: true,
    refusesConnections: true,
    varies: "length",
    command: "lost if for Redis",
    effect: ({ length }) => `Redis went down for ${length} before the command arrived`,
    written: { ms: "for" },
  },
  "redis-misconf": {
    isOptional: true,
    varies: "extremes",
    needs: "write",
    effect: ({ length }) => `Redis could not write to its disk (MISCONF) for ${length}`,
    written: { ms: "for" },
    when: "Redis cannot write to its disk",
  },
} satisfies Record<string, SearchFault>;

export type CommandFaultName = keyof typeof table;
export const SEARCH_FAULTS: Readonly<Record<CommandFaultName, SearchFault>> = table;
export const COMMAND_FAULTS = Object.keys(table) as readonly CommandFaultName[];

/** The names that searches used before 0.12, when they meant something else than in a fault plan. */
export const RENAMED_FAULTS: ReadonlyMap<unknown, CommandFaultName> = new Map([
  ["lose-reply", "reset-after-apply"],
  ["redis-kill", "redis-kill(emptied=no)"],
  ["managed-failover-closed", "managed-failover(old=closed)"],
]);

/** The error message for an old name. Undefined for any other value. */
export const describeRenamedFault = (name: unknown): string | undefined =>
  RENAMED_FAULTS.has(name)
    ? `the fault that searches called ${name} is now ${RENAMED_FAULTS.get(name)}, as in a fault plan`
    : undefined;

/** What becomes of the command at which the fault strikes. Undefined: it passes. */
export function fateOfCommand(
  { name, isBefore }: { name: CommandFaultName; isBefore?: boolean | undefined },
  isToRedis: boolean,
): "lost" | "unanswered" | undefined {
  const fate = isBefore ? "lost" : SEARCH_FAULTS[name].command;
  if (fate !== "lost if for Redis") return fate;
  return isToRedis ? "lost" : undefined;
}
