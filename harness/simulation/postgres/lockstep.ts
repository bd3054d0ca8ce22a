import { UnavailableError } from "../../core/errors.ts";
import { STATEMENT_TIMEOUT_MS } from "../../postgres/backend.ts";
import type { Batch } from "../../postgres/batches.ts";
import { ERRORS } from "../../postgres/errors.ts";
import { findBlockers, findHolders, hasAdvisoryLock, isInCycle, isWaiting } from "../../postgres/locks.ts";
import { Logins, readDirectory } from "../../postgres/logins.ts";
import * as wire from "../../postgres/protocol.ts";
import { real } from "../../postgres/real.ts";
import type { VirtualEndpoint, VirtualNetwork } from "../net/network.ts";
import type { SessionState, StrayStatements } from "../scene/stage.ts";
import type { VirtualProcess } from "../time/virtual-time.ts";
import { formatTime } from "./clock.ts";
import type { Cluster } from "./cluster.ts";
import { logIn } from "./handshake.ts";
import { findTimeWords } from "./relative-dates.ts";
import { describeSpecialTime, rewriteForVirtualTime } from "./rewrite.ts";
import { Session } from "./session.ts";
import { NOTICES } from "./shadows.ts";
import { parseTimeoutMs, type TimeoutName } from "./timeouts.ts";

const CLOSE: Batch = { messages: [], type: "X" };
/**
 * The first simulated backend process id. It exceeds every real process id, so that the two kinds cannot be confused.
 */
const FIRST_PID = 5_000_001;
const NAMES_A_DATABASE = /\b(create|drop|alter)\s+database\b/i;
const CHANGES_DIRECTORY = /^(DO|(CREATE|ALTER|DROP) (DATABASE|ROLE))$/;
/**
 * Matches SQL that may take or release a session-level advisory lock. Transaction-level functions have `xact` in their
 * names, and do not match.
 */
const SESSION_LOCK = /advisory_(un)?lock|discard\s+all/i;
const REORGANISES = /^(VACUUM|ANALYZE|CLUSTER|REINDEX|TRUNCATE TABLE)$/;
/** Matches SQL that reads `pg_class` or a view based on it. */
const READS_TABLES = /\b(information_schema|pg_(class|tables|indexes|(mat)?views))\b/i;
const OUTLIVES_A_SCHEDULE = /^\s*alter\s+system\b/i;
const CATCHES = String.raw`when\s[\w\s'']*(others|deadlock_detected|lock_not_available|transaction_rollback|40P01|55P03)`;
const FUNCTIONS_WITH_TIMEOUT = `select proname, prorettype = 'trigger'::regtype, split_part(setting, '=', 2)
  from pg_proc, unnest(proconfig) setting where oid >= 16384 and setting like 'holdfast.lock_timeout=%' order by 1`;

/**
 * Whether a query returned several rows from the table catalog, so that its result may depend on the catalog's physical
 * row order.
 */
const listsTables = (sql: string, reply: readonly Buffer[]): boolean =>
  READS_TABLES.test(sql) && reply.filter((message) => wire.readType(message) === "D").length > 1;

const BEGIN = /^\s*(begin|start\s+transaction)\b[^;]*;?\s*$/i;

export interface LockstepOptions {
  cluster: Cluster;
  network: VirtualNetwork;
  /** The simulated process that runs the server side of every connection. */
  process: VirtualProcess;
  seed: number;
  /** Adds a timeline entry for a process. Undefined if the run records no timeline. */
  note: ((process: string, text: string) => void) | undefined;
  /** Called when a client sets a PostgreSQL timeout, such as `statement_timeout`. */
  onTimeout(ms: number): void;
}

/**
 * Drives a real PostgreSQL server deterministically for one schedule. Only one backend runs at a time, and virtual time
 * is frozen meanwhile. A backend that waits for a lock is suspended with SIGSTOP, and resumed once it has the lock.
 * Otherwise two waiters would race for a row when a transaction ends. The server's timeouts and deadlock check run as
 * virtual timers.
 */
