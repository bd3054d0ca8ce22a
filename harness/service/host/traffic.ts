// Intercepts the commands that real processes send to their servers, to record them, pause them or inject faults.

import { setTimeout as sleep } from "node:timers/promises";
import { type CommandFault, effectOf } from "../../contracts/command-fault.ts";
import type { CommandTrait } from "../../contracts/search-faults.ts";
import type { ConnectionAcceptor } from "../../core/wire.ts";
import { readBoundValues, readTexts, readType, SERVER } from "../../postgres/protocol.ts";
import { isSqlWrite } from "../../postgres/sql-text.ts";
import type { SeenCommand } from "../../search/strategy.ts";
import { BLOCKING_REDIS_COMMAND } from "../../traffic/join-entries.ts";
import { type ConnectionEndpoints, Link, type ProxiedConnectionHooks } from "../../traffic/link.ts";
import { RequestLog } from "../../traffic/request-log.ts";
import type { RecordedTimelineEntry } from "../../traffic/timeline.ts";
import { LONG_PAUSE, PAUSE } from "../scenario/trial.ts";
import { WorkerGate } from "./worker-gate.ts";

/** A process of the tested service that sends database commands. `group` is its type, such as "server" or "worker". */
export interface SendingProcess {
  name: string;
  group: string;
  /** False while the process starts or restarts. */
  isUp: boolean;
  kill(): void;
}

export interface ProxiedCommand extends SeenCommand {
  sender: string;
  /**
   * The command with its values stripped, such as `UPDATE accounts #3fa2` (the suffix is a hash). Unlike `kind`, it has
   * no prefix for the sending role.
   */
  plainKind: string;
  /** The lines of the report's timeline that show this command, kept so that its source line can be added later. */
  entries: RecordedTimelineEntry[];
  listValues(): readonly (string | null)[];
}

export interface PausedCommandHandle {
  fault: CommandFault;
  sender: string;
  release(): void;
  /** Kills the process that sent the paused command, so that the command never reaches the server. */
  kill(): void;
}

interface ProxiedConnection {
  sender: SendingProcess;
  link: Link;
  /** True while the connection is waiting for the server's reply. */
  isWaiting: boolean;
  /** True if the connection's last command is a blocking read, such as BLPOP. */
  isBlocking: boolean;
  /**
   * True if the last command asked for an advisory lock during start-up. In a leader election, it waits as long as the
   * leader lives.
   */
  isInElection?: boolean;
  /** True once the connection has asked a queue in PostgreSQL for a job. */
  hasPolled?: boolean;
  isPaused: boolean;
  isInTransaction: boolean;
  isSerializable?: boolean;
  /**
   * Retries forwarding a command that the proxy held back, because it must not be pipelined with a blocking Redis read.
   * Called on each reply.
   */
  admitQueued?: (() => void) | undefined;
  isIdle?: boolean;
  /** True once the sender was killed. Its remaining bytes are not forwarded to the server. */
  isDead?: boolean;
  /** Whether the last command wrote rows that a polling worker may pick up. */
  mayLeaveWork?: boolean;
  lastKind?: string;
  lane?: string | undefined;
}

/**
 * The proxy records at most this many database commands per test run. Later commands are not candidates for pauses or
 * faults.
 */
const MAX_RECORDED_COMMANDS = 20_000;
/** A request whose command fails this many times in a row is assumed to be polling for a lock. */
const FAILURES_TO_DETECT_LOCK_POLLING = 3;
const SERIALIZABLE = /\bISOLATION\s+LEVEL\s+SERIALIZABLE\b/i;
const BLOCKING_ADVISORY_LOCK = /\bpg_advisory_(xact_)?lock\b/i;
export const QUEUE_POLL = /\bSKIP\s+LOCKED\b/i;
const LOCK_BUSY_REPLY = /^(nil|0|\((f|null)\)|no rows|\w+( 0)+|(23505|55P03) .*)$/;

type Reply = { text: string; reply?: string | undefined };

/**
 * Whether a worker reads the key that it has just failed to set, as when one key is both lock and marker. It may still
 * be waiting for it.
 */
function inspectsRefusedLock({ text }: Reply, previous: Reply | undefined): boolean {
  const [, key] = /^(?:GET|P?TTL) (\S+)$/.exec(text) ?? [];
  return key !== undefined && previous?.text.startsWith(`SET ${key} `) === true && previous.reply === "nil";
}

