// A fault that is aimed at one command: its stored form, and its description.
import { z } from "zod";
import { COMMAND_FAULTS, type CommandFaultName, SEARCH_FAULTS } from "./search-faults.ts";

/** All faults of the search of a lock, by their names in the fault language. `--skip-faults` takes these names. */
export const LOCK_SEARCH_FAULTS = [
  ...(["worker-kill", "worker-stop", "delay-request", "delay-reply", "lose-reply", "reset"] as const),
  ...(["worker-terminate", "partition", "redis-kill", "redis-restart", "redis-failover", "worker-clock"] as const),
  ...(["error-reply", "reset-after-apply", "latency", "redis-pause", "redis-oom", "redis-script-flush"] as const),
] as const;

export type LockSearchFaultName = (typeof LOCK_SEARCH_FAULTS)[number];

/** The property of a simulation that its processes do not spin. Only virtual time can check it. */
export const NO_BUSY_LOOP = "no busy loop";

/**
 * The moments of scheduled work at which a fault can strike without a command. A place has one of them as its
 * `command`.
 */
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
export const ORDINARY_EVENTS = {
  "add-job": "a job was added",
  "start-worker": "another worker started",
  "start-busy-worker": "another worker started and got a new job",
};
export type OrdinaryEvent = keyof typeof ORDINARY_EVENTS;
export const ORDINARY_EVENTS_TEST = "adding a job or starting a worker at each step";

export const commandFaultSchema = z.strictObject({
  name: z.enum(COMMAND_FAULTS),
  at: commandPlaceSchema,
  /** How long it lasts. For `worker-clock`: the step, which may be negative. */
  ms: z.number().optional(),
  /** For `worker-kill`. True: the command never leaves the process. */
  isBefore: z.boolean().optional(),
  /**
   * For `delay-request` at a statement that commits by itself. True: it does its writes at once, and only its commit is
   * late.
   */
  isInside: z.boolean().optional(),
  /** For `delay-request` in a scenario: the statement is paused after it has locked this many rows. */
  afterRows: z.int().positive().optional(),
  /** For `delay-request` and `delay-reply`: the step is held until this event has happened, and for `ms` after it. */
  meanwhile: z.enum(Object.keys(ORDINARY_EVENTS) as OrdinaryEvent[]).optional(),
  /** How often it strikes: at this command, and at the next ones of its kind in the same process. Default: once. */
  times: z.int().min(2).optional(),
  /**
   * For `postgres-restart`. True: the port is closed for the first half of the time. Without it, each login is answered
   * with 57P03.
   */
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

/**
 * The fault in the fault language, without its place: `redis-kill(emptied=no, for=30ms)`. Without `ms`, it has no
 * length.
 */
export function writeFault({ name, ms }: FaultVariant): string {
  const [bare, ...fixed] = name.split(/[()]/).filter(Boolean);
  const { parameters = [], ms: length } = SEARCH_FAULTS[name].written;
  const all = [...fixed, ...parameters, ...(length === undefined || ms === undefined ? [] : [`${length}=${ms}ms`])];
  return all.length === 0 ? name : `${bare}(${all.join(", ")})`;
}

/** What happens in a fault at a moment, as a whole clause. Undefined: this fault needs a command. */
export function describeAtMoment({ name, at: { process }, ms = 0 }: CommandFault): string | undefined {
  const length = lengthOf(Math.abs(ms));
  const ofProcess = `${process} ${effectOf({ name, ms })}`;
  const clauses: Partial<Record<CommandFaultName, string>> = {
    "worker-kill": `${process} was killed`,
    "worker-clock": `${process} had its clock set ${length} ${ms < 0 ? "behind" : "ahead"}`,
    "worker-terminate": ofProcess,
    "worker-stop": ofProcess,
    partition: ofProcess,
    "redis-kill(emptied=no)": `Redis went down for ${length}`,
    refuse: `Redis went down for ${length}`,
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
