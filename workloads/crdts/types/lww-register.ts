import {
  compareTimestamps,
  DEFAULT_MAX_DRIFT_MS,
  driftMs,
  initialHlc,
  joinHlc,
  type Timestamp,
  tickHlc,
} from "./hlc.ts";
import { type PureType, pureAdapter } from "./pure-adapter.ts";

/**
 * A register in which the write with the greater timestamp wins. Of two concurrent writes, the clocks decide which
 * one is lost. A deletion is a write, too, and has a timestamp. Without one, it would lose against older writes that
 * arrive later.
 * Source: M. Shapiro, N. Preguiça, C. Baquero, M. Zawirski: A comprehensive study of CRDTs (INRIA RR-7506, 2011),
 * 3.2.1.
 */
export interface Register<Value = unknown> {
  readonly value: Value | undefined;
  readonly timestamp: Timestamp;
  /** Whether the register's last write was a deletion, in which case `value` is undefined. */
  readonly deleted: boolean;
}

export function writeRegister<Value>(value: Value, timestamp: Timestamp): Register<Value> {
  return { value, timestamp, deleted: false };
}

export function deleteRegister<Value>(timestamp: Timestamp): Register<Value> {
  return { value: undefined, timestamp, deleted: true };
}

/** The register with the greater timestamp. */
export function laterRegister<Value>(a: Register<Value>, b: Register<Value>): Register<Value> {
  return compareTimestamps(a.timestamp, b.timestamp) >= 0 ? a : b;
}

/** Merges two registers by keeping the one with the greater timestamp. If one is undefined, returns the other. */
export function mergeRegisters<Value>(
  a: Register<Value> | undefined,
  b: Register<Value> | undefined,
): Register<Value> | undefined {
  if (a === undefined) return b;
  return b === undefined ? a : laterRegister(a, b);
}

interface ClockedRegister {
  readonly register: Register | undefined;
  /** The state of the hybrid logical clock. */
  readonly clock: Timestamp;
}

const lwwRegisterType: PureType<ClockedRegister> = {
  name: "lww-register",
  fields: [{ name: "value", type: "register", conflict: "lww" }],
  hlc: { maxDriftMs: DEFAULT_MAX_DRIFT_MS, messageStamp: ({ clock }) => clock },
  initial: ({ id }) => ({ register: undefined, clock: initialHlc(id) }),
  apply({ clock: last }, { kind, value }, context) {
    const clock = tickHlc(last, context.clock.now());
    return { register: kind === "delete" ? deleteRegister(clock) : writeRegister(value, clock), clock };
  },
  message: (state) => state,
  receive({ register, clock }, theirs, context) {
    const wallMs = context.clock.now();
    if (driftMs(theirs.clock, wallMs) > DEFAULT_MAX_DRIFT_MS) return "CLOCK_DRIFT";
    return { register: mergeRegisters(register, theirs.register), clock: joinHlc(clock, theirs.clock, wallMs) };
  },
  show: ({ register }) => (register === undefined || register.deleted ? {} : { value: register.value }),
  essence: ({ register }) => register,
  stamp: ({ clock }) => clock,
};

export const createAdapter = () => pureAdapter(lwwRegisterType);