/** Matches Redis's reply to a blocking read that timed out, in RESP2 and RESP3. */
const NIL_REPLY = /^(\*-1|\$-1|_)\r\n$/;
/** The byte offset of the channel name in PostgreSQL's NotificationResponse. */
const NOTIFY_CHANNEL_OFFSET = 9;
/** How often CLIENT UNBLOCK is retried to cancel the workers' blocking reads. */
const MAX_UNBLOCK_ATTEMPTS = 200;

/** Strips the arguments from a Redis lock command, because each attempt may use a new token. */
const stripLockToken = (text: string): string => (/^(SET|EVAL)/.test(text) ? text.split(" ", 2).join(" ") : text);

/**
 * Whether a chunked HTTP request is unfinished. Telemetry agents stream for many seconds, which must not count as
 * waiting for a reply.
 */
function isChunkedBodyUnfinished(bytes: Buffer, wasOpen: boolean): boolean {
  const text = bytes.toString("latin1");
  const isChunked = wasOpen || /\r\ntransfer-encoding: *chunked/i.test(text.split("\r\n\r\n", 1)[0]!);
  return isChunked && !/(^|\r\n)0\r\n\r\n$/.test(text);
}

/** The database commands that the proxy saw during one test run, and the faults and pauses that it injected. */
export class TrafficLog {
  readonly startMs = performance.now();
  readonly commands: ProxiedCommand[] = [];
  readonly struck: CommandFault[] = [];
  readonly pauses: PausedCommandHandle[] = [];
  readonly entries: RecordedTimelineEntry[] = [];
  readonly requests = new RequestLog();
  readonly counts = new Map<string, number>();
  /** The payloads that PostgreSQL has sent for LISTEN, by their channel. */
  readonly notifications = new Map<string, string>();
}

export class TrafficProxy {
  log = new TrafficLog();
  /** Commands are logged and faults are injected only while this is true. */
  isRecording = false;
  /**
   * Whether to format each SQL statement and its result as text. That is slow, and only reports and lock-polling
   * detection need it.
   */
  describesStatements = false;
  packetCount = 0;
  /**
   * Counts the service's database commands, except polls and heartbeats. If the count stops growing, the service has
   * finished its work.
   */
  workCount = 0;
  /**
   * The label, such as "request 2", under which the report's timeline shows new commands when one process handles both
   * requests. Undefined keeps existing labels.
   */
  lane: string | undefined;
  /**
   * The service's polling queries that have not run since the last database write. Until they have, background work may
   * still be pending.
   */
  duePolls = new Set<string>();
  onPause = (): void => {};
  readonly gate = new WorkerGate();
  /**
   * The commands that workers send without a job, with their values stripped. This catches heartbeats and polls too
   * rare to be seen in a short idle period.
   */
  readonly routineKinds = new Set<string>();
  /** True until the service gets its first request or job. Until then, every command counts as background traffic. */
  isStarting = true;
  /** True once a starting process has asked for an advisory lock. */
  hasSeenElection = false;
  /**
   * Set while Holdfast cancels the workers' blocking Redis reads, such as BLPOP, to pause the workers. Collects the
   * functions that resend those reads.
   */
  private withdrawn: (() => void)[] | undefined;
  /**
   * The latest database reply that each process received, excluding background traffic. Used to detect a failed attempt
   * to acquire a lock.
   */
  private readonly lastReplyOf = new Map<string, RecordedTimelineEntry>();
  faults: readonly CommandFault[] = [];
  private lastReplies: RecordedTimelineEntry[] = [];
  private idleKinds: readonly string[] = [];
  private polls: readonly string[] = [];
  private readonly connections = new Set<ProxiedConnection>();
  private readonly commandOf = new WeakMap<object, ProxiedCommand>();

  begin(faults: readonly CommandFault[], idleKinds: readonly string[], polls: readonly string[] = []): void {
    this.log = new TrafficLog();
    this.faults = faults;
    this.lastReplies = [];
    this.lastReplyOf.clear();
    this.gate.resetDelayed();
    this.describesStatements = false;
    this.idleKinds = idleKinds;
    this.polls = polls;
    this.duePolls.clear();
    this.lane = undefined;
    for (const connection of this.connections) connection.lane = undefined;
  }

  /** Cancels the faults that were planned for this test run but have not been injected yet. */
  endFaults(): void {
    this.faults = [];
  }

