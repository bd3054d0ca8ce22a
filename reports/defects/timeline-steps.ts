// Turns the timeline of a simulation or a scenario into the steps of a defect.
import { ORDINARY_EVENTS } from "../../harness/contracts/command-fault.ts";
import type { TimelineEntry } from "../../harness/results/simulation-schema.ts";
import { isUserCode } from "../evidence/source.ts";
import { type DefectStep, foldRepeatedSteps } from "./defect.ts";

const QUEUED = " → QUEUED";
const MAX_TRANSACTION_LENGTH = 50;

/** What BullMQ's scripts do, by the comment that each script starts with. */
const QUEUE_SCRIPTS: readonly [title: RegExp, describe: (reply: string | undefined) => string][] = [
  [/^Adds a .*job/, (id) => (id ? `adds job ${id}` : "adds a job")],
  [/^Move next job/, describeFetch],
  [/^Move stalled jobs/, (ids = "") => (/\w/.test(ids) ? `requeues stalled jobs ${ids}` : "looks for stalled jobs")],
  [/^Move job from active to a fin/, (code) => (code?.startsWith("-") ? "cannot finish the job" : "finishes the job")],
  [/^Extend lock/, () => "renews the job's lock"],
  [/^(Retries a failed job|Moves job from active to del)/, () => "requeues the job for another attempt"],
];

function describeFetch(reply: string | undefined): string {
  if (reply === undefined || reply.startsWith("[0 ")) return "asks for a job";
  return `takes the job ${/ data (\S+)/.exec(reply)?.[1]?.replace(/…]$/, "…") ?? ""}`.trimEnd();
}

function describeCommand({ text, reply }: TimelineEntry): string {
  const title = /^EVAL "(.*)/.exec(text)?.[1] ?? "";
  const describe = QUEUE_SCRIPTS.find(([pattern]) => pattern.test(title))?.[1];
  if (!describe) return reply === undefined ? text : `${text} → ${reply}`;
  const isError = /^[A-Z]{3,} /.test(reply ?? "");
  return isError ? `${describe(undefined)} → ${reply}` : describe(reply);
}

const describeMark = ({ reply, replyWithoutFault }: TimelineEntry): string =>
  reply === replyWithoutFault ? "as after a success" : "the first difference";

function describeEntry(entry: TimelineEntry, isMarked: boolean): DefectStep[] {
  const { atMs, process: actor, kind, text, fault, place, isSentAgain } = entry;
  const step = { atMs, actor, place };
  if (kind === "violation") return [];
  if (kind === "output") return [{ ...step, text: `prints "${text}"` }];
  if (kind === "life" && /^(redis-kill|refuse)\(.*\) is over$/.test(text))
    return [{ atMs, actor: "", text: "Redis is back" }];
  if (kind === "life") return [{ ...step, text: text.replace(/^worker-stop\(.*\) is over$/, "resumes") }];
  const event = Object.values(ORDINARY_EVENTS).find((clause) => (fault ?? text).includes(`${clause} before`));
  if (kind === "fault") return [{ ...step, isFault: event === undefined, text: describeFaultEntry(entry) }];
  const command = {
    ...step,
    text: `${kind === "reply" ? "gets the reply: " : ""}${describeCommand(entry)}`,
    ...(entry.reply === "accepted" && { isEffect: true }),
    note: isMarked ? describeMark(entry) : isSentAgain ? "sent again" : undefined,
    isContext: place !== undefined && !isUserCode(place) && /^EVAL /.test(describeCommand(entry)) && !fault,
  };
  if (fault === undefined) return [command];
  if (event) return [{ ...command, note: fault.replace(" before the command arrived", " just before") }];
  const delay = /^the command (arrived .* late)$/.exec(fault)?.[1];
  return delay ? [{ ...command, note: delay }] : [command, { atMs, actor, isFault: true, text: fault }];
}

/**
 * Describes a fault whose command never reached its server. The timeline has it as
 * `SET a: was killed before the command was sent`.
 */
function describeFaultEntry(entry: TimelineEntry): string {
  const [, text, effect] = /^(.*): (.*)$/.exec(entry.fault ? `${entry.text}: ${entry.fault}` : entry.text) ?? [];
  if (!text || !effect) return entry.text;
  const command = describeCommand({ ...entry, text });
  const quoted = /^[a-z]/.test(command) ? `"${command}"` : command;
  const named = command.startsWith(text) ? quoted : `the command that ${command}`;
  return effect.includes("the command") ? effect.replace("the command", () => named) : `${effect}, at ${named}`;
}

/** Writes the commands that Redis has queued and their EXEC as one step, if that fits on a line. */
function foldTransactions(steps: readonly DefectStep[]): DefectStep[] {
  const folded: DefectStep[] = [];
  for (const step of steps) {
    const from = 1 + folded.findLastIndex(({ actor, text }) => actor !== step.actor || !text.endsWith(QUEUED));
    const queued = step.text.startsWith("EXEC") ? folded.slice(from) : [];
    const text = [...queued.map((one) => one.text.slice(0, -QUEUED.length)), step.text].join("; ");
    const note = [...queued, step].find((one) => one.note)?.note;
    if (queued.length === 0 || text.length > MAX_TRANSACTION_LENGTH) folded.push(step);
    else folded.splice(from, queued.length, { ...step, text, note });
  }
  return folded;
}

/**
 * A timeline notes a kill at the command that it was aimed at. Commands that were sent right behind that one still came
 * first.
 */
function moveKillsAfterCommands(timeline: readonly TimelineEntry[]): TimelineEntry[] {
  const entries = timeline.map((entry) => ({ ...entry }));
  for (const [index, entry] of entries.entries()) {
    const next = entries[index + 1];
    if (entry.kind !== "command" || !entry.fault?.startsWith("was killed before the reply")) continue;
    if (next?.kind === "command" && next.process === entry.process && !next.fault && next.atMs - entry.atMs < 1)
      [entry.fault, next.fault] = [undefined, entry.fault];
  }
  return entries;
}

/** @param markedAt the index of the entry that the finding's contrast refers to */
export function describeTimelineSteps(timeline: readonly TimelineEntry[], markedAt?: number): DefectStep[] {
  const steps = moveKillsAfterCommands(timeline).flatMap((entry, at) => describeEntry(entry, at === markedAt));
  return foldRepeatedSteps(foldTransactions(steps));
}
