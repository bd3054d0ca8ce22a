import type { Backend } from "../../postgres/backend.ts";
import { type Batch, Batcher } from "../../postgres/batches.ts";
import { parseSql } from "../../postgres/parser.ts";
import { PendingAnswers } from "../../postgres/pending-answers.ts";
import { readType } from "../../postgres/protocol.ts";
import type { Side, Way } from "../net/network.ts";
import { Timeouts } from "./timeouts.ts";

/** After DISCARD ALL, such a setting is empty and no longer unknown. So the next client of that backend would see a difference. */
const SETS_OWN_SETTING = /\bset_config\b|(^|;)\s*set\s+(local\s+|session\s+)?"?\w+\.\w/i;

const TICK_NS = 1_000;

/** A simulated connection to PostgreSQL. */
export class Session {
  readonly batcher = new Batcher();
  readonly answers = new PendingAnswers();
  readonly queue: Batch[] = [];
  readonly way: Way = { lastNs: 0 };
  readonly timeouts: Timeouts;
  readonly client: Side;
  /** The process id that its client sees. */
  readonly pid: number;
  /** The process of its client. */
  readonly name: string;
  backend: Backend | undefined;
  /** The text that runs, or ran last. */
  sql = "";
  /** I: idle. T: in a transaction. E: in a failed one. */
  status = "I";
  /** True: the last reply had no ReadyForQuery. */
  isMidway = false;
  /** True: after an error, the server passes over all until Sync. */
  private skips = false;
  listens = false;
  /** The last statement that named an advisory lock, until the server has been asked what came of it. */
  uncheckedLockSql: string | undefined;
  /** The statement since which it has an advisory lock outside a transaction. */
  advisoryLockSql: string | undefined;
  isReusable = true;
  isClosed = false;
  loginNs = 0;
  transactionNs = 0;
  statementNs = 0;
  /** Changes with each step, so that the timers of earlier steps do nothing. */
  step = 0;

  constructor(client: Side, pid: number, name: string, onTimeout: (ms: number) => void) {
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
    // Statements that come in one packet must not have the same time.
    this.statementNs = Math.max(nowNs, this.statementNs + TICK_NS);
    if (this.isIdle) this.transactionNs = this.statementNs;
    this.timeouts.read(sql, this.status === "E");
    this.isReusable &&= !SETS_OWN_SETTING.test(sql);
  }

  /** Takes note of a reply. Gives the tags of its statements, such as `CREATE TABLE`. */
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

/** False for ROLLBACK TO, which has the same tag as ROLLBACK. */
const endsTransaction = (sql: string): boolean =>
  parseSql(sql).some(({ node }) => "TransactionStmt" in node && /_(COMMIT|ROLLBACK)$/.test(node.TransactionStmt.kind!));
