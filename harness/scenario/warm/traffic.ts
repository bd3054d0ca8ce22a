// Sees each command of the warm processes before its server does, and pauses it or injects a fault there.
import { setTimeout as sleep } from "node:timers/promises";
import { type CommandFault, type CommandTrait, effectOf } from "../../contracts/command-fault.ts";
import type { Accept } from "../../core/wire.ts";
import { readBoundValues, readTexts, readType, SERVER } from "../../postgres/protocol.ts";
import type { SeenCommand } from "../../search/strategy.ts";
import { BLOCKING } from "../../traffic/join-entries.ts";
import { Link, type LinkEnds, type LinkWatcher } from "../../traffic/link.ts";
import { RequestLog } from "../../traffic/request-log.ts";
import type { RecordedEntry } from "../../traffic/timeline.ts";
import { LONG_PAUSE, PAUSE } from "../trial.ts";
import { WorkerGate } from "./worker-gate.ts";

/** A process of the service. All processes of one role are one group. */
export interface Sender {
  name: string;
  group: string;
  kill(): void;
}

export interface WarmCommand extends SeenCommand {
  sender: string;
  /** Its kind as the link knows it. */
  plainKind: string;
  /** The entries of the timeline that show it. */
  entries: RecordedEntry[];
  listValues(): readonly (string | null)[];
}

export interface Pause {
  fault: CommandFault;
  sender: string;
  release(): void;
  /** Kills the process. The paused command never arrives. */
  kill(): void;
}

interface Connection {
  sender: Sender;
  link: Link;
  /** True: the server has got bytes, and has not answered. */
  isWaiting: boolean;
  /** True: its last command waits for work, as BLPOP does. */
  isBlocking: boolean;
  isPaused: boolean;
  isInTransaction: boolean;
  isIdle?: boolean;
  /** True: nothing more reaches its server. */
  isDead?: boolean;
  /** True: its last command may leave work for a poll. */
  mayLeaveWork?: boolean;
  lastKind?: string;
  lane?: string | undefined;
}

/** Of a longer run, the search aims only at the first commands. */
const MAX_COMMANDS = 20_000;
/** A request that gets the same refusal this often polls for a lock. */
const MIN_REFUSALS_FOR_POLLING = 3;
const WRITES_ROWS = /^(INSERT|UPDATE|DELETE|MERGE|WITH|CALL) /;
const REFUSAL = /^(nil|0|\((f|null)\)|no rows|\w+( 0)+|(23505|55P03) .*)$/;

/** What Redis answers to a blocking read that has ended without work, in RESP2 and RESP3. */
const NIL = /^(\*-1|\$-1|_)\r\n$/;
/** A notification has the id of a backend before its channel. */
const CHANNEL_OFFSET = 9;
/** A read that Redis has not given back after so many tries is left where it is. */
const MAX_UNBLOCKS = 200;

/** Each try for a lock in Redis may have a new token. */
const withoutToken = (text: string): string => (/^(SET|EVAL)/.test(text) ? text.split(" ", 2).join(" ") : text);

/** An agent for telemetry may stream one HTTP request for many seconds. Until its last chunk, it is the server that waits. */
function leavesBodyOpen(bytes: Buffer, wasOpen: boolean): boolean {
  const text = bytes.toString("latin1");
  const isChunked = wasOpen || /\r\ntransfer-encoding: *chunked/i.test(text.split("\r\n\r\n", 1)[0]!);
  return isChunked && !/(^|\r\n)0\r\n\r\n$/.test(text);
}

/** What one schedule has sent. */
export class TrafficLog {
  readonly startMs = performance.now();
  readonly commands: WarmCommand[] = [];
  readonly struck: CommandFault[] = [];
  readonly pauses: Pause[] = [];
  readonly entries: RecordedEntry[] = [];
  readonly requests = new RequestLog();
  readonly counts = new Map<string, number>();
  /** The payloads that PostgreSQL has sent for LISTEN, by their channel. */
  readonly notifications = new Map<string, string>();
}

export class WarmTraffic {
  log = new TrafficLog();
  /** False: commands pass unnoted. */
  isRecording = false;
  /** Putting each statement and its result into words is costly. Only a report and `isPolling` need it. */
  describesStatements = false;
  /** Counts the packets of all connections. */
  packetCount = 0;
  /** Counts the commands that the idle service does not send. */
  workCount = 0;
  /** With one process, a lane of the timeline is a request. Undefined: each connection stays in its last lane. */
  lane: string | undefined;
  /** The polls that have not come since the last write. */
  duePolls = new Set<string>();
  onPause = (): void => {};
  readonly gate = new WorkerGate();
  /** The kinds of commands that workers send without a job, such as heartbeats and polls that are too rare for the idle run. */
  readonly routineKinds = new Set<string>();
  /** True: no process has got any work yet, so each command is routine. */
  isStarting = true;
  /** While blocking reads are taken back from Redis, this gets the functions that send them again. */
  private withdrawn: (() => void)[] | undefined;
  /** For each process, the last reply to a command that is not idle. */
  private readonly lastReplyOf = new Map<string, RecordedEntry>();
  private faults: readonly CommandFault[] = [];
  private lastReplies: RecordedEntry[] = [];
  private idleKinds: readonly string[] = [];
  private polls: readonly string[] = [];
  private readonly connections = new Set<Connection>();
  private readonly commandOf = new WeakMap<object, WarmCommand>();

