import { type CommandFault, type CommandPlace, effectOf, writeFault } from "../../contracts/command-fault.ts";
import type { CommandTrait } from "../../contracts/search-faults.ts";
import { redactSecretPatterns } from "../../core/secrets.ts";
import { replaceIdsWithWildcards } from "../../core/words.ts";
import type { Batch } from "../../postgres/batches.ts";
import { canFail } from "../../postgres/faults.ts";
import { isWrite, readTtlMs } from "../../redis/commands.ts";
import type { TimelineEntry } from "../../results/simulation-schema.ts";
import type { TimedCommand } from "../../search/observed.ts";
import { faultAppliesTo, type SeenCommand } from "../../search/strategy.ts";
import type { Link, ProxiedConnectionHooks } from "../../traffic/link.ts";
import { RequestLog } from "../../traffic/request-log.ts";
import { MAX_TIMELINE_ENTRIES, type RecordedTimelineEntry, type Timeline } from "../../traffic/timeline.ts";
import { commandHasFlag } from "../redis/commands/command.ts";
import type { CommandLine } from "../redis/model.ts";
import type { Actor } from "./actor.ts";

/** The process name under which the user's test code appears in timelines. */
export const TEST = "test";
/** The maximum number of commands per run that are recorded as possible fault targets. */
const MAX_COMMANDS = 20_000;
const PLACES_OF_A_BRANCH = 2;

interface Sent {
  at: CommandPlace;
  atMs: number;
  actor: Actor;
  /** The name of the command as it was sent. An HTTP request has none. */
  name: string | undefined;
  link: Link<Actor>;
  /** The PostgreSQL protocol messages. Undefined for Redis and HTTP. */
  batch: Batch | undefined;
  words: readonly string[] | undefined;
  findAutocommit: ReturnType<Link["askAutocommit"]> | undefined;
  before: Sent | undefined;
  /** For a Lua script, the names of the Redis commands that it called. */
  inner: string;
}

export interface ConnectionUse {
  /** The times of the connection's first and latest traffic. */
  openedMs: number;
  activeMs: number;
  /** The connection's last kind of command, ignoring ROLLBACK, and whether a fault hit that command. */
  last: { kind: string; wasStruck: boolean } | undefined;
  kinds: Set<string>;
}

export interface TrafficOptions {
  faults: readonly CommandFault[];
  timeline: Timeline | undefined;
  nowMs(): number;
  hasReplicas(server: number): boolean;
  /** Whether faults may currently be injected. */
  isOpen(): boolean;
  strike(fault: CommandFault, link: Link<Actor>, actor: Actor, healed: () => void): void;
  closed(link: Link<Actor>): void;
  /**
   * A hook that can delay a command: it calls `go` when the command may be sent. Without it, commands are sent
   * immediately.
   */
  admit?: ((place: CommandPlace, go: () => void) => void) | undefined;
}

/**
 * Observes and counts the commands that processes send, and injects each scheduled fault when its target command
 * appears.
 */
export class Traffic implements ProxiedConnectionHooks<Actor> {
  readonly struck: CommandFault[] = [];
  /** The injection time of each fault in `struck`. */
  readonly struckAtMs: number[] = [];
  readonly order: TimedCommand[] = [];
  readonly ttlsMs = new Set<number>();
  /** The patterns of the keys that a command has given a TTL. */
  readonly expiring = new Set<string>();
  readonly uses = new Map<Link<Actor>, ConnectionUse>();
  readonly requests = new RequestLog();
  shape = 0;
  /**
   * Whether the commands of helper processes, such as a job producer, may be delayed to race with an ordinary event,
   * such as a worker starting. Helper processes are still exempt from all other faults.
   */
  targetsSpared = false;
  /** Called with the connection of every request, including the test code's own requests. */
  onRequest: ((link: Link<Actor>) => void) | undefined;
  /** Called with each command that Redis executes, and the process that sent it, if that is known. */
  onExecuted: ((line: CommandLine, sender: Actor | undefined) => void) | undefined;
  readonly record: ProxiedConnectionHooks<Actor>["record"];
  readonly closed: ProxiedConnectionHooks<Actor>["closed"];
  private readonly options: TrafficOptions;
  private readonly counts = new Map<string, number>();
  private readonly strikes = new Map<CommandFault, { index: number; times: number }>();
  private sent: Sent[] = [];
  private readonly lastOf = new Map<Link<Actor> | Actor, Sent>();
  private running: Sent | undefined;
  private sender: Actor | undefined;

