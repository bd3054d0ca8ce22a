import { isDeepStrictEqual } from "node:util";
import type { PlannedFault } from "../../contracts/fault.ts";
import type { CommandDetail, FaultDetail, HistoryEvent } from "../../contracts/history.ts";
import { scriptCommands } from "../../faults/proxy/network/command-faults.ts";
import { ReplyFramer } from "../../faults/proxy/resp/framers.ts";
import { isScript } from "../../redis/commands.ts";
import { RequestParser } from "../../redis/resp.ts";
import type { ComparedStep } from "../../search/contrast.ts";
import { findHandle } from "../../simulation/net/sockets.ts";
import type { VirtualWorld } from "../../simulation/servers/world.ts";
import { CallSiteTracker, trackRequestCallSite } from "../../traffic/places/calls.ts";
import type { SentRequest } from "../../traffic/places/match-requests.ts";
import type { CallLocation } from "../../traffic/places/quote-source.ts";
import { abbreviateRedisReply } from "../../traffic/timeline.ts";

/** The Redis command that a fault hit, and the source line that sent it. */
export interface FaultedCallSite extends CallLocation {
  command: string;
}

interface SentCommand {
  worker: number;
  atNs: number;
  name: string;
  args: readonly string[];
  request: SentRequest;
  /** The reply that the client received, if any. */
  reply?: string;
  repliedAtNs?: number;
}

/** A command of the lock, with the reply that its client received. */
export interface LockCommand extends ComparedStep {
  worker: number;
  reply: string | undefined;
  place: string | undefined;
}

const HANDSHAKE = /^(HELLO|AUTH|SELECT|CLIENT|INFO|PING|QUIT)$/;

/** Keeps of a reply what two runs can share: tokens, times and TTLs differ even if nothing goes wrong. */
const generalizeReply = (reply = "none"): string => reply.replace(/[\w-]*\d[\w-]{2,}/g, "*");

/** Pairs the replies on one connection with its commands. */
class Connection {
  readonly parser = new RequestParser();
  readonly unanswered: SentCommand[] = [];
  /**
   * True once the connection has sent SUBSCRIBE. Replies are then no longer matched to commands, because published
   * messages arrive among them.
   */
  private isSubscribed = false;
  private nowNs = 0;
  private readonly framer = new ReplyFramer(({ bytes }) => {
    const command = this.unanswered.shift();
    this.isSubscribed ||= command?.name.endsWith("SUBSCRIBE") === true;
    if (command && !this.isSubscribed)
      Object.assign(command, { reply: abbreviateRedisReply(bytes), repliedAtNs: this.nowNs });
  });

  receive(packet: Buffer, nowNs: number): void {
    this.nowNs = nowNs;
    this.framer.scan(packet);
  }
}

const findPlace = ({ request: { origin } }: SentCommand): string | undefined => origin?.call ?? origin?.library;

/** Finds the lines of code and the replies of the commands of one schedule. */
export class LockCallSiteRecorder {
  private readonly sent: SentCommand[] = [];
  private readonly connections = new Map<object, Connection>();
  private calls: CallSiteTracker | undefined;

  watch({ time, network }: VirtualWorld): void {
    this.calls = new CallSiteTracker(time, network, (socket, packet) => {
      const worker = /^worker:(\d+)$/.exec(findHandle(socket)?.process.name ?? "")?.[1];
      // Ignore connections that do not start with a RESP array (`*`), because a lock may also talk to servers other
      // than Redis.
      if (!worker || (!this.connections.has(socket) && packet[0] !== 0x2a)) return;
      const commands: string[][] = [];
      const { parser, unanswered } = this.connections.getOrInsertComputed(socket, () => new Connection());
      parser.push(packet, commands);
      for (const [word = "", ...args] of commands) {
        const request = trackRequestCallSite(packet, Buffer.from([word, ...args].join(" "), "latin1"), word)!;
        this.sent.push({ worker: Number(worker), atNs: time.nowNs, name: word.toUpperCase(), args, request });
        unanswered.push(this.sent.at(-1)!);
      }
    });
    this.calls.onReply = (socket, packet) => this.connections.get(socket)?.receive(packet, time.nowNs);
  }

  stop(): void {
    this.calls?.finish();
  }

