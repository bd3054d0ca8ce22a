import type { Diagnosis, Evidence, FindingClass, Limit } from "../../contracts/check.ts";
import { commandText, type HistoryEvent } from "../../contracts/history.ts";
import { duration } from "../../core/words.ts";
import { keyChangeOf } from "../../history/key-changes.ts";
import type { Execution } from "../../history/round-index.ts";
import { type CommandEvent, isRequest } from "../../history/trace-events.ts";
import type { Support } from "../../verdict/evidence.ts";
import { type Claim, NEVER_GRANTED } from "../../verdict/needs.ts";
import type { LockRound } from "./round.ts";

/** Decides one property of a lock from the facts of a round. */
export interface Checker {
  property: string;
  /** What it reports, by tag: `ownership: deleted`. */
  classes: Readonly<Record<string, FindingClass>>;
  /** What the property needs to hold in these rounds of one lock. */
  claim: Claim | ((rounds: readonly LockRound[]) => Claim);
  /** What happened in the round that speaks for the property. A text says why the lock or the plan leaves it out, in a few words. */
  tested(round: LockRound): Support["evidence"] | string;
  /** Why evidence is missing, if the round shows more than the claim says. */
  whyNotTested?(round: LockRound): string | undefined;
  cases(round: LockRound): Case[];
  /** What may have violated the property, although the events do not tell. */
  doubts?(round: LockRound): string[];
}

/** One thing that went wrong, or looks wrong. All cases of a class become one finding. */
export interface Case {
  tag: string;
  /** When it happened, ns. */
  atNs: number;
  /** The executions that took part. Cases are connected by them. */
  executions: readonly Execution[];
  /** The finding shows the case with the greatest weight. Default: 0. */
  weight?: number;
  /** For how long a key without a holder stayed in Redis. */
  blockedNs?: number;
  /** What happened, as sentences. Only facts. */
  message(): string;
  notes(): readonly Note[];
  /** What no lock can prevent here. The judge decides whether it is an excuse. */
  limit?: Limit | undefined;
  /** Overrides `suspicion` of the class. */
  isHarmless?: boolean | undefined;
  /** Overrides what the class says of the cause. */
  diagnosis?: (() => Diagnosis | undefined) | undefined;
}

/** An event of the evidence, with what it shows. */
export type Note = readonly [
  event: HistoryEvent | undefined,
  note: string,
  ends?: Pick<Evidence, "promiseEndsAtNs" | "holdEndsAtNs">,
];

export function worker(event: { worker: number; incarnation?: number }): string {
  return (event.incarnation ?? 1) > 1
    ? `worker ${event.worker} (process ${event.incarnation})`
    : `worker ${event.worker}`;
}

/** A command as text, with the lock's name for its key: `DEL k1 in a script`. */
export function commandOf({ key, detail: { command, args, physicalKey, client } }: CommandEvent): string {
  const named = args.map((arg) => (arg === physicalKey ? (key ?? arg) : arg));
  return `${commandText({ command, args: named, physicalKey: key ?? physicalKey })}${client === "lua" ? " in a script" : ""}`;
}

export const durationOfMs = (ms: number): string => duration(ms * 1e6);

export const proven = (cause: string, fix?: string): Diagnosis => ({ cause, certainty: "proven", fix });
export const likely = (cause: string, fix?: string): Diagnosis => ({ cause, certainty: "likely", fix });

/** The number of holds whose key the trace shows, for the properties that need the keys. */
export function holdsWithKeys(round: LockRound): { grants: number } | string {
  const { decides, usesRedis } = round.capabilities;
  if (!decides || !usesRedis) return "the lock stores no keys of its own in Redis";
  if (!round.plan.trace && round.trace.length === 0) return "no command trace";
  const followed = round.holds.filter((hold) => round.entriesOf(hold).some(({ end }) => end?.how !== "unknown"));
  return { grants: followed.length };
}

export function whyNoKeys(round: LockRound): string {
  const { holds, trace } = round;
  if (holds.length === 0) return NEVER_GRANTED;
  if (!trace.some(isRequest))
    return "Holdfast recorded no Redis commands from the lock. The lock must use the servers in `context.nodes`. Behind TLS or Toxiproxy, commands cannot be read: use `--trace on`, which uses MONITOR.";
  const unread = trace.find(
    (event) =>
      event.detail.kind === "command" && event.key && ["unknown", "count"].includes(keyChangeOf(event.detail).kind),
  );
  if (!unread && holds.some((hold) => round.entriesOf(hold).length > 0))
    return "Holdfast could not see when the lock keys were deleted or expired. The command trace was probably interrupted while they were held.";
  const example = unread ? ` The lock sends ${(unread as CommandEvent).detail.command}.` : "";
  return `Holdfast could not identify the lock's Redis key. It tracks strings, hashes, sets and sorted sets that are written during acquire.${example}`;
}

export const whyNoGrant = ({ holds }: LockRound): string | undefined =>
  holds.length === 0 ? NEVER_GRANTED : undefined;

export const whyNoJob = ({ index, plan }: LockRound): string | undefined =>
  plan.load.kind === "open" && index.arrivals.size === 0
    ? "No job arrived. Use a higher --rate or a longer --duration."
    : undefined;
