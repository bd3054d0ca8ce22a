// The interfaces of the oracles. An oracle is a named correctness check, such as LOST-UPDATE, and its name is the
// failure's code in reports.

import type { OracleName, Stamp } from "../../contracts/crdt-adapter.ts";
import type { Field } from "../../contracts/crdt-fields.ts";

/**
 * When a check runs.
 * - `step`: after every step, on the affected replica.
 * - `end`: once per schedule, around the final exchange.
 * - `deep`: like `end`, but slow, so only in a seeded sample of schedules, while shrinking, and with `--zoo` or
 *   `--oracles all`.
 */
type Tier = "step" | "end" | "deep";

/** The checks that apply only to `defineReplicas` applications, and not to CRDT adapters. */
export type AppOracleName =
  | "LATE-JOINER"
  | "SYNC-CHANGED"
  | "LOST-DURING-SYNC"
  | "LATER-WRITE-LOST"
  | "STALE-STATE"
  | "FUTURE-STAMP"
  | "VIEW-CHECK"
  | "CALM-RUN"
  | "CONCURRENT-LOSS"
  | "REST-CHECK";

export interface Oracle {
  name: OracleName | AppOracleName | "QUADRATIC-STATE";
  /** A short description that fits every failure of this check. Report headings print it after the CRDT's name. */
  title: string;
  tier: Tier;
  /** What the oracle looks for, in one sentence without a full stop. */
  summary: string;
}

/** A failed check, with the expected and the actual result formatted for the report. */
export interface Violation {
  expected: string;
  actual: string;
  /** The name of the CRDT field in which the expected and actual values differ. */
  about?: string | undefined;
}

/** A violation, with the region in which it was found. */
export interface LawViolation extends Violation {
  region: number;
}

export interface EndViolation extends LawViolation {
  /** The index of the other region, whose value differs from that of `region`. */
  comparedWith?: number;
}

/**
 * Classifies a mismatch between a replica's value and the reference model, for example as a lost update or a double
 * count.
 */
export interface ValueOracle extends Oracle {
  explains(mismatch: Mismatch): boolean;
}

/** Judges one update of a hybrid logical clock. */
export interface ClockOracle extends Oracle {
  judge(facts: ClockFacts): Violation | undefined;
}

/** A check that compares all replicas with each other at the end of a schedule. */
export interface EndOracle extends Oracle {
  judge(facts: EndFacts): EndViolation | undefined;
}

/** An operation that the replica has applied to the register, counter, list or set element whose value is wrong. */
export interface KnownOperation {
  /** What was written, added or inserted; ABSENT for a deletion. */
  value: unknown;
  /** The amount by which the operation changed a counter. */
  amount: number;
  /** True for a remove, a reset or an erase. */
  removal: boolean;
  /** True if the replica has applied no operation that overwrites or removes this one. */
  live: boolean;
}

export interface Mismatch {
  type: Field["type"];
  /**
   * The replica's actual value: a register's value, a counter's sum, a list, or ABSENT. For a set element, whether it
   * is present.
   */
  shown: unknown;
  /** The values that would be correct. A register with concurrent writes can have several. */
  expected: readonly unknown[];
  known: readonly KnownOperation[];
  /** True if a list or set contains a duplicate item. */
  repeated: boolean;
}

export interface ClockFacts {
  act: "operation" | "receive" | "load";
  /** True if the hybrid logical clock must advance, because a register write needs a unique timestamp. */
  mustAdvance: boolean;
  wallMs: number;
  before: Stamp;
  after: Stamp;
  /** The hybrid logical clock timestamp of the received message, if any. */
  remote: Stamp | undefined;
  /** The error code with which the replica rejected the operation or message. Undefined if it was accepted. */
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
  /** The replica's value before the second round of the final exchange. That round must not change the value. */
  valueBefore: unknown;
  state: unknown;
  stateBefore: unknown;
  version: unknown;
  tombstones: number | undefined;
}
