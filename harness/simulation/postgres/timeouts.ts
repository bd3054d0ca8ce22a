import { splitStatements } from "./sql-text.ts";

/** The server would count these in real time. So it gets them under another name, and they run as virtual timers. */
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

const SET = new RegExp(String.raw`^set\s+(local\s+|session\s+)?"?(${ANY_TIMEOUT})"?\s*(?:=|to\b)\s*(.*)`, "is");
const RESET = new RegExp(String.raw`^(?:reset\s+"?(${ANY_TIMEOUT})\b|(?:reset|discard)\s+all)`, "i");
const UNITS_MS: Readonly<Record<string, number>> = { us: 1e-3, ms: 1, s: 1e3, min: 6e4, h: 36e5, d: 864e5 };

function parseMs(value: string): number {
  const [, number = "0", unit = "ms"] = /([\d.]+)\s*(us|ms|s|min|h|d)?/.exec(value) ?? [];
  return Math.round(Number(number) * UNITS_MS[unit]!);
}

type Values = Partial<Record<TimeoutName, number>>;

/** The timeouts of one connection, ms. 0: none. */
export class Timeouts {
  private readonly atStart: Values = { deadlock_timeout: DEFAULT_DEADLOCK_MS };
  private committed: Values = {};
  /** Set within the present transaction: for the session, and with LOCAL. */
  private pending: Values = {};
  private local: Values = {};
  private readonly onSet: (ms: number) => void;

  constructor(onSet: (ms: number) => void) {
    this.onSet = onSet;
  }

  get(name: TimeoutName): number {
    return this.local[name] ?? this.pending[name] ?? this.committed[name] ?? this.atStart[name] ?? 0;
  }

  set(name: TimeoutName, value: string, scope: "start" | "session" | "local"): void {
    const ms = /^default$/i.test(value) ? (this.atStart[name] ?? 0) : parseMs(value);
    delete this.local[name];
    ({ start: this.atStart, session: this.pending, local: this.local })[scope][name] = ms;
    if (ms > 0) this.onSet(ms);
  }

  /** Takes note of each SET and RESET in a text that is about to run. */
  read(sql: string): void {
    if (!/_timeout|(reset|discard)\s+all/i.test(sql)) return;
    for (const statement of splitStatements(sql)) {
      const [, scope = "", name, value = ""] = SET.exec(statement) ?? [];
      if (name) this.set(name.toLowerCase() as TimeoutName, value, /local/i.test(scope) ? "local" : "session");
      const reset = RESET.exec(statement);
      for (const one of TIMEOUT_NAMES)
        if (reset && (reset[1]?.toLowerCase() ?? one) === one) this.set(one, "default", "session");
    }
  }

  endTransaction(isCommitted: boolean): void {
    if (isCommitted) this.committed = { ...this.committed, ...this.pending };
    [this.pending, this.local] = [{}, {}];
  }
}
