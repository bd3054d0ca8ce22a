// Compares a stepped job after its fault with the same job without one.
import { isReadOnly } from "../../redis/commands.ts";
import { type CrashStep, isMailCall } from "../../results/app-schema.ts";
import type { TimelineEntry } from "../../results/simulation-schema.ts";

/** Splits a job's commands and calls at its first fault. A call that the fault hit is in neither part. */
export function splitAtFault(timeline: readonly TimelineEntry[]): Record<"before" | "after", TimelineEntry[]> {
  const faultAt = timeline.findIndex(({ kind, fault }) => kind === "fault" || fault);
  const commands = (entries: TimelineEntry[]) => entries.filter(({ kind }) => kind === "command" && faultAt >= 0);
  return { before: commands(timeline.slice(0, faultAt)), after: commands(timeline.slice(faultAt + 1)) };
}

export const isDifferent = ({ reply, replyWithoutFault = reply }: TimelineEntry): boolean =>
  reply !== replyWithoutFault;

export const isCall = ({ text }: TimelineEntry): boolean =>
  /^(effect:|(GET|POST|PUT|PATCH|DELETE) [\w.:-]+\/)/.test(text) || isMailCall(text);

export const mayWrite = ({ text }: TimelineEntry): boolean =>
  !isReadOnly(text.split(" ", 1)[0]!) && !/^SELECT/i.test(text);

const nameCommand = ({ text }: TimelineEntry): string => text.split(" ", 1)[0]!;

export function contrastWithPassingJob({
  timeline = [],
  outcome,
  ending,
}: CrashStep): { text: string; step?: number } | undefined {
  const { after } = splitAtFault(timeline);
  const differing = after.find(isDifferent);
  if (differing) {
    const text = `Without the fault. The marked ${nameCommand(differing)} then returns ${differing.replyWithoutFault}. Here it returns ${differing.reply}.`;
    return { text, step: timeline.indexOf(differing) };
  }
  const usual = after.filter(({ replyWithoutFault }) => replyWithoutFault !== undefined);
  const write = usual.findLast((entry) => entry.process === timeline[0]!.process && mayWrite(entry));
  // If the queue saw the attempt fail, the worker did not take it for a success.
  if (!write || (ending && ending.state !== "completed") || (outcome !== "lost" && outcome !== "half-done"))
    return undefined;
  const text = `Without the fault. Here the worker still sends the marked ${nameCommand(write)}, as it does after a success.`;
  return { text, step: timeline.indexOf(write) };
}