export class Lockstep {
  readonly strays: StrayStatements = {};
  private readonly sessions: Session[] = [];
  /** The sessions that are blocked on a lock, longest wait first. */
  private readonly waiting: Session[] = [];
  private readonly logins = new Logins();
  private readonly options: LockstepOptions;
  private readonly cluster: Cluster;

  constructor(options: LockstepOptions) {
    this.options = options;
    this.cluster = options.cluster;
  }

  /**
   * Opens a session for a client, and returns the connection's server side. Call each of that side's methods in a
   * separate simulation event.
   */
  accept(client: VirtualEndpoint, name: string): VirtualEndpoint {
    const session = new Session(client, FIRST_PID + this.sessions.length, name, this.options.onTimeout);
    this.sessions.push(session);
    const take = (batches: Batch[]) => {
      session.queue.push(...batches);
      this.work(() => this.advance(session));
    };
    return {
      process: this.options.process,
      receive: (bytes) => take(session.batcher.push(bytes)),
      // Queue the close behind the running statement. As on a real server, a statement that waits for a lock outlives
      // its client.
      finished: () => take([CLOSE]),
      lost: () => take([CLOSE]),
    };
  }

  /**
   * Terminates the connections of the matching processes, as a PostgreSQL fast shutdown does. Call it in a separate
   * simulation event.
   */
  shutDown(isHit: (process: string) => boolean): void {
    this.work(async () => {
      for (const session of this.sessions) if (isHit(session.name)) await this.terminate(session, ERRORS.shutdown);
    });
  }

  describeSessions(): SessionState[] {
    const open = this.sessions.filter(({ backend }) => backend);
    return open.map((session) => {
      const { name: process, pid, step, sql, status, advisoryLockSql } = session;
      const isInTransaction = status !== "I" && !this.waiting.includes(session);
      return { process, pid, step, sql, isInTransaction, advisoryLockSql };
    });
  }

  /** Ends all transactions. Call it after the schedule. */
  async end(): Promise<void> {
    await Promise.all(this.sessions.map((session) => this.release(session)));
  }

  private work(job: () => Promise<void>): void {
    const { time } = this.options.process;
    const goOn = time.standStill();
    job()
      .then(() => this.wakeWaiting())
      .then(() => this.passNotifications())
      .catch((error: unknown) => time.fail(error))
      .then(goOn);
  }

  /**
   * Runs `job` when the session's named timeout expires in virtual time, unless the session has made progress by then.
   */
  private startTimer(session: Session, name: TimeoutName, sinceNs: number, job: () => Promise<void>): void {
    const { process } = this.options;
    const { step } = session;
    const ms = session.timeouts.get(name);
    if (ms > 0) process.time.at(sinceNs + ms * 1e6, () => session.step === step && this.work(job), process);
  }

  private get nowNs(): number {
    return this.options.process.time.nowNs;
  }

  private formatTime(ns: number): string {
    return formatTime(this.options.process.time.epochMs, ns);
  }

  private async advance(session: Session): Promise<void> {
    while (session.queue.length > 0 && !session.isClosed && !this.waiting.includes(session)) {
      const batch = session.queue.shift()!;
      session.step += 1;
      if (batch.type === "X") await this.close(session);
      else if (batch.type === wire.OPENING) await this.greet(session, batch.messages[0]!);
      else await this.run(session, batch);
    }
  }

  private async greet(session: Session, message: Buffer): Promise<void> {
    const code = message.readInt32BE(4);
    // Accept an SSLRequest, because simulated TLS sends plain text anyway. Decline GSS encryption.
    if (wire.asksForEncryption(message)) return this.send(session, [Buffer.from(code === wire.SSL ? "S" : "N")]);
    if (code === wire.CANCEL) {
      await this.signal(NOTICES.cancel, message.readInt32BE(8));
      return await this.close(session);
    }
    session.loginNs = this.nowNs;
    session.statementNs = this.nowNs;
    const reply = await logIn(session, message, {
      cluster: this.cluster,
      logins: this.logins,
      seed: this.options.seed,
    });
    this.send(session, reply);
    if (wire.isReady(reply.at(-1)!)) this.watchIdle(session);
    else await this.close(session);
  }

