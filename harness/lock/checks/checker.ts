import type { Diagnosis, Evidence, Finding, FindingClass, Limit } from "../../contracts/check.ts";
import { commandText, type HistoryEvent } from "../../contracts/history.ts";
import { keyChangeOf } from "../../history/key-changes.ts";
import type { JobExecution, RecordedCall } from "../../history/round-index.ts";
import { type CommandEvent, isDirectClientCommand } from "../../history/trace-events.ts";
import type { PropertyEvidence } from "../../verdict/evidence.ts";
import { LOCK_NEVER_GRANTED_MESSAGE, type PropertyKind } from "../../verdict/needs.ts";
import type { LockRound } from "./round.ts";

/** Checks one lock property, such as mutual exclusion, against a round's history. */
export interface LockPropertyChecker {
  property: string;
  /** Describes each kind of problem that this checker can report, keyed by its tag, such as `ownership: deleted`. */
  classes: Readonly<Record<string, FindingClass>>;
  /**
   * Selects what must have happened in a run, such as contested acquires, before this property may be reported as
   * passed.
   */
  claim: PropertyKind | ((rounds: readonly LockRound[]) => PropertyKind);
  /**
   * Counts the events that exercised the property in a round, such as contested acquires, or returns a short reason why
   * it is not applicable.
   */
  tested(round: LockRound): PropertyEvidence["evidence"] | string;
  /**
   * Explains why the round did not exercise the property. If it returns undefined, the report uses a generic message.
   */
  whyNotTested?(round: LockRound): string | undefined;
  cases(round: LockRound): Anomaly[];
  /** Describes possible violations that the history can neither prove nor rule out. */
  doubts?(round: LockRound): string[];
}

/**
 * One occurrence of wrong or suspicious lock behavior. All occurrences with the same tag are merged into one finding.
 */
export interface Anomaly {
  /** True for a call that hung only because it kept waiting for a command that Redis had not answered. */
  lacksTimeout?: boolean;
  tag: string;
  /** The tag of the event that first went wrong, if it is another one. Findings that begin alike are one defect. */
  beganWith?: string | undefined;
  atNs: number;
  /** The job executions involved. Shared executions link a cause to its consequences. */
  executions: readonly JobExecution[];
  /** The severity. A finding shows the occurrence with the greatest weight. Default: 0. */
  weight?: number;
  /** For how long a key without a holder stayed in Redis. */
  blockedNs?: number;
  /** Describes what was observed, in full sentences and without guessing at the cause. */
  message(): string;
  notes(): readonly AnnotatedEvent[];
  /**
   * Set if no lock could have prevented this anomaly, for example because the job outlasted its TTL. The run may then
   * report it as not guaranteed instead of failing.
   */
  limit?: Limit | undefined;
  /**
   * True to report this anomaly as a warning, and false as a violation. If absent, the default for its kind applies.
   */
  isHarmless?: boolean | undefined;
  /** Overrides the finding class's default cause and fix. */
  diagnosis?: (() => Diagnosis | undefined) | undefined;
}

/** An anomaly, classified as a violation, a warning, or a failure that no lock can prevent (`limit`). */
export interface ClassifiedAnomaly extends Anomaly {
  round: LockRound;
  property: string;
  text: FindingClass;
  kind: NonNullable<Finding["kind"]>;
}

/** An event in a finding's timeline, with its annotation. */
export type AnnotatedEvent = readonly [
  event: HistoryEvent | undefined,
  note: string,
  ends?: Pick<Evidence, "promiseEndsAtNs" | "holdEndsAtNs" | "keyLostAtNs">,
];

export function workerName(event: { worker: number; incarnation?: number }): string {
  return (event.incarnation ?? 1) > 1
    ? `worker ${event.worker} (process ${event.incarnation})`
    : `worker ${event.worker}`;
}

/** A command as text, with the lock's name for its key: `DEL k1 in a script`. */
export function formatCommand({ key, detail: { command, args, physicalKey, client } }: CommandEvent): string {
  const named = args.map((arg) => (arg === physicalKey ? (key ?? arg) : arg));
  return `${commandText({ command, args: named, physicalKey: key ?? physicalKey })}${client === "lua" ? " in a script" : ""}`;
}

export const provenCause = (cause: string, fix?: string): Diagnosis => ({ cause, certainty: "proven", fix });

/**
 * A diagnosis for a history that several mistakes could produce. `seen` states only facts, and the advice must fit each
 * mistake.
 */
export const observation = (seen: string, advice?: string): Diagnosis => ({
  ...provenCause(seen, advice),
  isObservation: true,
});

/** The advice for a lock that runs a job without having tried to write a key. */
export const TAKE_A_KEY_ADVICE =
  "Take a key before each job (SET key token NX PX ttl), and run the job only if Redis answers OK. Do not fall back to a lock in memory, or to no lock.";

/**
 * Counts the lock grants whose Redis key appears in the command trace, or returns the reason why keys cannot be traced.
 */
export function countTracedAcquisitions(round: LockRound): { grants: number } | string {
  const { decides, usesRedis } = round.capabilities;
  if (!decides || !usesRedis) return "the lock stores no keys of its own in Redis";
  if (!round.plan.trace && round.trace.length === 0) return "no command trace";
  const followed = round.holds.filter((hold) => round.entriesOf(hold).some(({ end }) => end?.how !== "unknown"));
  return { grants: followed.length };
}

export function explainUntracedKeys(round: LockRound): string {
  const { holds, trace } = round;
  if (holds.length === 0) return LOCK_NEVER_GRANTED_MESSAGE;
  if (!trace.some(isDirectClientCommand))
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

export const explainNeverAcquired = ({ holds }: LockRound): string | undefined =>
  holds.length === 0 ? LOCK_NEVER_GRANTED_MESSAGE : undefined;

export const explainNoJobArrived = ({ index, plan }: LockRound): string | undefined =>
  plan.load.kind === "open" && index.arrivals.size === 0
    ? "No job arrived. Use a higher --rate or a longer --duration."
    : undefined;

export const callsOf = (execution: JobExecution): RecordedCall[] => [
  ...execution.acquires,
  ...execution.extends,
  ...execution.releases,
];