  begin(faults: readonly CommandFault[], idleKinds: readonly string[], polls: readonly string[] = []): void {
    this.log = new TrafficLog();
    this.faults = faults;
    this.lastReplies = [];
    this.lastReplyOf.clear();
    this.describesStatements = false;
    this.idleKinds = idleKinds;
    this.polls = polls;
    this.duePolls.clear();
    this.lane = undefined;
    for (const connection of this.connections) connection.lane = undefined;
  }

  /** No further fault of the schedule is injected. */
  endFaults(): void {
    this.faults = [];
  }

  nowMs(): number {
    return performance.now() - this.log.startMs;
  }

  /** True: a server works on a command. */
  hasPendingCommand(server?: "postgres"): boolean {
    for (const { isWaiting, isBlocking, link } of this.connections)
      if (isWaiting && !isBlocking && (!server || link.isToPostgres)) return true;
    return false;
  }

  /** True: the service sends this kind of command unasked. */
  isBackgroundKind(kind: string): boolean {
    return this.idleKinds.includes(kind) || this.routineKinds.has(kind);
  }

  /** True: this process waits in Redis for work. Without a process: any. */
  isBlocked(sender?: string): boolean {
    return [...this.connections].some(
      (one) => one.isBlocking && one.isWaiting && (sender ?? one.sender.name) === one.sender.name,
    );
  }

  hasOpenTransaction(senders: readonly string[]): boolean {
    return [...this.connections].some(
      ({ sender, isInTransaction }) => isInTransaction && senders.includes(sender.name),
    );
  }

  /** The last command of this process, without its token, if it may have asked for a lock and was refused. */
  findRefusedLock(sender: string): string | undefined {
    const { text = "", reply = "" } = this.lastReplyOf.get(sender) ?? {};
    return REFUSAL.test(reply) && /^(SET|EVAL|SELECT|UPDATE|INSERT|GET|EXISTS)/.test(text)
      ? withoutToken(text)
      : undefined;
  }

  /**
   * A read that blocks in Redis would take the next job past the gate. So each one is taken back, and waits at the gate like a new one.
   * Its client notices nothing. @param unblock lets Redis answer each blocked client as after its timeout
   */
  async withdrawReads(unblock: () => Promise<void>): Promise<void> {
    const withdrawn: (() => void)[] = [];
    this.withdrawn = withdrawn;
    try {
      for (let tries = 0; this.isBlocked() && tries < MAX_UNBLOCKS; tries++) {
        await unblock();
        await sleep(1);
      }
    } finally {
      this.withdrawn = undefined;
      for (const sendAgain of withdrawn) sendAgain();
    }
  }

  get redisConnections(): number {
    return [...this.connections].filter(({ link }) => link.isToRedis).length;
  }

  addTimelineEntry(process: string, kind: RecordedEntry["kind"], text: string): RecordedEntry {
    const entry = { atMs: this.nowMs(), process, kind, text };
    if (this.log.entries.length < 2 * MAX_COMMANDS) this.log.entries.push(entry);
    return entry;
  }