  /**
   * Annotates each traced command with its source location and reply, from the worker's latest matching request.
   * Commands inside a script get the script call's location.
   */
  addPlaces(events: readonly HistoryEvent[]): void {
    const ofScripts = new Map<number, string | undefined>();
    for (const event of events) {
      if (event.op === "fault") this.describeHits(event.detail as Partial<FaultDetail>);
      if (event.op !== "trace" || event.detail?.kind !== "command") continue;
      const detail = event.detail as CommandDetail;
      const same = this.sent.findLast((one) => one.atNs <= event.atNs && isTraced(one, detail));
      if (detail.client !== "lua") ofScripts.set(detail.node, same && findPlace(same));
      const place = ofScripts.get(detail.node);
      if (place !== undefined) Object.assign(detail, { place });
      const underWay = this.sent.filter(
        (one) => one.atNs <= event.atNs && event.atNs <= (one.repliedAtNs ?? 0) && isTraced(one, detail),
      );
      // Attach a reply only if all identical commands in flight got the same one, because their replies cannot be told
      // apart.
      const [reply, different] = new Set(underWay.map((one) => one.reply));
      if (detail.client !== "lua" && reply && !different) Object.assign(detail, { reply });
    }
  }

  /** Lists the commands that the workers sent, in order. */
  listCommands(): LockCommand[] {
    return this.sent
      .filter(({ name }) => !HANDSHAKE.test(name))
      .map((one) => ({
        actor: String(one.worker),
        action: one.name === "EVALSHA" ? "EVAL" : one.name,
        outcome: generalizeReply(one.reply),
        at: one.atNs,
        worker: one.worker,
        reply: one.reply,
        place: findPlace(one),
      }));
  }

  private describeHits({ hits = [], params }: Partial<FaultDetail>): void {
    const names = commandNames(params?.command);
    for (const hit of hits) {
      const same = this.sent.findLast(
        ({ worker, atNs, name }) => hit.source === `client:${worker}` && atNs <= hit.atNs && names.includes(name),
      );
      if (same) Object.assign(hit, { command: same.name, place: findPlace(same) });
    }
  }

  /**
   * Finds the command and source line that a fault hit. Undefined if the fault targets no command, or that command was
   * never sent.
   */
  findCall(
    { name, targets, parameters, trigger }: PlannedFault,
    events: readonly HistoryEvent[],
  ): FaultedCallSite | undefined {
    const plannedAtMs = trigger.kind === "at" ? trigger.atMs : null;
    const injected = events.find(
      ({ op, outcome, error, detail = {} }) =>
        op === "fault" &&
        outcome === "inject" &&
        error === undefined &&
        isDeepStrictEqual(
          [detail.name, detail.target, detail.params, detail.plannedAtMs],
          [name, targets.join(" "), parameters, plannedAtMs],
        ),
    );
    const waitsFor = trigger.kind === "on" ? trigger.command : undefined;
    const names = commandNames(waitsFor ?? parameters.command);
    const workers = targets.flatMap((target) => /^(?:worker|client):(\d+)/.exec(target)?.[1] ?? []).map(Number);
    const fitting = this.sent.filter(
      (one) => names.includes(one.name) && (workers.length === 0 || workers.includes(one.worker)),
    );
    if (!injected) return undefined;
    const struck = waitsFor
      ? fitting.findLast(({ atNs }) => atNs <= injected.atNs)
      : fitting.filter(({ atNs }) => atNs >= injected.atNs)[Number(parameters.nth ?? 1) - 1];
    return struck && { command: struck.name, place: findPlace(struck), caller: struck.request.origin?.caller };
  }
}

/** Matches a sent command with a traced one. The trace truncates long arguments, and abbreviates scripts. */
const isTraced = ({ worker, name, args }: SentCommand, traced: CommandDetail): boolean =>
  worker === traced.worker &&
  name === traced.command &&
  traced.args.every((arg, at) => args[at]?.startsWith(at === 0 && isScript(name) ? arg.replace(/#\w{8}$/, "") : arg));

/** Expands a fault's command pattern, such as `SET|EVAL`, into command names, including variants such as EVALSHA. */
const commandNames = (pattern: unknown): string[] =>
  String(pattern)
    .split("|")
    .flatMap((one) => scriptCommands.get(one) ?? one);
