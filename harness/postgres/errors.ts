import type { SqlError } from "./protocol.ts";

const cancelled = (code: string, reason: string): SqlError => ({ code, text: `canceling statement due to ${reason}` });
const terminated = (code: string, reason: string): SqlError => ({
  code,
  text: `terminating connection due to ${reason}`,
});

/** The errors that the simulation injects, with PostgreSQL's own SQLSTATE codes and messages. */
export const ERRORS = {
  deadlock: { code: "40P01", text: "deadlock detected" },
  conflict: { code: "40001", text: "could not serialize access due to concurrent update" },
  cancel: cancelled("57014", "user request"),
  lock_timeout: cancelled("55P03", "lock timeout"),
  statement_timeout: cancelled("57014", "statement timeout"),
  idle_in_transaction_session_timeout: terminated("25P03", "idle-in-transaction timeout"),
  idle_session_timeout: terminated("57P05", "idle-session timeout"),
  transaction_timeout: terminated("25P04", "transaction timeout"),
  startingUp: { code: "57P03", text: "the database system is starting up" },
  shutdown: terminated("57P01", "administrator command"),
} satisfies Record<string, SqlError>;
