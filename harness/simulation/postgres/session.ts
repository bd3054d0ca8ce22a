import type { Backend } from "../../postgres/backend.ts";
import { type Batch, Batcher } from "../../postgres/batches.ts";
import { parseSql } from "../../postgres/parser.ts";
import { PendingAnswers } from "../../postgres/pending-answers.ts";
import { readType } from "../../postgres/protocol.ts";
import type { PacketOrder, VirtualEndpoint } from "../net/network.ts";
import { Timeouts } from "./timeouts.ts";

/**
 * Matches SQL that sets a custom setting such as `app.user_id`. DISCARD ALL leaves such a setting empty rather than
 * undefined, so the backend cannot be reused for another client.
 */
const SETS_OWN_SETTING = /\bset_config\b|(^|;)\s*set\s+(local\s+|session\s+)?"?\w+\.\w/i;

const TICK_NS = 1_000;

/** A simulated connection to PostgreSQL. */
export class Session {
  readonly batcher = new Batcher();
  readonly answers = new PendingAnswers();
  readonly queue: Batch[] = [];
  readonly way: PacketOrder = { lastNs: 0 };
  readonly timeouts: Timeouts;
  readonly client: VirtualEndpoint;
  /** The simulated backend process id that is reported to the client. */
  readonly pid: number;
  /** The name of the client's simulated process. */
  readonly name: string;
  backend: Backend | undefined;
  /** The SQL that is running, or that ran last. */
  sql = "";
  /** The transaction status from ReadyForQuery: I (idle), T (in a transaction) or E (in a failed transaction). */
  status = "I";
  /** Whether the session is in the middle of a request, because its last reply did not end with ReadyForQuery. */
  isMidway = false;
  /** Set after an error, while the server discards all messages until the next Sync. */
  private skips = false;
  listens = false;
  /**
   * The last statement that may have taken or released an advisory lock. Cleared once the server's locks have been
   * checked.
   */
  uncheckedLockSql: string | undefined;
  /** The statement that acquired the session-level advisory lock that this session holds, if any. */
  advisoryLockSql: string | undefined;
  isReusable = true;
  isClosed = false;
  loginNs = 0;
  transactionNs = 0;
  statementNs = 0;
  /** A counter that changes whenever the session makes progress, which invalidates its pending timeout timers. */
  step = 0;

  constructor(client: VirtualEndpoint, pid: number, name: string, onTimeout: (ms: number) => void) {
    this.client = client;
    this.pid = pid;
    this.name = name;
    this.timeouts = new Timeouts(onTimeout);
  }

  get isIdle(): boolean {
    return this.status === "I" && !this.isMidway;
  }

  begin(sql: string, nowNs: number): void {
    this.sql = sql;
    // Give each statement a later timestamp than the previous one, even if both arrive at the same virtual time.
    this.statementNs = Math.max(nowNs, this.statementNs + TICK_NS);
    if (this.isIdle) this.transactionNs = this.statementNs;
    this.timeouts.read(sql, this.status === "E");
    this.isReusable &&= !SETS_OWN_SETTING.test(sql);
  }

  /**
   * Updates the session's transaction state from a reply, and returns the reply's command tags, such as `CREATE TABLE`.
   */
  learn(reply: readonly Buffer[]): string[] {
    const tags: string[] = [];
    let hasFailed = this.skips;
    this.isMidway = true;
    for (const message of reply) {
      const type = readType(message);
      if (type === "C") tags.push(message.toString("latin1", 5, message.length - 1));
      if (type === "E") [this.skips, hasFailed] = [true, true];
      if (type === "Z") [this.status, this.isMidway, this.skips] = [message.toString("latin1", 5), false, false];
    }
    this.listens ||= tags.includes("LISTEN") || /\blisten\b/i.test(this.sql);
    if (this.isIdle) this.timeouts.endTransaction(!hasFailed && !tags.includes("ROLLBACK"));
    else if (tags.some((tag) => tag === "COMMIT" || tag === "ROLLBACK") && endsTransaction(this.sql)) {
      // The next transaction has begun already, as after COMMIT AND CHAIN.
      this.transactionNs = this.statementNs;
      if (!/_timeout/i.test(this.sql)) this.timeouts.endTransaction(tags.includes("COMMIT"));
    }
    return tags;
  }
}

/**
 * Whether the SQL contains a COMMIT or a full ROLLBACK. The command tag cannot tell, because ROLLBACK TO SAVEPOINT is
 * also tagged ROLLBACK.
 */
const endsTransaction = (sql: string): boolean =>
  parseSql(sql).some(({ node }) => "TransactionStmt" in node && /_(COMMIT|ROLLBACK)$/.test(node.TransactionStmt.kind!));
