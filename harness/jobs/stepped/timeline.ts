// Tells a job's own steps for a finding: its commands and outside calls with their source lines, without polls or the queue's bookkeeping.

import { findKeys, isScript, keyPattern } from "../../redis/commands.ts";
import { isMailCall } from "../../results/app-schema.ts";
import type { TimelineEntry } from "../../results/simulation-schema.ts";
import type { Deployment } from "../../service/host/deployment.ts";
import { LOOPBACK } from "../../service/host/ports.ts";
import type { ProxiedCommand } from "../../service/host/traffic.ts";
import { skipHelperStackFrames } from "../../traffic/helper-lines.ts";
import { MAIL_COMMAND } from "../../traffic/link.ts";
import { findPackageOfFile } from "../../traffic/places/places.ts";
import { withLuaScriptTitles } from "../../traffic/timeline.ts";

/** The name under which the traffic log has the calls that stubs received. */
export const PROVIDER = "provider";

export class JobTimeline {
  private readonly deployment: Deployment;
  /** The source line of each kind of command that only one line of the recorded job sent. Later workers are killed before they could report theirs. */
  private readonly places = new Map<string, string | undefined>();
  /** The lists to which the job adds jobs that no worker of this run takes. */
  followUpQueues: readonly string[] = [];
  private writtenPatterns: string[] = [];
  private isQueueData: (name: string) => boolean = () => false;

  constructor(deployment: Deployment) {
    this.deployment = deployment;
  }

  /** Call this at the end of the recorded job. @param written the keys that it changed, apart from its queue */
  async learn(written: readonly string[], isQueueData = this.isQueueData): Promise<void> {
    const { places, traffic, options } = this.deployment;
    this.writtenPatterns = written.map(keyPattern);
    this.isQueueData = isQueueData;
    await places.finish(traffic.log.commands, options.cwd);
    const sent = traffic.log.commands.filter(({ entries }) => entries.length > 0);
    const located = skipHelperStackFrames(sent.map(({ entries }) => entries[0]!));
    for (const [index, { plainKind }] of sent.entries()) {
      const { place } = located[index]!;
      const isOnlyLine = !this.places.has(plainKind) || this.places.get(plainKind) === place;
      this.places.set(plainKind, isOnlyLine && place && !findPackageOfFile(place) ? place : undefined);
    }
  }

  /** Lists what the workers have done since they started. Calls have the kind `output`. */
  read(process: string, offsetMs = 0): TimelineEntry[] {
    const { commands, entries } = this.deployment.traffic.log;
    const own = new Map(
      commands.filter((command) => this.isOwn(command)).map(({ entries: [entry], plainKind }) => [entry, plainKind]),
    );
    return entries.flatMap((entry, index): TimelineEntry | [] => {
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
      if (!own.has(entry)) return [];
      const { reply } = entries.find((other, at) => at > index && other.kind === "reply" && other.text === text) ?? {};
      return { ...step, text: withLuaScriptTitles(text), reply, place: this.places.get(own.get(entry)!) };
    });
  }

  /** The source line that sent a request to `--effect-http`. */
  private findEffectLine(text: string): string | undefined {
    const [kind, other] = [...this.places.keys()].filter((one) =>
      one.startsWith(`${text.split(" ", 1)[0]} ${LOOPBACK}/`),
    );
    return kind && !other ? this.places.get(kind) : undefined;
  }

  private isOwn({ kind, words, sql = "" }: ProxiedCommand): boolean {
    const names = words
      ? findKeys(words[0]!.toUpperCase(), words.slice(1))
      : (sql.replaceAll('"', "").match(/[\w.]+/g) ?? []);
    // Adding a follow-up job is the job's own work, although the queue library sends the command.
    if (words && isScript(words[0]!.toUpperCase()) && names.some((key) => this.followUpQueues.includes(key)))
      return !this.deployment.traffic.isBackgroundKind(kind);
    if (words && !names.some((key) => this.writtenPatterns.includes(keyPattern(key)))) return false;
    return names.length > 0 && !names.some(this.isQueueData) && !this.deployment.traffic.isBackgroundKind(kind);
  }
}