  nowMs(): number {
    return performance.now() - this.log.startMs;
  }

  /** Whether any non-blocking command is awaiting its reply. */
  hasPendingCommand(server?: "postgres"): boolean {
    for (const { isWaiting, isBlocking, isInElection, link } of this.connections)
      if (isWaiting && !isBlocking && !isInElection && (!server || link.isToPostgres)) return true;
    return false;
  }

  get hasPausedCommand(): boolean {
    return [...this.connections].some(({ isPaused }) => isPaused);
  }

  /** Whether the service sends this kind of command even without a request or job. */
  isBackgroundKind(kind: string): boolean {
    return this.idleKinds.includes(kind) || this.routineKinds.has(kind);
  }

  /** Whether the given process (default: any) is in a blocking Redis read. */
  isBlocked(sender?: string): boolean {
    return [...this.connections].some(
      (one) => one.isBlocking && one.isWaiting && (sender ?? one.sender.name) === one.sender.name,
    );
  }

  hasPolled(sender: string): boolean {
    return [...this.connections].some((one) => one.hasPolled && one.sender.name === sender);
  }

  /** Whether a blocking Redis read may have the timeout 0, so that its client never expects an empty reply. */
  get mayBlockForever(): boolean {
    return [...this.connections].some(({ isBlocking, link }) => isBlocking && link.request?.words?.includes("0"));
  }

  /** Whether Holdfast has delayed any database command of this process during the current test run. */
  wasPaused(sender: string): boolean {
    return this.gate.delayed.has(sender);
  }

  hasOpenTransaction(senders: readonly string[]): boolean {
    return [...this.connections].some(
      ({ sender, isInTransaction }) => isInTransaction && senders.includes(sender.name),
    );
  }

  /**
   * Returns the process's last command, without its token, if it looks like a failed attempt to acquire a lock.
   * @param isNoLock selects commands that are known to do something else
   */
  findRefusedLock(sender: string, isNoLock: (command: ProxiedCommand) => boolean): string | undefined {
    const { text = "", reply = "" } = this.lastReplyOf.get(sender) ?? {};
    const last = this.log.commands.findLast((one) => one.sender === sender && !this.isBackgroundKind(one.kind));
    if (last && isNoLock(last)) return undefined;
    return LOCK_BUSY_REPLY.test(reply) && /^(SET|EVAL|SELECT|UPDATE|INSERT|GET|EXISTS)/.test(text)
      ? stripLockToken(text)
      : undefined;
  }

  /**
   * Cancels blocking Redis reads and queues them in the proxy, unnoticed by their clients. Otherwise a paused worker
   * could still receive a job.
   * @param unblock makes blocked reads time out
   */
  async withdrawReads(unblock: () => Promise<void>): Promise<void> {
    const withdrawn: (() => void)[] = [];
    this.withdrawn = withdrawn;
    try {
      for (let tries = 0; this.isBlocked() && tries < MAX_UNBLOCK_ATTEMPTS; tries++) {
        await unblock();
        await sleep(1);
      }
    } finally {
      this.withdrawn = undefined;
      for (const sendAgain of withdrawn) sendAgain();
    }
  }

  get connectionCount(): number {
    return this.connections.size;
  }

  get redisConnections(): number {
    return [...this.connections].filter(({ link }) => link.isToRedis).length;
  }

  addTimelineEntry(process: string, kind: RecordedTimelineEntry["kind"], text: string): RecordedTimelineEntry {
    const entry = { atMs: this.nowMs(), process, kind, text };
    if (this.log.entries.length < 2 * MAX_RECORDED_COMMANDS) this.log.entries.push(entry);
    return entry;
  }

  /** Wraps a process's connections to a server, so that their commands can be recorded and paused. */
  intercept(
    sender: SendingProcess,
    server: ConnectionAcceptor,
    ends: Omit<ConnectionEndpoints, "actor">,
  ): ConnectionAcceptor {
    return (client) => {
      const connection = {
        sender,
        isWaiting: false,
        isBlocking: false,
        isPaused: false,
        isInTransaction: false,
      } as ProxiedConnection;
      const watcher: ProxiedConnectionHooks = {
        numberArrival: () => this.gate.numberArrival(sender.name),
        admit: (_link, kind, pass, arrival) => this.admit(connection, kind, pass, arrival),
        sending: (_link, kind) => this.onCommand(connection, kind),
        record: (_link, kind, text) => this.record(connection, kind, text),
        skipsStatements: () => !this.describesStatements,
        arriving() {},
        replying: () => connection.admitQueued?.(),
        // Discard the held commands of a closed connection. They could dequeue a job that no worker would then process.
        closed: (link) => void ((this.gate.drop(connection) || connection.admitQueued) && link.cut()),
      };
      this.connections.add(connection);
      connection.link = new Link(
        client,
        this.interceptPackets(connection, server),
        { ...ends, actor: undefined },
        watcher,
      );
      return connection.link;
    };
  }

