// What a lock leaves behind in long use, and how its waiters fare.
import { z } from "zod";
import { sourceExcerptSchema } from "./common-schema.ts";

export const LEAKED_RESOURCES = ["keys", "timers", "listeners", "connections", "heap"] as const;

/** The kinds of call that the leak test makes. */
const CALL_KINDS = ["success", "throw", "wait", "refusal", "long job", "same name", "error", "reconnect"] as const;

/** Something that never ends by itself, and that grows with the number of calls. */
const leakSchema = z.object({
  resource: z.enum(LEAKED_RESOURCES),
  /** What was counted. Members and scripts count as keys, subscriptions as listeners, and open files as connections. */
  what: z.enum([...LEAKED_RESOURCES, "members", "scripts", "subscriptions", "files", "threads"]),
  /** The calls that leak. Absent in a long run, which counts jobs. */
  kind: z.enum([...CALL_KINDS, "mixed"]).optional(),
  /** How many each call leaves. For the heap, in bytes. */
  perCall: z.number(),
  /** How many were added during how many calls. */
  grewBy: z.number(),
  calls: z.int(),
  /** The Redis command that made most of them, with the pattern of its key: `SET audit:*`. */
  command: z.string().optional(),
  /** The `file:line` that made most of them. */
  place: z.string().optional(),
  source: sourceExcerptSchema.optional(),
  /** The estimated size of one in Redis. */
  bytes: z.number().optional(),
});

/** Keys that outlive their call on purpose: counters, and keys with a TTL. They are no leak, but cost memory. */
const keptKeysSchema = z.object({
  pattern: z.string(),
  perCall: z.number(),
  /** The estimated size of one in Redis. */
  bytes: z.number(),
  /** Absent for a counter. */
  ttlMs: z.number().optional(),
});

const leakTestSchema = z.object({
  arm: z.string(),
  /** The successful or refused calls in virtual time. */
  calls: z.int(),
  /** The load for which the time until a limit is given. */
  callsPerMinute: z.number(),
  found: z.array(leakSchema),
  kept: z.array(keptKeysSchema),
  /** The longest timer that a call left, and that ended by itself. */
  longestTimerMs: z.number().optional(),
  /** The patterns of keys without a TTL whose old members the lock removes. */
  trimmed: z.array(z.string()).optional(),
  /** What was not tested, each with its reason. */
  gaps: z.array(z.string()),
  /** Set if the test could not decide. */
  doubt: z.string().optional(),
  /** Set if the lock worked at first, and then no longer gave out a free key. It says after which calls. */
  exhaustion: z.string().optional(),
  /** The command with which a call reads all keys of the database, and how often it does. */
  scan: z.object({ command: z.string(), perCall: z.number() }).optional(),
  hasWatchedHeap: z.boolean().optional(),
  /** The resources whose growth a long run has judged. */
  inLongRun: z.array(z.enum(LEAKED_RESOURCES)).optional(),
});

/** Measured in virtual time, for a lock whose acquire waits for a busy key. */
const waiterFiguresSchema = z.object({
  arm: z.string(),
  /** The commands that one waiter sends while the key stays busy. */
  commandsPerSecond: z.number(),
  /** The share of grants that went to a caller although another had waited for longer. */
  overtakingShare: z.number().optional(),
  longestWaitMs: z.number().optional(),
  /** The commands of all callers for each grant, if a crowd asks for one key at once. */
  commandsPerGrant: z.number().optional(),
  /** Set if a waiter expected a notification, and slept although the key was free. */
  lostWakeUp: z
    .object({
      /** The command with which the waiter asked for notifications. */
      command: z.string(),
      /** How long the key was free. */
      sleptMs: z.number(),
      hasGivenUp: z.boolean(),
      /** `race`: a single waiter asked just before the release. `crowd`: several waited. */
      situation: z.enum(["race", "crowd"]),
    })
    .optional(),
});

/** The fields of the results of `lock` and `explore --lock`. Each has an entry for each lock that was measured. */
export const longUseFields = {
  leaks: z.array(leakTestSchema).optional(),
  waiters: z.array(waiterFiguresSchema).optional(),
} as const;

export type Leak = z.infer<typeof leakSchema>;
export type CallKind = (typeof CALL_KINDS)[number];
export type KeptKeys = z.infer<typeof keptKeysSchema>;
export type LeakTest = z.infer<typeof leakTestSchema>;
export type WaiterFigures = z.infer<typeof waiterFiguresSchema>;

/** How much of a resource each call leaks on its worst path: 0 without a leak, and undefined if it was not counted. */
export function readLeakPerCall(test: LeakTest | undefined, resource: Leak["resource"]): number | undefined {
  const rates = test?.found.flatMap((leak) => (leak.resource === resource ? leak.perCall : [])) ?? [];
  if (rates.length > 0) return Math.max(...rates);
  const isSimulated = resource === "heap" ? test?.hasWatchedHeap : test?.calls && !test.doubt && !test.exhaustion;
  return isSimulated || test?.inLongRun?.includes(resource) ? 0 : undefined;
}