  private async run(session: Session, batch: Batch): Promise<void> {
    const { messages, sql = "", bind } = batch;
    const refuse = (what: string) => this.refuse(session, what);
    if (session.status !== "I" && BEGIN.test(sql)) this.strays.begin ??= { process: session.name, sql };
    session.begin(sql, this.nowNs);
    if (OUTLIVES_A_SCHEDULE.test(sql)) refuse("ALTER SYSTEM, which would outlive the schedule. Use ALTER DATABASE");
    const values = bind ? wire.readBoundValues(bind) : [];
    const reach = () => this.cluster.reach(session.backend!.database);
    const { nowAt, refused } = await findTimeWords(sql, values, reach);
    if (refused) refuse(describeSpecialTime(`'${refused}'`));
    if (NAMES_A_DATABASE.test(sql)) await this.cluster.closeIdle();
    const context = { now: () => this.formatTime(session.transactionNs), refuse };
    const rewritten = messages.map((message) =>
      message === bind
        ? nowAt.reduce((changed, index) => wire.changeBoundValue(changed, index, context.now()), message)
        : wire.changeSql(message, (text) => rewriteForVirtualTime(text, context)),
    );
    this.setClock(session);
    const { answers } = session;
    session.backend!.send(Buffer.concat(rewritten), answers.expect(messages) ? answers.take : undefined);
    await this.follow(session);
  }

  private refuse({ name }: Session, what: string): never {
    throw new UnavailableError(`${name} uses a PostgreSQL feature that cannot be simulated: ${what}.`);
  }

  private setClock({ transactionNs, statementNs, pid }: Session): void {
    const nowNs = Math.max(this.nowNs, statementNs);
    const now = this.formatTime(nowNs);
    const format = (ns: number) => (ns === nowNs ? now : this.formatTime(ns));
    this.cluster.clock.set(format(transactionNs), format(statementNs), now, pid, this.listSessions());
  }

  /**
   * Lists each backend's real and simulated process id, and its times in µs since the epoch, for `pg_locks` and
   * `pg_stat_activity`.
   */
  private listSessions(): string {
    const { epochMs } = this.options.process.time;
    const toUs = (ns: number) => Math.floor(epochMs * 1e3 + ns / 1e3);
    let rows = "";
    for (const { backend, pid, loginNs, transactionNs, statementNs } of this.sessions)
      if (backend) rows += `${backend.pid},${pid},${toUs(loginNs)},${toUs(transactionNs)},${toUs(statementNs)};`;
    return rows;
  }

  /**
   * Polls until the backend has replied or is blocked on a lock. The polling interval cannot affect the result, because
   * no other backend is running.
   */
  private async follow(session: Session): Promise<void> {
    const backend = session.backend!;
    for (
      let [ms, totalMs] = [1, 0];
      totalMs < STATEMENT_TIMEOUT_MS;
      [ms, totalMs] = [Math.min(2 * ms, 64), totalMs + ms]
    ) {
      const reply = await backend.reply(ms);
      if (reply) return await this.answer(session, reply);
      if (await isWaiting(this.cluster.observer, backend.pid)) return await this.park(session);
    }
    this.refuse(
      session,
      `a statement that runs for more than ${STATEMENT_TIMEOUT_MS / 1_000} s without waiting for a lock`,
    );
  }