  /**
   * Forwards a command, unless it would be pipelined with a blocking read such as BLPOP. Once queued behind that read
   * inside Redis, it could no longer be paused.
   */
  private admit(connection: ProxiedConnection, kind: string, pass: () => void, arrival?: number): void {
    const { link, sender, isBlocking } = connection;
    const mustWait = link.isToRedis && link.awaitsReply && (isBlocking || BLOCKING_REDIS_COMMAND.test(`${kind} `));
    connection.admitQueued = mustWait ? () => this.admit(connection, kind, pass) : undefined;
    if (!mustWait) this.gate.admit({ sender: sender.name, connection, kind: `${sender.group} ${kind}`, pass }, arrival);
  }

  private interceptPackets(connection: ProxiedConnection, accept: ConnectionAcceptor): ConnectionAcceptor {
    const pass = (isWaiting: boolean) => {
      this.packetCount += 1;
      connection.isWaiting = isWaiting;
      if (connection.mayLeaveWork) this.duePolls = new Set(this.polls);
    };
    return (client) => {
      let isStreaming = false;
      let lastSent: Buffer;
      const sendAgain = () => {
        pass(true);
        server.receive(lastSent);
      };
      const end = (tell: () => void) => () => {
        this.connections.delete(connection);
        tell();
      };
      const server = accept({
        whenRead: client.whenRead,
        receive: (bytes) => {
          pass(false);
          if (connection.link.isToPostgres && readType(bytes) === SERVER.Notification) {
            const [channel = "", payload = ""] = readTexts(bytes, NOTIFY_CHANNEL_OFFSET);
            this.log.notifications.set(channel, payload);
          }
          if (this.withdrawn && connection.isBlocking && NIL_REPLY.test(bytes.toString("latin1", 0, 6)))
            this.withdrawn.push(() => this.gate.admit({ sender: connection.sender.name, connection, pass: sendAgain }));
          else client.receive(bytes);
        },
        finished: end(client.finished),
        lost: end(client.lost),
      });
      return {
        ...server,
        receive(bytes) {
          if (connection.isDead) return;
          const { isToPostgres, isToRedis } = connection.link;
          lastSent = bytes;
          isStreaming = !isToPostgres && !isToRedis && isChunkedBodyUnfinished(bytes, isStreaming);
          pass(!isStreaming);
          server.receive(bytes);
        },
      };
    };
  }

