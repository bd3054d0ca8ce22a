import { z } from "zod";
import type { HistoryEvent, HistoryHeader, Operation, Phase } from "./history.ts";

export const OPERATIONS = [
  "arrive",
  "deliver",
  "acquire",
  "look",
  "extend",
  "lost",
  "effect",
  "ack",
  "release",
  "skip",
  "queue",
  "fault",
  "worker",
  "round",
  "sample",
  "reference",
  "witness",
  "trace",
  "tally",
] as const satisfies readonly Operation[];

export const PHASES = ["invoke", "ok", "fail", "info"] as const satisfies readonly Phase[];

/** One event. Unknown fields are allowed, since a newer version may have written the history. */
export const historyEventSchema = z.looseObject({
  atNs: z.int(),
  round: z.int(),
  arm: z.string(),
  op: z.enum(OPERATIONS),
  phase: z.enum(PHASES),
  worker: z.int(),
  incarnation: z.int().optional(),
  wallMs: z.number().optional(),
  execution: z.string().optional(),
  key: z.string().optional(),
  job: z.string().optional(),
  attempt: z.int().optional(),
  token: z.string().optional(),
  fencingToken: z.number().optional(),
  validUntilMs: z.number().optional(),
  outcome: z.string().optional(),
  error: z.string().optional(),
  detail: z.record(z.string(), z.unknown()).optional(),
});

export const historyHeaderSchema = z.looseObject({
  schema: z.literal("harness.history/1"),
  runId: z.string(),
  startedAt: z.iso.datetime(),
  startedAtMonotonicNs: z.string().regex(/^\d+$/),
  events: z.int().optional(),
}) satisfies z.ZodType<HistoryHeader>;

// This does not compile if the schema and the contract differ in a name or a type.
type Known = Pick<z.infer<typeof historyEventSchema>, keyof HistoryEvent>;
type SchemaMatchesContract = [HistoryEvent] extends [Known] ? true : never;
const matches: SchemaMatchesContract = true;
void matches;