  private async park(session: Session): Promise<void> {
    const backend = session.backend!;
    backend.signal("SIGSTOP");
    this.waiting.push(session);
    session.step += 1;
    // Yield to the event loop, to receive any messages that the backend sent before it blocked.
    await new Promise((resolve) => real.setImmediate(resolve));
    backend.inbox = this.handleControlNotices(session, backend.inbox);
    await this.noteWait(session);
    const cancelAfter = (name: "lock_timeout" | "statement_timeout", sinceNs: number) =>
      this.startTimer(session, name, sinceNs, () => this.cancel(session, ERRORS[name]));
    cancelAfter("statement_timeout", session.statementNs);
    cancelAfter("lock_timeout", this.nowNs);
    this.startTimer(session, "deadlock_timeout", this.nowNs, () => this.checkDeadlock(session));
    this.terminateAfter(session, "transaction_timeout", session.transactionNs);
    await this.refuseAfterTimeoutOfFunction(session);
  }

  /**
   * Ends the run without a verdict if a lock wait outlasts the `lock_timeout` of a SQL function that may be running. A
   * suspended backend cannot tell whether it is inside that function.
   */
  private async refuseAfterTimeoutOfFunction(session: Session): Promise<void> {
    const { process } = this.options;
    const { step, sql } = session;
    const keeper = await this.cluster.reach(session.backend!.database);
    for (const [name, isTrigger, value] of await keeper.query(FUNCTIONS_WITH_TIMEOUT)) {
      const ms = parseTimeoutMs(value!);
      if (!ms || (isTrigger === "f" && !sql.toLowerCase().includes(name!.toLowerCase()))) continue;
      const refuse = async () =>
        this.refuse(
          session,
          `the lock_timeout of the function ${name}. Call set_config in the function's body instead`,
        );
      process.time.at(this.nowNs + ms * 1e6, () => session.step === step && this.work(refuse), process);
    }
  }

  private async noteWait({ name, backend }: Session): Promise<void> {
    const { note } = this.options;
    if (!note) return;
    const pids = (await findBlockers(this.cluster.observer, [backend!.pid])).get(backend!.pid)!;
    const blockers = this.sessions.filter((other) => other.backend && pids.includes(other.backend.pid));
    const names = new Set(blockers.map((other) => (other.name === name ? "another of its connections" : other.name)));
    note(name, `waits for a PostgreSQL lock held by ${[...names].join(" and ") || "a prepared transaction"}`);
  }

  private findBlockers(): Promise<Map<number, number[]>> {
    const pids = this.waiting.map(({ backend }) => backend!.pid);
    return findBlockers(this.cluster.observer, pids);
  }

  private async checkDeadlock(session: Session): Promise<void> {
    const { pid } = session.backend!;
    if (!isInCycle(pid, await this.findBlockers())) return;
    const holders = await findHolders(this.cluster.observer);
    if (isInCycle(pid, holders)) {
      const holder = this.sessions.find(({ backend }) => backend && holders.get(pid)!.includes(backend.pid));
      const detail = `Process ${session.pid} waits for a lock; blocked by process ${holder?.pid}.`;
      return await this.cancel(session, { detail, ...ERRORS.deadlock });
    }
    // This session's wait cycle exists only because of the order of a lock's wait queue. PostgreSQL would reorder the
    // queue, which is not simulated. Give up, unless other sessions are in a true deadlock, which their own deadlock
    // check will break.
    if (![...holders.keys()].some((other) => isInCycle(other, holders)))
      this.refuse(session, "a cycle of lock waits that PostgreSQL would resolve by reordering its wait queue");
  }

  /**
   * Resumes the suspended backends whose locks have been granted. A backend that releases a lock grants it to the next
   * waiter before replying, so the lock table is current even while that waiter is suspended.
   */
  private async wakeWaiting(): Promise<void> {
    while (this.waiting.length > 0) {
      const blockers = await this.findBlockers();
      const session = this.waiting.find(({ backend }) => blockers.get(backend!.pid)!.length === 0);
      if (!session) return;
      this.stopWaiting(session);
      this.setClock(session);
      session.backend!.signal("SIGCONT");
      await this.follow(session);
      await this.advance(session);
    }
  }

