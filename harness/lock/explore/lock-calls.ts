import { isDeepStrictEqual } from "node:util";
import type { PlannedFault } from "../../contracts/fault.ts";
import type { CommandDetail, HistoryEvent } from "../../contracts/history.ts";
import { remembered } from "../../core/remembered.ts";
import { scriptCommands } from "../../faults/proxy/network/command-faults.ts";
import { isScript } from "../../redis/commands.ts";
import { RequestParser } from "../../redis/resp.ts";
import { findHandle } from "../../simulation/net/sockets.ts";
import type { VirtualWorld } from "../../simulation/servers/world.ts";
import { Calls, noteRequest } from "../../traffic/places/calls.ts";
import type { SentRequest } from "../../traffic/places/match-requests.ts";
import type { Call } from "../../traffic/places/quote-source.ts";

/** The command of a fault, and the line of the lock that sends it. */
export interface FaultCall extends Call {
  command: string;
}

interface SentCommand {
  worker: number;
  atNs: number;
  name: string;
  args: readonly string[];
  request: SentRequest;
}

const findPlace = ({ request: { origin } }: SentCommand): string | undefined => origin?.call ?? origin?.library;

/** Finds the lines of code behind the commands of one schedule. */
export class LockCalls {
  private readonly sent: SentCommand[] = [];
  private readonly parsers = new Map<object, RequestParser>();
  private calls: Calls | undefined;

  watch({ time, network }: VirtualWorld): void {
    this.calls = new Calls(time, network, (socket, packet) => {
      const worker = /^worker:(\d+)$/.exec(findHandle(socket)?.process.name ?? "")?.[1];
      // A lock may also speak to other servers than Redis.
      if (!worker || (!this.parsers.has(socket) && packet[0] !== 0x2a)) return;
      const commands: string[][] = [];
      remembered(this.parsers, socket, () => new RequestParser()).push(packet, commands);
      for (const [word = "", ...args] of commands) {
        const request = noteRequest(packet, Buffer.from([word, ...args].join(" "), "latin1"), word)!;
        this.sent.push({ worker: Number(worker), atNs: time.nowNs, name: word.toUpperCase(), args, request });
      }
    });
  }

  stop(): void {
    this.calls?.finish();
  }

  /** Gives each command of the trace the place of the last such command that its worker had sent. A script passes its place on. */
  addPlaces(events: readonly HistoryEvent[]): void {
    const ofScripts = new Map<number, string | undefined>();
    for (const event of events) {
      if (event.op !== "trace" || event.detail?.kind !== "command") continue;
      const detail = event.detail as CommandDetail;
      const same = this.sent.findLast((one) => one.atNs <= event.atNs && isTraced(one, detail));
      if (detail.client !== "lua") ofScripts.set(detail.node, same && findPlace(same));
      const place = ofScripts.get(detail.node);
      if (place !== undefined) Object.assign(detail, { place });
    }
  }

  /** Undefined: the fault is not aimed at a command, or its command never came. */
  findCall(
    { name, targets, parameters, trigger }: PlannedFault,
    events: readonly HistoryEvent[],
  ): FaultCall | undefined {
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
    const names = String(waitsFor ?? parameters.command)
      .split("|")
      .flatMap((one) => scriptCommands.get(one) ?? one);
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

/** The trace cuts long arguments, and gives a script a short name. */
const isTraced = ({ worker, name, args }: SentCommand, traced: CommandDetail): boolean =>
  worker === traced.worker &&
  name === traced.command &&
  traced.args.every((arg, at) => args[at]?.startsWith(at === 0 && isScript(name) ? arg.replace(/#\w{8}$/, "") : arg));
