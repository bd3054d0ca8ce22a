import type { OracleName, Stamp } from "../../contracts/crdt-adapter.ts";
import type { Field } from "../../contracts/crdt-fields.ts";

/**
 * - `step`: after every step, for the replica that was touched.
 * - `end`: once per schedule, around the final exchange.
 * - `deep`: as `end`, in a seeded few of the schedules, while shrinking, in the zoo and with `--oracles all`.
 */
type Tier = "step" | "end" | "deep";

/** Only applications have these oracles. */
export type AppOracleName =
  | "LATE-JOINER"
  | "SYNC-CHANGED"
  | "LOST-DURING-SYNC"
  | "VIEW-CHECK"
  | "CALM-RUN"
  | "CONCURRENT-LOSS"
  | "REST-CHECK";

export interface Oracle {
  name: OracleName | AppOracleName;
  /** What broke, in a few words that fit all failures of this oracle. In titles, they follow the name of the data type. */
  title: string;
  tier: Tier;
  /** What the oracle looks for, in one sentence without a full stop. */
  summary: string;
}

/** What is wrong, in words and values ready to print. */
export interface Violation {
  expected: string;
  actual: string;
  /** The field in which two values differ. */
  about?: string | undefined;
}

/** A violation, with the region in which it was found. */
export interface LawViolation extends Violation {
  region: number;
}

export interface EndViolation extends LawViolation {
  /** The region that shows something else. */
  comparedWith?: number;
}

/** Names a difference between what a replica shows and what follows from the operations that it knows. */
export interface ValueOracle extends Oracle {
  explains(mismatch: Mismatch): boolean;
}

/** Judges one update of a hybrid logical clock. */
export interface ClockOracle extends Oracle {
  judge(facts: ClockFacts): Violation | undefined;
}

/** Judges all replicas at once. */
export interface EndOracle extends Oracle {
  judge(facts: EndFacts): EndViolation | undefined;
}

/** An operation on the cell in question that the replica knows. */
export interface KnownOperation {
  /** What was written, added or inserted; ABSENT for a deletion. */
  value: unknown;
  /** Delta of a counter. */
  amount: number;
  /** True for a remove, a reset or an erase. */
  removal: boolean;
  /** No known operation dominates this operation. */
  live: boolean;
}

export interface Mismatch {
  type: Field["type"];
  /** What the replica shows in this cell: ABSENT, a value, a sum or a list. For an element of a set: whether it is present. */
  shown: unknown;
  /** The allowed values. A register can have several. */
  expected: readonly unknown[];
  known: readonly KnownOperation[];
  /** A list or a set shows something twice. */
  repeated: boolean;
}

export interface ClockFacts {
  act: "operation" | "receive" | "load";
  /** The operation writes a register and must have a stamp of its own. */
  mustAdvance: boolean;
  wallMs: number;
  before: Stamp;
  after: Stamp;
  /** The stamp that came with the message, if any. */
  remote: Stamp | undefined;
  /** The code of the refusal. Undefined: the operation or the message was accepted. */
  refusal: string | undefined;
  maxDriftMs: number;
}

export interface EndFacts {
  moment: "before the exchange" | "after the exchange" | "after the second round" | "after the collection";
  replicas: readonly EndReplica[];
}

export interface EndReplica {
  id: string;
  value: unknown;
  /** The value before the second round of the final exchange. */
  valueBefore: unknown;
  state: unknown;
  stateBefore: unknown;
  version: unknown;
  tombstones: number | undefined;
}