  /** Puts a link between a process and a server. */
  intercept(sender: Sender, server: Accept, ends: Omit<LinkEnds, "actor">): Accept {
    return (client) => {
      const connection = {
        sender,
        isWaiting: false,
        isBlocking: false,
        isPaused: false,
        isInTransaction: false,
      } as Connection;
      const watcher: LinkWatcher = {
        admit: (_link, _kind, pass) => this.gate.admit({ sender: sender.name, connection, pass }),
        sending: (_link, kind) => this.onCommand(connection, kind),
        record: (_link, kind, text) => this.record(connection, kind, text),
        skipsStatements: () => !this.describesStatements,
        arriving() {},
        replying() {},
        // The command of a client that has left would take a job that nobody does.
        closed: (link) => void (this.gate.drop(connection) && link.cut()),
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

  private interceptPackets(connection: Connection, accept: Accept): Accept {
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
            const [channel = "", payload = ""] = readTexts(bytes, CHANNEL_OFFSET);
            this.log.notifications.set(channel, payload);
          }
          if (this.withdrawn && connection.isBlocking && NIL.test(bytes.toString("latin1", 0, 6)))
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
          isStreaming = !isToPostgres && !isToRedis && leavesBodyOpen(bytes, isStreaming);
          pass(!isStreaming);
          server.receive(bytes);
        },
      };
    };
  }

  private onCommand(connection: Connection, plainKind: string): CommandFault | undefined {
    const { sender, link } = connection;
    const { log } = this;
    const { words, batch } = link.request!;
    const [begins, commits] = [/^(BEGIN|START|MULTI)$/.test(plainKind), /^(COMMIT|END|EXEC)$/.test(plainKind)];
    // Background work commits, too, so a commit is named by the statement before it.
    const command = commits ? `${plainKind} after ${connection.lastKind}` : plainKind;
    const kind = `${sender.group} ${command}`;
    if (this.isStarting) this.routineKinds.add(kind);
    const isIdle = this.isBackgroundKind(kind);
    connection.lastKind = plainKind;
    connection.isIdle = isIdle;
    connection.isInTransaction = begins || (connection.isInTransaction && !commits && plainKind !== "ROLLBACK");
    connection.isBlocking = link.isToRedis && BLOCKING.test(`${plainKind} `);
    if (!connection.isPaused) connection.lane = this.lane ?? connection.lane;
    // A poll may begin a transaction, too.
    if (!isIdle && !begins && !connection.isBlocking) this.workCount += 1;
    connection.mayLeaveWork = link.isToPostgres && !isIdle && (commits || WRITES_ROWS.test(plainKind));
    this.duePolls.delete(kind);
    if (connection.isBlocking || begins || !this.isRecording) return undefined;
    const at = {
      process: sender.group,
      command,
      nth: log.counts.set(kind, (log.counts.get(kind) ?? 0) + 1).get(kind)!,
    };
    const traits: CommandTrait[] = batch ? ["postgres"] : words ? ["redis"] : [];
    const sent: WarmCommand = {
      ...{ at, kind, plainKind, branch: kind, traits, words, sql: batch?.sql, atMs: this.nowMs() },
      sender: sender.name,
      isInTransaction: connection.isInTransaction,
      autocommit: link.askAutocommit()(),
      entries: [],
      listValues: () => words ?? (batch?.bind ? readBoundValues(batch.bind) : []),
    };
    if (log.commands.length < MAX_COMMANDS) log.commands.push(sent);
    this.commandOf.set(link.request!, sent);
    const due = this.faults[log.struck.length];
    if (due?.at.process !== at.process || due.at.command !== command || due.at.nth !== at.nth) return undefined;
    return this.inject({ ...due }, connection, sent);
  }

  private inject(fault: CommandFault, connection: Connection, sent: WarmCommand): CommandFault {
    const { link, sender, lane = sender.name } = connection;
    const { log } = this;
    const entry = this.addTimelineEntry(lane, "fault", `${fault.at.command}: ${effectOf(fault)}`);
    sent.entries.push(entry);
    log.struck.push(fault);
    log.requests.addFault(link, fault, entry);
    if (fault.name === "worker-kill") sender.kill();
    if (fault.name !== PAUSE && fault.name !== LONG_PAUSE) return fault;
    const release = () => {
      if (fault.name === PAUSE) fault.ms = Math.ceil(this.nowMs() - entry.atMs);
      connection.isPaused = false;
      open();
    };
    const kill = () => {
      connection.isDead = true;
      sender.kill();
      release();
    };
    const onHeld = () => {
      log.pauses.push({ fault, sender: sender.name, release, kill });
      this.onPause();
    };
    connection.isPaused = true;
    const open = fault.isInside ? link.holdCommit(onHeld) : link.up.hold();
    if (!fault.isInside) onHeld();
    return fault;
  }

  private record(connection: Connection, kind: RecordedEntry["kind"], text: string): RecordedEntry {
    const { link, sender, isIdle, lane = sender.name } = connection;
    const entry = this.addTimelineEntry(lane, kind, text);
    if (kind === "command") {
      this.log.requests.addCommand(link, entry);
      this.commandOf.get(link.request!)?.entries.push(entry);
    } else if (!isIdle) {
      this.lastReplies = [...this.lastReplies.slice(1 - MIN_REFUSALS_FOR_POLLING), entry];
      if (!connection.isBlocking) this.lastReplyOf.set(sender.name, entry);
    }
    return entry;
  }

  /** True: since this time, a request has got the same refusal again and again, as from a lock. */
  isPolling(sinceMs: number): boolean {
    const refusals = this.lastReplies.filter(({ atMs, reply = "" }) => atMs >= sinceMs && REFUSAL.test(reply));
    const tries = refusals.map(({ text }) => withoutToken(text));
    return tries.length === MIN_REFUSALS_FOR_POLLING && new Set(tries).size === 1;
  }
}
