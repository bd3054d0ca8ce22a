import { type CommandFault, effectOf } from "../contracts/command-fault.ts";
import { findKeys } from "../redis/commands.ts";
import type { Link, ProxiedRequest } from "./link.ts";
import type { Breakpoint } from "./places/origins.ts";
import { type RecordedTimelineEntry, withLuaScriptTitles } from "./timeline.ts";

export interface InjectedRequestFault {
  fault: CommandFault;
  atMs: number;
  /** The keys, channels, tables or hosts that the faulted command accesses. */
  touches: readonly string[];
  /** The source line that sent the faulted command. `caller` is one stack frame above it. */
  place: string | undefined;
  caller: string | undefined;
  stop: Breakpoint | undefined;
}

/** Annotates a run's timeline with the keys that each request accesses, and with the faults that hit it. */
export class RequestLog {
  private readonly struck = new Map<
    Pick<ProxiedRequest, "sent">,
    { fault: CommandFault; entry: RecordedTimelineEntry }
  >();

  /** Annotates the timeline entry of the connection's current request with its keys and any injected fault. */
  addCommand({ request }: Pick<Link, "request">, entry: RecordedTimelineEntry): void {
    if (!request) return;
    describeRequest(request, entry);
    const struck = this.struck.get(request);
    if (!struck) return;
    const effect = effectOf(struck.fault);
    // A network partition keeps its own timeline entry to show when it began, because the command that it delays
    // arrives only after it ends.
    if (struck.fault.name === "partition") struck.entry.text = effect;
    else struck.entry.isWithCommand = true;
    entry.fault = struck.entry.isWithCommand ? effect : "was paused until now";
  }

  /** Records a fault injected at the connection's current request. */
  addFault(link: Pick<Link, "request">, fault: CommandFault, entry: RecordedTimelineEntry): void {
    describeRequest(link.request!, entry);
    this.struck.set(link.request!, { fault, entry });
  }

  addFaultAtMoment(fault: CommandFault, entry: RecordedTimelineEntry): void {
    this.struck.set({}, { fault, entry });
  }

  listFaults(): InjectedRequestFault[] {
    // List a repeated fault once, at its first injection, with its final repeat count.
    const byPlace = Map.groupBy([...this.struck], ([, { fault }]) => JSON.stringify(fault.at));
    const firsts = [...byPlace.values()].map((same) => ({
      ...same[0]![0],
      ...same[0]![1],
      fault: same.at(-1)![1].fault,
    }));
    return firsts.map(({ sent, fault, entry }) => ({
      fault: { ...fault, at: { ...fault.at, command: withLuaScriptTitles(fault.at.command) } },
      atMs: entry.atMs,
      touches: entry.touches ?? [],
      place: entry.place,
      caller: sent?.origin?.caller,
      stop: sent?.origin?.stop,
    }));
  }
}

function describeRequest({ sent, words, kind = "" }: ProxiedRequest, entry: RecordedTimelineEntry): void {
  sent?.shownBy.push(entry);
  // Record what the request accesses: a Redis command's keys, or else the SQL table or HTTP host, which is the second
  // word of `kind`.
  entry.touches = words ? findSubjects(words) : (/^\S+ ([^/ #]+)/.exec(kind)?.slice(1) ?? []);
}

function findSubjects([word = "", ...args]: readonly string[]): string[] {
  const name = word.toUpperCase();
  return /^S?(PUBLISH|SUBSCRIBE)$/.test(name) ? args.slice(0, 1) : findKeys(name, args);
}