  private onCommand(connection: ProxiedConnection, plainKind: string): CommandFault | undefined {
    const { sender, link } = connection;
    const { log } = this;
    const { words, batch } = link.request!;
    const [begins, commits] = [/^(BEGIN|START|MULTI)$/.test(plainKind), /^(COMMIT|END|EXEC)$/.test(plainKind)];
    // Identify a COMMIT by the preceding statement, to distinguish it from the commits of background work.
    const command = commits ? `${plainKind} after ${connection.lastKind}` : plainKind;
    const kind = `${sender.group} ${command}`;
    if (this.isStarting) this.routineKinds.add(kind);
    const isIdle = this.isBackgroundKind(kind);
    connection.lastKind = plainKind;
    connection.isIdle = isIdle;
    connection.isInTransaction = begins || (connection.isInTransaction && !commits && plainKind !== "ROLLBACK");
    connection.isSerializable =
      connection.isInTransaction && (connection.isSerializable || SERIALIZABLE.test(batch?.sql ?? ""));
    connection.isBlocking = link.isToRedis && BLOCKING_REDIS_COMMAND.test(`${plainKind} `);
    connection.isInElection = !sender.isUp && BLOCKING_ADVISORY_LOCK.test(batch?.sql ?? "");
    connection.hasPolled ||= QUEUE_POLL.test(batch?.sql ?? "");
    this.hasSeenElection ||= connection.isInElection;
    if (!connection.isPaused) connection.lane = this.lane ?? connection.lane;
    // Count the command as real work, unless it is background traffic, a blocking read, or a BEGIN, which idle polling
    // may send too.
    if (!isIdle && !begins && !connection.isBlocking) this.workCount += 1;
    connection.mayLeaveWork = link.isToPostgres && !isIdle && (commits || isSqlWrite(batch?.sql ?? ""));
    this.duePolls.delete(kind);
    if (connection.isBlocking || begins || !this.isRecording) return undefined;
    const at = {
      process: sender.group,
      command,
      nth: log.counts.set(kind, (log.counts.get(kind) ?? 0) + 1).get(kind)!,
    };
    const traits: CommandTrait[] = batch ? ["postgres"] : words ? ["redis"] : [];
    const sent: ProxiedCommand = {
      at,
      kind,
      plainKind,
      branch: kind,
      traits,
      words,
      sql: batch?.sql,
      atMs: this.nowMs(),
      sender: sender.name,
      isInTransaction: connection.isInTransaction,
      isSerializable: connection.isSerializable,
      autocommit: link.askAutocommit()(),
      get rowCount() {
        return batch?.rowCount;
      },
      entries: [],
      listValues: () => words ?? (batch?.bind ? readBoundValues(batch.bind) : []),
    };
    if (log.commands.length < MAX_RECORDED_COMMANDS) log.commands.push(sent);
    this.commandOf.set(link.request!, sent);
    const due = this.faults[log.struck.length];
    if (due?.at.process !== at.process || due.at.command !== command || due.at.nth !== at.nth) return undefined;
    return this.inject({ ...due }, connection, sent);
  }

  private inject(fault: CommandFault, connection: ProxiedConnection, sent: ProxiedCommand): CommandFault {
    const { link, sender, lane = sender.name } = connection;
    const { log } = this;
    const entry = this.addTimelineEntry(lane, "fault", `${fault.at.command}: ${effectOf(fault)}`);
    sent.entries.push(entry);
    log.struck.push(fault);
    log.requests.addFault(link, fault, entry);
    if (fault.name === "worker-kill") sender.kill();
    if (fault.name !== PAUSE && fault.name !== LONG_PAUSE) return fault;
    const release = () => {
      if (fault.name === PAUSE && !fault.afterRows) fault.ms = Math.ceil(this.nowMs() - entry.atMs);
      connection.isPaused = false;
      open();
    };
    const kill = () => {
      connection.isDead = true;
      entry.text = `${fault.at.command}: was paused before it sent the command`;
      sender.kill();
      release();
    };
    const onHeld = () => {
      log.pauses.push({ fault, sender: sender.name, release, kill });
      this.onPause();
    };
    connection.isPaused = true;
    this.gate.delayed.add(sender.name);
    const open = fault.isInside ? link.holdCommit(onHeld) : link.up.hold();
    if (!fault.isInside) onHeld();
    return fault;
  }

  private record(
    connection: ProxiedConnection,
    kind: RecordedTimelineEntry["kind"],
    text: string,
  ): RecordedTimelineEntry {
    const { link, sender, isIdle, lane = sender.name } = connection;
    // A killed sender's commands never reach the server, so the timeline must not show them.
    if (connection.isDead) return { atMs: this.nowMs(), process: lane, kind, text };
    const entry = this.addTimelineEntry(lane, kind, text);
    if (kind === "command") {
      this.log.requests.addCommand(link, entry);
      this.commandOf.get(link.request!)?.entries.push(entry);
    } else if (!isIdle) {
      this.lastReplies = [...this.lastReplies.slice(1 - FAILURES_TO_DETECT_LOCK_POLLING), entry];
      if (!connection.isBlocking && !inspectsRefusedLock(entry, this.lastReplyOf.get(sender.name)))
        this.lastReplyOf.set(sender.name, entry);
    }
    return entry;
  }

  /** Whether the same command has failed several times in a row since `sinceMs`, as when a request polls for a lock. */
  isPolling(sinceMs: number): boolean {
    const refusals = this.lastReplies.filter(({ atMs, reply = "" }) => atMs >= sinceMs && LOCK_BUSY_REPLY.test(reply));
    const tries = refusals.map(({ text }) => stripLockToken(text));
    return tries.length === FAILURES_TO_DETECT_LOCK_POLLING && new Set(tries).size === 1;
  }
}