  constructor(options: TrafficOptions) {
    const { timeline, nowMs } = options;
    this.options = options;
    this.closed = options.closed;
    this.record =
      timeline &&
      ((link, kind, text, whole) => {
        const entry = timeline.add({ atMs: nowMs(), process: link.actor?.name ?? TEST, kind, text }, whole);
        if (kind === "command") this.requests.addCommand(link, entry);
        return entry;
      });
  }

  admit({ actor }: Link<Actor>, command: string, go: () => void): void {
    const { admit } = this.options;
    if (!admit || !actor) go();
    else admit({ process: actor.name, command, nth: (this.counts.get(`${actor.name} ${command}`) ?? 0) + 1 }, go);
  }

  sending(link: Link<Actor>, command: string, name?: string): CommandFault | undefined {
    this.onRequest?.(link);
    const actor = link.actor ?? (this.targetsSpared ? link.sparedActor : undefined);
    if (!actor) return undefined;
    const { faults, timeline, isOpen, nowMs } = this.options;
    const nth = (this.counts.get(`${actor.name} ${command}`) ?? 0) + 1;
    this.counts.set(`${actor.name} ${command}`, nth);
    const at = { process: actor.name, command, nth };
    this.shape = (Math.imul(this.shape, 31) + Math.round(nowMs() * 1e3) + actor.number + command.length) | 0;
    if (timeline && !actor.isSpared && this.order.length < MAX_TIMELINE_ENTRIES)
      this.order.push({ atMs: nowMs(), ...at });
    const use = this.noteUse(link);
    use.kinds.add(command);
    if (command !== "ROLLBACK") use.last = { kind: command, wasStruck: false };
    if (!isOpen()) return undefined;
    const sent = {
      at,
      atMs: nowMs(),
      actor,
      name,
      link,
      batch: link.request?.batch,
      words: link.request?.words,
      findAutocommit: link.request?.batch && link.askAutocommit(),
      before: this.lastOf.get(actor),
      inner: "",
    };
    this.lastOf.set(actor, sent).set(link, sent);
    if (this.sent.length < MAX_COMMANDS && !link.isToItself) this.sent.push(sent);
    const isDue = ({ at: first, times = 1 }: CommandFault) => nth >= first.nth && nth < first.nth + times;
    const fault = faults.find(
      (one) => isDue(one) && one.at.process === at.process && isCommand(one.at.command, command),
    );
    // For a request to the `--effect-http` endpoint, skip a fault that does not apply there. The shrinker substitutes
    // faults without checking that.
    if (!fault || (link.isToReceiver && !faultAppliesTo(fault, { traits: OF_AN_EFFECT }))) return undefined;
    if (actor.isSpared && !fault.meanwhile) return undefined;
    use.last = { kind: command, wasStruck: true };
    this.strike(fault, link, actor);
    return fault;
  }

  replying(link: Link<Actor>): void {
    if (link.actor) this.noteUse(link);
  }

  private noteUse(link: Link<Actor>): ConnectionUse {
    const nowMs = this.options.nowMs();
    const use = this.uses.get(link) ?? { openedMs: nowMs, activeMs: nowMs, last: undefined, kinds: new Set() };
    use.activeMs = nowMs;
    if (link.actor && this.uses.size < MAX_COMMANDS) this.uses.set(link, use);
    return use;
  }

  /** The number of injections that the schedule's repeating faults have left. */
  get repeatsLeft(): number {
    const countLeft = (fault: CommandFault) => (fault.times ? fault.times - (this.strikes.get(fault)?.times ?? 0) : 0);
    return this.options.faults.reduce((sum, fault) => sum + countLeft(fault), 0);
  }

  /** Discards the commands recorded so far, so that the search targets no faults at them. */
  forgetCommands(): void {
    this.sent = [];
  }

  /** Records an injected fault that was not tied to a command. */
  noteStrike(fault: CommandFault, entry: RecordedTimelineEntry | undefined): void {
    this.struck.push(fault);
    this.struckAtMs.push(this.options.nowMs());
    if (entry) this.requests.addFaultAtMoment(fault, entry);
  }

  private strike(fault: CommandFault, link: Link<Actor>, actor: Actor): void {
    const note = (kind: TimelineEntry["kind"], text: string) => this.record?.(link, kind, text);
    // A repeated fault is listed once, with the number of times that it has struck.
    const { times: _, ...once } = fault;
    const strikes = this.strikes.getOrInsertComputed(fault, () => ({ index: this.struck.length, times: 0 }));
    strikes.times += 1;
    this.struck[strikes.index] = strikes.times > 1 ? { ...fault, times: strikes.times } : once;
    this.struckAtMs[strikes.index] ??= this.options.nowMs();
    this.sent = [];
    const entry = note("fault", `${fault.at.command}: ${effectOf(fault)}`);
    if (entry) this.requests.addFault(link, this.struck[strikes.index]!, entry);
    this.options.strike(fault, link, actor, () => note("life", `${writeFault(fault)} is over`));
  }

