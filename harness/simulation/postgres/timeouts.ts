import type { TransactionStmt, VariableSetStmt } from "libpg-query";
import { parseSql } from "../../postgres/parser.ts";

/**
 * The PostgreSQL timeouts that are enforced with virtual timers. The server would measure them in real time, so it
 * receives them under inert names.
 */
export const TIMEOUT_NAMES = [
  "statement_timeout",
  "lock_timeout",
  "idle_in_transaction_session_timeout",
  "idle_session_timeout",
  "transaction_timeout",
  "deadlock_timeout",
] as const;

export type TimeoutName = (typeof TIMEOUT_NAMES)[number];

export const ANY_TIMEOUT = TIMEOUT_NAMES.join("|");
export const DEFAULT_DEADLOCK_MS = 1_000;
export const isTimeoutName = (name: string): name is TimeoutName => TIMEOUT_NAMES.includes(name as TimeoutName);

const UNITS_MS: Readonly<Record<string, number>> = { d: 864e5, h: 36e5, min: 6e4, s: 1e3, ms: 1, us: 1e-3 };
const LONGEST_MS = 2 ** 31 - 1;

/** Parses a timeout setting such as `1.5s`. Returns undefined if PostgreSQL would reject the value. */
export function parseTimeoutMs(value: string): number | undefined {
  const [, number, unit = "ms"] = /^\s*(\S+?)\s*(us|ms|s|min|h|d)?\s*$/.exec(value) ?? [];
  const ms = Math.round(Number(number) * UNITS_MS[unit]!);
  return ms >= 0 && ms <= LONGEST_MS ? ms : undefined;
}

/** Formats a timeout as SHOW does, in the largest unit that divides it evenly: 5,000 ms is `5s`. */
export function formatTimeout(ms: number): string {
  const [unit, unitMs] = Object.entries(UNITS_MS).find(([, size]) => ms % size === 0)!;
  return ms === 0 ? "0" : `${ms / unitMs}${unit}`;
}

/** Returns a SET statement's value as text, or an empty string unless it is a single constant. */
export function readSetValue({ args = [] }: VariableSetStmt): string {
  const [value] = args;
  if (args.length !== 1 || !value || !("A_Const" in value)) return "";
  const { sval, fval, ival } = value.A_Const;
  return sval ? (sval.sval ?? "") : (fval?.fval ?? String(ival?.ival ?? 0));
}

/** A cheap pre-filter: SQL that does not match cannot change a timeout, and is not parsed. */
const MAY_CHANGE_TIMEOUTS = /_timeout|\b(reset|discard|savepoint|release|rollback)\b/i;

type Values = Partial<Record<TimeoutName, number>>;

/**
 * Tracks one connection's timeout settings through transactions and savepoints. Values are in ms, and 0 disables a
 * timeout.
 */
export class Timeouts {
  private readonly atStart: Values = { deadlock_timeout: DEFAULT_DEADLOCK_MS };
  private committed: Values = {};
  /** The timeouts that the open transaction has set: `pending` with SET, and `local` with SET LOCAL. */
  private pending: Values = {};
  private local: Values = {};
  private readonly savepoints: { name: string | undefined; pending: Values; local: Values }[] = [];
  private readonly onSet: (ms: number) => void;

  constructor(onSet: (ms: number) => void) {
    this.onSet = onSet;
  }

  get(name: TimeoutName): number {
    return this.local[name] ?? this.pending[name] ?? this.committed[name] ?? this.atStart[name] ?? 0;
  }

  set(name: TimeoutName, value: string, scope: "start" | "session" | "local"): void {
    const ms = /^default$/i.test(value) ? (this.atStart[name] ?? 0) : parseTimeoutMs(value);
    if (ms === undefined) return;
    delete this.local[name];
    ({ start: this.atStart, session: this.pending, local: this.local })[scope][name] = ms;
    if (ms > 0) this.onSet(ms);
  }

  /**
   * Applies the timeout changes in SQL that is about to run.
   * @param hasFailed whether the transaction is aborted, in which case SET has no effect
   */
  read(sql: string, hasFailed: boolean): void {
    if (!MAY_CHANGE_TIMEOUTS.test(sql)) return;
    let isAborted = hasFailed;
    for (const { node } of parseSql(sql)) {
      if ("TransactionStmt" in node) {
        this.followSavepoints(node.TransactionStmt);
        isAborted = false;
      }
      if (isAborted) return;
      if ("VariableSetStmt" in node) this.followSet(node.VariableSetStmt);
      if ("DiscardStmt" in node && node.DiscardStmt.target === "DISCARD_ALL") this.followSet({ kind: "VAR_RESET_ALL" });
    }
  }

  private followSet(set: VariableSetStmt): void {
    const { kind, name = "", is_local: isLocal } = set;
    if (kind === "VAR_SET_CURRENT") return;
    const value = kind === "VAR_SET_VALUE" ? readSetValue(set) : "default";
    for (const timeout of TIMEOUT_NAMES)
      if (kind === "VAR_RESET_ALL" || name.toLowerCase() === timeout)
        this.set(timeout, value, isLocal ? "local" : "session");
  }

  private followSavepoints({ kind, savepoint_name: name }: TransactionStmt): void {
    const { savepoints } = this;
    if (kind === "TRANS_STMT_SAVEPOINT")
      savepoints.push({ name, pending: { ...this.pending }, local: { ...this.local } });
    const index = savepoints.findLastIndex((savepoint) => savepoint.name === name);
    const saved = savepoints[index];
    if (saved && kind === "TRANS_STMT_RELEASE") savepoints.length = index;
    if (saved && kind === "TRANS_STMT_ROLLBACK_TO") {
      savepoints.length = index + 1;
      [this.pending, this.local] = [{ ...saved.pending }, { ...saved.local }];
    }
  }

  endTransaction(isCommitted: boolean): void {
    if (isCommitted) this.committed = { ...this.committed, ...this.pending };
    [this.pending, this.local] = [{}, {}];
    this.savepoints.length = 0;
  }
}
