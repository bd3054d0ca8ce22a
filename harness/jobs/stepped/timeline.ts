// Tells a job's own steps for a finding: its commands and outside calls with their source lines, without idle polls or
// a queue library's bookkeeping.

import { findKeys, isScript, keyPattern } from "../../redis/commands.ts";
import { isMailCall } from "../../results/app-schema.ts";
import type { TimelineEntry } from "../../results/simulation-schema.ts";
import type { Deployment } from "../../service/host/deployment.ts";
import { LOOPBACK } from "../../service/host/ports.ts";
import type { ProxiedCommand } from "../../service/host/traffic.ts";
import { skipHelperStackFrames } from "../../traffic/helper-lines.ts";
import { BLOCKING_REDIS_COMMAND } from "../../traffic/join-entries.ts";
import { MAIL_COMMAND } from "../../traffic/link.ts";
import { findPackageOfFile } from "../../traffic/places/places.ts";
import { type RecordedTimelineEntry, withLuaScriptTitles } from "../../traffic/timeline.ts";

/** The name under which the traffic log has the calls that stubs received. */
export const PROVIDER = "provider";

/** The replies to a poll that found nothing, and to a heartbeat. */
const IDLE_REPLY = /^(nil|OK|no rows|\w+ 0|[A-Z]{3,} \D.*|[[\] 0-]*)$/;

/** Removes the tokens, ids and times from a reply, which differ between any two runs. */
const maskReply = (reply = ""): string => reply.replace(/\S*…|(?=[\w:.-]*\d)[\w:.-]{6,}/g, "*");

/** Finds the reply to each entry: the first one after it that repeats its text. */
function matchReplies(entries: readonly RecordedTimelineEntry[]): Map<RecordedTimelineEntry, string | undefined> {
  const nextReplies = new Map<string, string | undefined>();
  return new Map(
    entries.toReversed().map((entry) => {
      if (entry.kind === "reply") nextReplies.set(entry.text, entry.reply);
      return [entry, nextReplies.get(entry.text)];
    }),
  );
}

export class JobTimeline {
  private readonly deployment: Deployment;
  /**
   * The source line of each kind of command that only one line of the recorded job sent. Later workers are killed
   * before they could report theirs.
   */
  private readonly places = new Map<string, string | undefined>();
  /** The lists to which the job adds jobs that no worker of this run takes. */
  followUpQueues: readonly string[] = [];
  /** The replies that each kind of command got in the recorded job, which had no fault, by their masked text. */
  private readonly replies = new Map<string, Map<string, string>>();
  private queuePatterns: string[] = [];
  private isQueueData: (name: string) => boolean = () => false;

  constructor(deployment: Deployment) {
    this.deployment = deployment;
  }

  /** Call this at the end of the recorded job. @param queues the keys and tables that its producer changed */
  async learn(queues: readonly string[], isQueueData = this.isQueueData): Promise<void> {
    const { places, traffic, options } = this.deployment;
    this.queuePatterns = queues.map(keyPattern);
    this.isQueueData = isQueueData;
    await places.finish(traffic.log.commands, options.cwd);
    const sent = traffic.log.commands.filter(({ entries }) => entries.length > 0);
    const located = skipHelperStackFrames(sent.map(({ entries }) => entries[0]!));
    const replies = matchReplies(traffic.log.entries);
    for (const [index, { plainKind, entries }] of sent.entries()) {
      const reply = replies.get(entries[0]!);
      if (reply !== undefined) this.replies.getOrInsert(plainKind, new Map()).getOrInsert(maskReply(reply), reply);
      const { place } = located[index]!;
      const isOnlyLine = !this.places.has(plainKind) || this.places.get(plainKind) === place;
      this.places.set(plainKind, isOnlyLine && place && !findPackageOfFile(place) ? place : undefined);
    }
  }

  /** Lists what the workers have done since they started. Calls have the kind `output`. */
  read(process: string, offsetMs = 0): TimelineEntry[] {
    const { commands, entries } = this.deployment.traffic.log;
    const commandOf = new Map(commands.map((command) => [command.entries[0], command]));
    const replies = matchReplies(entries);
    const polls = new Set<string>();
    return entries.flatMap((entry): TimelineEntry | [] => {
      const { kind, text } = entry;
      const step = { atMs: entry.atMs + offsetMs, process, kind, text };
      if (kind === "fault") return step;
      if (this.deployment.effects.isOwnEntry(entry) && entry.process !== PROVIDER)
        return { ...step, kind: "output", text: `effect: ${text}`, place: this.findEffectLine(text) };
      if (kind === "output" && entry.process === PROVIDER)
        return {
          ...step,
          reply: entry.reply,
          fault: entry.fault,
          place: this.places.get(isMailCall(text) ? MAIL_COMMAND : text.replace(/:\d+\//, "/")),
        };
      if (kind === "reply" && BLOCKING_REDIS_COMMAND.test(text) && this.hasFoundWork(text.split(" "), entry.reply))
        return { ...step, kind: "command", reply: entry.reply };
      const command = commandOf.get(entry);
      if (!command || !this.isOwn(command)) return [];
      const reply = replies.get(entry);
      const shown = { ...step, text: withLuaScriptTitles(text), reply, place: this.places.get(command.plainKind) };
      if (!this.deployment.traffic.isBackgroundKind(command.kind))
        return { ...shown, replyWithoutFault: this.findReplyWithoutFault(command, reply) };
      const poll = `${command.kind} ${maskReply(reply)}`;
      return this.hasFoundWork(listNames(command), reply) && !polls.has(poll) && polls.add(poll) ? shown : [];
    });
  }

  private findReplyWithoutFault({ plainKind }: ProxiedCommand, reply: string | undefined): string | undefined {
    const replies = this.replies.get(plainKind);
    return reply === undefined || replies?.has(maskReply(reply)) ? reply : replies?.values().next().value;
  }

  /** Whether a poll of the job's queue returned something, as when it takes the job. */
  private hasFoundWork(names: readonly string[], reply = "nil"): boolean {
    const isQueue = (name: string) => this.queuePatterns.includes(keyPattern(name)) && !this.isQueueData(name);
    return names.some(isQueue) && !IDLE_REPLY.test(reply);
  }

  /** The source line that sent a request to `--effect-http`. */
  private findEffectLine(text: string): string | undefined {
    const [kind, other] = [...this.places.keys()].filter((one) =>
      one.startsWith(`${text.split(" ", 1)[0]} ${LOOPBACK}/`),
    );
    return kind && !other ? this.places.get(kind) : undefined;
  }

  private isOwn(command: ProxiedCommand): boolean {
    const [names, verb] = [listNames(command), command.words?.[0]?.toUpperCase() ?? ""];
    // Adding a follow-up job is the job's own work, although the queue library sends the command.
    if (isScript(verb) && names.some((key) => this.followUpQueues.includes(key))) return true;
    return names.length > 0 && !names.some(this.isQueueData);
  }
}

/** The keys of a Redis command, or the words of a statement, which include its tables. */
const listNames = ({ words, sql = "" }: ProxiedCommand): string[] =>
  words ? findKeys(words[0]!.toUpperCase(), words.slice(1)) : (sql.replaceAll('"', "").match(/[\w.]+/g) ?? []);
