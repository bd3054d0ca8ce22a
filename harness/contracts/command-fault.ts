import { z } from "zod";

/** The faults that a search aims at commands. Each has the name and the meaning that it has in the fault language. */
export const COMMAND_FAULTS = [
  "worker-kill",
  "worker-stop",
  "delay-request",
  "delay-reply",
  "lose-reply",
  "reset",
  "worker-terminate",
  "partition",
  "redis-kill",
  "redis-restart",
  "redis-failover",
  "worker-clock",
] as const;

/** All faults of the search of a lock. `--skip-faults` takes these names. */
export const LOCK_SEARCH_FAULTS = [
  ...COMMAND_FAULTS,
  ...(["error-reply", "reset-after-apply", "latency", "redis-pause", "redis-oom", "redis-script-flush"] as const),
] as const;

export type LockSearchFaultName = (typeof LOCK_SEARCH_FAULTS)[number];

export type CommandFaultName = (typeof COMMAND_FAULTS)[number];

/** One command of a run: the nth of its kind that a process sent. */
export const commandPlaceSchema = z.strictObject({
  process: z.string(),
  /** The command without ids and values: `SET lock:*`, `EVAL 3f2a9c`, `POST pay.example/charges`. */
  command: z.string(),
  nth: z.int().positive(),
});

export const commandFaultSchema = z.strictObject({
  name: z.enum(COMMAND_FAULTS),
  at: commandPlaceSchema,
  /** How long it lasts. For `worker-clock`: the step, which may be negative. */
  ms: z.number().optional(),
  /** For `worker-kill`. True: the command never leaves the process. */
  isBefore: z.boolean().optional(),
});

export type CommandPlace = z.infer<typeof commandPlaceSchema>;
export type CommandFault = z.infer<typeof commandFaultSchema>;

/** A fault that is not aimed yet. */
export type FaultVariant = Omit<CommandFault, "at">;

const lengthOf = (ms: number): string => (ms < 1_000 ? `${Math.round(ms)} ms` : `${Number((ms / 1_000).toFixed(2))} s`);

/** What happens to the sender of the command, as the rest of a sentence: `was paused for 2 s`. */
export function effectOf({ name, ms = 0, isBefore }: FaultVariant): string {
  const length = lengthOf(Math.abs(ms));
  const effects: Record<CommandFaultName, string> = {
    "worker-kill": isBefore ? "was killed before the command left" : "was killed before the reply came",
    "worker-stop": `was paused for ${length}`,
    "delay-request": `the command arrived ${length} late`,
    "delay-reply": `the reply came ${length} late`,
    "lose-reply": "the command was carried out, but the connection broke before the reply",
    reset: "the connection broke before the command arrived",
    "worker-terminate": "got SIGTERM",
    partition: `was cut off from the network for ${length}`,
    "redis-kill": `Redis went down for ${length} before the command arrived`,
    "redis-restart": "Redis answered, and restarted with its keys",
    "redis-failover": "Redis answered, and failed over to a replica that lacked this command",
    "worker-clock": `its clock stepped ${ms < 0 ? "back" : "forward"} by ${length}`,
  };
  return effects[name];
}

/** The fault as a sentence. */
export function describeFault(fault: CommandFault): string {
  const { process, command, nth } = fault.at;
  return `${process} sent ${command}${nth === 1 ? "" : ` (no. ${nth})`}, and ${effectOf(fault)}.`;
}