  private stopWaiting(session: Session): void {
    const index = this.waiting.indexOf(session);
    if (index >= 0) this.waiting.splice(index, 1);
    session.step += 1;
  }

  /** Cancels a statement that is blocked on a lock, and reports `error` to its client. */
  private async cancel(session: Session, error: wire.SqlError): Promise<void> {
    const backend = session.backend!;
    this.stopWaiting(session);
    this.setClock(session);
    backend.signal("SIGINT");
    backend.signal("SIGCONT");
    const reply =
      (await backend.reply(STATEMENT_TIMEOUT_MS)) ?? this.refuse(session, "a statement that cannot be cancelled");
    const isError = (message: Buffer) => wire.readType(message) === "E";
    if (error.code !== ERRORS.cancel.code) await this.refuseIfCaught(session, reply.find(isError), error);
    await this.answer(
      session,
      reply.map((message) => (isError(message) ? wire.encodeError("ERROR", error) : message)),
    );
    await this.advance(session);
  }

  /**
   * Ends the run without a verdict if a PL/pgSQL handler might have caught the simulated error. The backend only saw a
   * cancellation, so that handler did not run.
   */
  private async refuseIfCaught(session: Session, seen: Buffer | undefined, { text }: wire.SqlError): Promise<void> {
    const context = seen ? wire.readField(seen, "W") : "PL/pgSQL function inline_code_block";
    const names = [...context.matchAll(/PL\/pgSQL function (?:\w+\.)?(\w+)/g)].map(([, name]) => name);
    if (names.length === 0) return;
    const keeper = await this.cluster.reach(session.backend!.database);
    const catching = await keeper.query(
      `select from pg_proc where proname = any('{${names}}') and prosrc ~* '${CATCHES}'`,
    );
    if (!seen || catching.length > 0 || new RegExp(CATCHES, "i").test(session.sql))
      this.refuse(session, `a handler of PL/pgSQL that may catch "${text}"`);
  }

  /** Does what a CancelRequest, `pg_cancel_backend` or `pg_terminate_backend` asks for. */
  private async signal(code: string, pid: number): Promise<void> {
    const target = this.sessions.find((session) => session.pid === pid || session.backend?.pid === pid);
    if (target && code === NOTICES.terminate) await this.terminate(target, ERRORS.shutdown);
    else if (target && this.waiting.includes(target)) await this.cancel(target, ERRORS.cancel);
  }

  /**
   * Handles the control notices (SQLSTATE `HF...`) that Holdfast's SQL functions raise, and returns the remaining
   * messages for the client.
   */
  private handleControlNotices(session: Session, messages: readonly Buffer[]): Buffer[] {
    const { process } = this.options;
    return messages.filter((message) => {
      const code = wire.readType(message) === "N" ? wire.readField(message, "C") : "";
      if (!code.startsWith("HF")) return true;
      const text = wire.readField(message, "M");
      if (code === NOTICES.refusal) this.refuse(session, text);
      if (code === NOTICES.timeout) {
        const [name, isLocal, ...value] = text.split(" ");
        session.timeouts.set(name as TimeoutName, value.join(" "), isLocal === "true" ? "local" : "session");
      } else process.time.at(this.nowNs, () => this.work(() => this.signal(code, Number(text))), process);
      return false;
    });
  }

  /**
   * Forwards pending NOTIFY messages to idle listeners. PostgreSQL signals listeners before it answers the COMMIT, so a
   * Sync round trip collects all their notifications.
   */
  private async passNotifications(): Promise<void> {
    for (const session of this.sessions) {
      const { listens, backend, isIdle } = session;
      if (!listens || !backend || !isIdle || this.waiting.includes(session)) continue;
      const reply = await backend.ask(wire.encode("S"), wire.isReady);
      for (const message of reply) if (wire.readType(message) === "A") this.send(session, [message]);
    }
  }