  arriving(link: Link<Actor>): void {
    this.running = this.lastOf.get(link);
    this.sender = link.actor;
  }

  /** Records a command as Redis executes it, to learn which commands scripts call and which TTLs are set. */
  executed(line: CommandLine): void {
    this.onExecuted?.(line, this.sender);
    const { words, client, atMs } = line;
    const name = words[0]!.toUpperCase();
    const { running } = this;
    if (client === "lua" && running && !running.inner.includes(` ${name},`)) running.inner += ` ${name},`;
    const ttlMs = readTtlMs(name, words.slice(1), atMs) ?? 0;
    if (ttlMs > 0 && this.ttlsMs.size < 1_000) this.ttlsMs.add(ttlMs);
    if (ttlMs > 0 && this.expiring.size < 1_000) this.expiring.add(replaceIdsWithWildcards(words[1]!));
  }

  /** How often a process has sent each kind of command, the most frequent first. */
  countCommands(process: string): { command: string; count: number }[] {
    return [...this.counts]
      .filter(([key]) => key.startsWith(`${process} `))
      .map(([key, count]) => ({ command: key.slice(process.length + 1), count }))
      .sort((a, b) => b.count - a.count);
  }

  /**
   * Lists the commands since the last fault, as targets for further faults.
   * @param all if false, keeps only the first few commands with the same kind and predecessor
   */
  commands(all: boolean, withTexts = false): SeenCommand[] {
    const counts = new Map<string, number>();
    const seen: SeenCommand[] = [];
    for (const { at, atMs, actor, name, link, batch, words, findAutocommit, before, inner } of this.sent) {
      const kind = `${actor.group} ${at.command}`;
      const branch = `${kind}${inner} after ${before?.at.command}${before?.inner}`;
      const count = (counts.get(branch) ?? 0) + 1;
      counts.set(branch, count);
      if (!all && count > PLACES_OF_A_BRANCH) continue;
      const traits =
        name === undefined
          ? findTraitsOfLink(link, batch !== undefined && canFail(at.command, batch))
          : findTraits(name, words?.[1], inner, this.options.hasReplicas(link.redisServer));
      seen.push({
        at,
        kind,
        branch,
        traits,
        atMs,
        timeZone: actor.timeZone,
        ...(actor.isSpared && { isOfProducer: true }),
        ...(all && withTexts && { sql: batch?.sql, rowCount: batch?.rowCount, words, autocommit: findAutocommit?.() }),
      });
    }
    return seen;
  }
}

const OF_A_STATEMENT: readonly CommandTrait[] = ["postgres"];
const ON_A_TABLE: readonly CommandTrait[] = ["postgres", "table"];
const OF_AN_EFFECT: readonly CommandTrait[] = ["effect"];

function findTraitsOfLink({ isToPostgres, isToReceiver }: Link<Actor>, isOnTable: boolean): readonly CommandTrait[] {
  if (isToPostgres) return isOnTable ? ON_A_TABLE : OF_A_STATEMENT;
  return isToReceiver ? OF_AN_EFFECT : [];
}

const knownTraits = new Map<string, CommandTrait[]>();

/**
 * Classifies a Redis command, for example as a write, to decide which faults apply. A script inherits the traits of the
 * commands that it called.
 */
function findTraits(name: string, subcommand: string | undefined, inner: string, hasReplicas: boolean): CommandTrait[] {
  const writes = isWrite(name, subcommand);
  return knownTraits.getOrInsertComputed(`${name}${writes}${inner}${hasReplicas}`, () => {
    const names = `${name}${inner}`.toLowerCase().split(/[ ,]+/);
    const has = (flag: "write" | "denyoom") => names.some((one) => commandHasFlag(one, flag));
    const hasWrite = writes || has("write") || names.slice(1).some((one) => isWrite(one));
    const traits: Record<CommandTrait, boolean> = {
      redis: true,
      postgres: false,
      table: false,
      effect: false,
      write: hasWrite,
      memory: has("denyoom"),
      hash: names[0]!.startsWith("evalsha"),
      replicated: hasReplicas && (hasWrite || names.includes("publish")),
    };
    return (Object.keys(traits) as CommandTrait[]).filter((trait) => traits[trait]);
  });
}

/**
 * Whether a sent command is a fault's target. Counterexamples from 0.2.0 may contain unredacted URLs, so the redacted
 * target matches too.
 */
const isCommand = (aimedAt: string, sent: string): boolean =>
  aimedAt === sent || redactSecretPatterns(aimedAt) === sent;