  private async answer(session: Session, whole: readonly Buffer[]): Promise<void> {
    const { cluster } = this;
    const reply = this.handleControlNotices(session, whole);
    const tags = session.learn(reply);
    if (tags.some((tag) => REORGANISES.test(tag))) cluster.reorganised.add(session.backend!.database);
    if (listsTables(session.sql, reply)) cluster.listed.add(session.backend!.database);
    if (tags.some((tag) => CHANGES_DIRECTORY.test(tag))) cluster.directory = await readDirectory(cluster.observer);
    await this.noteAdvisoryLocks(session, reply);
    if (reply.length > 0) this.send(session, reply);
    this.watchIdle(session);
  }

  private async noteAdvisoryLocks(session: Session, reply: readonly Buffer[]): Promise<void> {
    const { name, sql, backend } = session;
    if (SESSION_LOCK.test(sql)) session.uncheckedLockSql = sql;
    const { uncheckedLockSql } = session;
    if (uncheckedLockSql === undefined) return;
    const isRefusal = (message: Buffer) =>
      wire.readType(message) === "N" && wire.readField(message, "M").startsWith("you don't own a lock");
    const isOfSibling = (other: Session) => other.name === name && other.backend && other.advisoryLockSql;
    if (reply.some(isRefusal) && this.sessions.some((other) => other !== session && isOfSibling(other)))
      this.strays.unlock ??= { process: name, sql };
    // Check only between transactions, so that transaction-level advisory locks are not mistaken for session-level
    // ones.
    if (!session.isIdle) return;
    session.uncheckedLockSql = undefined;
    const hasLock = await hasAdvisoryLock(this.cluster.observer, backend!.pid);
    session.advisoryLockSql = hasLock ? (session.advisoryLockSql ?? uncheckedLockSql) : undefined;
  }

  private watchIdle(session: Session): void {
    const { isIdle, isMidway, transactionNs } = session;
    const idleness = isIdle ? "idle_session_timeout" : "idle_in_transaction_session_timeout";
    if (!isMidway) this.terminateAfter(session, idleness, this.nowNs);
    if (!isIdle) this.terminateAfter(session, "transaction_timeout", transactionNs);
  }

  private terminateAfter(session: Session, name: TimeoutName & keyof typeof ERRORS, sinceNs: number): void {
    this.startTimer(session, name, sinceNs, () => this.terminate(session, ERRORS[name]));
  }

  private async terminate(session: Session, error: wire.SqlError): Promise<void> {
    if (session.isClosed) return;
    if (session.backend) this.send(session, [wire.encodeError("FATAL", error)]);
    await this.close(session);
  }

  private send({ way, client }: Session, messages: readonly Buffer[]): void {
    for (const message of messages) if (wire.readType(message) === "A") this.hideRealPid(message);
    const bytes = Buffer.concat(messages);
    this.options.network.send(way, client.process, () => client.receive(bytes));
  }

  private hideRealPid(notification: Buffer): void {
    const pid = notification.readInt32BE(5);
    notification.writeInt32BE(this.sessions.find(({ backend }) => backend?.pid === pid)?.pid ?? 0, 5);
  }

  private async close(session: Session): Promise<void> {
    await this.release(session);
    this.options.network.send(session.way, session.client.process, () => session.client.finished());
  }

  private async release(session: Session): Promise<void> {
    const { backend } = session;
    const wasWaiting = this.waiting.includes(session);
    this.stopWaiting(session);
    session.isClosed = true;
    session.backend = undefined;
    if (!backend) return;
    // Close a backend that is mid-statement instead of pooling it. Reuse needs a Sync, which would commit work that a
    // disconnect must roll back.
    if (wasWaiting || session.isMidway || !session.isReusable || backend.isBusy || backend.isClosed)
      await backend.close();
    else await this.cluster.giveBack(backend, session.status !== "I");
  }
}
