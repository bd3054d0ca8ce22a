// Explains why a redelivered job did its work twice, and decides which such failures are tolerated.

import { redactAndTruncate } from "../../core/secrets.ts";
import { formatMilliseconds } from "../../core/words.ts";
import { isReadOnly } from "../../redis/commands.ts";
import { isFileTable } from "../../service/data/job-files.ts";
import { toKeyTableName } from "../../service/data/outcome.ts";
import {
  adviseOnChangedKeys,
  adviseOnRepeat,
  REUSED_KEY_FIX,
  suggestReadOnly,
} from "../../service/providers/advice.ts";
import { addsJob, findLock } from "../../service/queues/job-commands.ts";
import { ALWAYS_ADD_FOLLOW_UP, adviseOnFollowUp } from "../../service/queues/job-options.ts";
import { LONG_PAUSE, type ScenarioTrial } from "../../service/scenario/trial.ts";
import { skipHelperStackFrames } from "../../traffic/helper-lines.ts";
import { MAIL_COMMAND } from "../../traffic/link.ts";
import { findPackageOfFile } from "../../traffic/places/places.ts";
import { type RecordedTimelineEntry, setsColumn, withLuaScriptTitles } from "../../traffic/timeline.ts";
import type { RowDiff } from "../judge/compare.ts";
import { findChangedKeys, listChangedFields } from "../judge/harm.ts";
import { isDuplicateExternalCall, type RunVerdict } from "../judge/judge.ts";
import type { JudgedRun } from "./judge-run.ts";
import type { ActionProfile, Profiler } from "./profiler.ts";

const MAX_ADVISED_PROVIDERS = 2;
const MAX_ERROR_LENGTH = 200;
export const NEVER_PAUSED_HINT = `If your processes never pause for that long, add --skip-faults ${LONG_PAUSE}.`;

const WRITE_FILE_ONCE =
  "Write one file for each job, named after its id. In SQLite, give the id a unique key, and use INSERT OR IGNORE.";
const FINISH_SKIPPED_JOB =
  "If it found a marker, mark the job as done after its call, not before. If it found a lock, fail or retry later.";
const CLAIM_RACE = {
  cause: "Both workers selected the row before either had changed it. Even one statement does not prevent that.",
  fix: "Add FOR UPDATE SKIP LOCKED to the SELECT that chooses the rows, and change them in the same statement.",
};

const isRead = (verb: string): boolean => /^(SELECT|HEAD)$/i.test(verb) || isReadOnly(verb);

interface Explanation {
  cause: string;
  /** Absent if nothing was seen that a known fix repairs. */
  fix?: string | undefined;
}

const listCalls = (differences: readonly RowDiff[]): string[] =>
  differences.flatMap(({ source, host, table }) => (source === "calls" && host !== undefined ? table : []));

/** Suggests how to make a job idempotent, depending on what it did twice and on whether it uses PostgreSQL. */
function suggestIdempotencyFix(ruling: RunVerdict, { steps, commands }: ActionProfile): string | undefined {
  const usesPostgres = commands.some(({ sql }) => sql !== undefined);
  const calls = listCalls(ruling.nearest.data.filter(isDuplicateExternalCall));
  if (calls.length > 0)
    return [...new Set(calls.map((call) => adviseOnRepeat(call, usesPostgres)))]
      .slice(0, MAX_ADVISED_PROVIDERS)
      .join(" ");
  // A call with other content is no repeat, so an idempotency key would not prevent it.
  if (listCalls(ruling.nearest.data).length > 0) return undefined;
  if (ruling.nearest.data.some(({ source }) => source === "calls")) return adviseOnRepeat(undefined, usesPostgres);
  if (ruling.nearest.data.some(({ table }) => isFileTable(table))) return WRITE_FILE_ONCE;
  const ofFollowUp = adviseOnFollowUp(ruling.nearest.data.map(({ table }) => table));
  if (ofFollowUp) return ofFollowUp;
  // A claim that is not atomic with the work would trade the duplicate for a lost job.
  return steps.some(({ sql }) => sql !== undefined)
    ? "In one transaction, claim the work with UPDATE … WHERE NOT done or an INSERT with a unique key, and do it only if that succeeded."
    : 'Check a "done" marker, do the work and set the marker in one Lua script.';
}

export function explainDuplicateJob(profiler: Profiler, judged: JudgedRun, ruling: RunVerdict): Explanation {
  if (judged.run.outcome?.reusedKeys?.length)
    return { cause: "The provider rejects such a call, so the job cannot finish.", fix: REUSED_KEY_FIX };
  if (judged.schedule.trial.mode === "claimed-together") return CLAIM_RACE;
  const { cause, fix } = findCause(profiler, judged, ruling);
  const repeated = ruling.nearest.data.some(({ isExtra }) => isExtra) ? listCalls(ruling.nearest.data) : [];
  return { cause: [...suggestReadOnly(repeated).map((line) => `${line}\n`), cause].join(""), fix };
}

function findCause(profiler: Profiler, { schedule, run }: JudgedRun, ruling: RunVerdict): Explanation {
  const { mode, actions } = schedule.trial;
  const [pause] = schedule.faults;
  const { steps } = profiler.profiles.get(actions[0]!)!;
  const lock = findLock(steps);
  const changedKeys = findChangedKeys(run.outcome!, ruling.nearest.data);
  const fix = changedKeys
    ? adviseOnChangedKeys(changedKeys)
    : suggestIdempotencyFix(ruling, profiler.profiles.get(actions[0]!)!);
  const pausedAt = steps.findIndex(({ at }) => at.command === pause?.at.command && at.nth === pause.at.nth);
  const paused = steps[pausedAt];
  // A job that reads something right after taking its lock may already check whether it is done.
  const afterLock = lock && steps.slice(lock.takenAt + 1).find(({ at }) => !/^BEGIN/i.test(at.command));
  const mayCheck = afterLock && isRead(afterLock.at.command.split(" ", 1)[0]!);
  const { finalError } = run.outcome!;
  if (finalError !== undefined) {
    const error = redactAndTruncate(finalError.replace(/\s+/g, " "), MAX_ERROR_LENGTH);
    return {
      cause: `The queue marked the job as failed, with no attempts left, after the second worker threw: ${error}`,
    };
  }
  if (mode === "redelivered-and-killed") {
    const releasesLock = lock !== undefined && lock.releasedAt < steps.length;
    return {
      cause: "The second worker skipped the job but acknowledged it.",
      fix: paused && addsJob(paused) && !releasesLock ? ALWAYS_ADD_FOLLOW_UP : FINISH_SKIPPED_JOB,
    };
  }
  if (changedKeys) return { cause: "The provider therefore carried out both.", fix };
  if (!pause) {
    if (!lock)
      return { cause: "The job is not idempotent, and a lock alone would not prevent a later redelivery.", fix };
    const freed = mode === "redelivered-late" ? "has expired" : "is free again";
    return {
      cause: `By then, ${lock.name} ${freed}. A lock prevents concurrent duplicates, but not a later redelivery.`,
      fix: mayCheck ? fix : "While holding the lock, check whether the job is already done.",
    };
  }
  const step = withLuaScriptTitles(pause.at.command).replace(/ after .*| #\w+$/, "");
  const isPausedAtCall = paused?.writes.some((subject) => subject.startsWith("host:"));
  if (!lock && isPausedAtCall && ruling.nearest.data.every(({ source }) => source !== "calls"))
    return { cause: "The job's calls took effect once. Only its data differs.", fix };
  if (!lock) return { cause: `No lock keeps the second worker out while the first is about to send its ${step}.`, fix };
  if (pause.name === LONG_PAUSE)
    return { cause: `The first worker continued after ${lock.name} had expired. ${NEVER_PAUSED_HINT}`, fix };
  if (pausedAt <= lock.takenAt || pausedAt > lock.releasedAt)
    return { cause: `The first worker did not hold ${lock.name} at its ${step}.`, fix };
  // The lock may expire after the pause, so the job's whole work under it counts.
  const heldMs = (steps[lock.releasedAt - 1]!.atMs ?? 0) - (steps[lock.takenAt]!.atMs ?? 0);
  if (lock.ttlMs !== undefined && heldMs > lock.ttlMs)
    return {
      cause: `The first worker still ran after ${lock.name} had expired. Its TTL is ${formatMilliseconds(lock.ttlMs)}, but the job needs it for ${formatMilliseconds(heldMs)}.`,
      fix: "Give the lock a TTL that outlasts the slowest job, or extend that key before it expires.",
    };
  const second = run.outcome?.redelivery === "waited" ? "waited, and then did the work again" : "did the work anyway";
  return { cause: `The first worker held ${lock.name}. The second ${second}.`, fix };
}

/** The line of the user's code that a redelivery's finding points to. */
export const findFaultyLine = (
  { mode }: ScenarioTrial,
  entries: readonly RecordedTimelineEntry[],
  ruling: RunVerdict,
): string | undefined =>
  mode === "redelivered-and-killed" ? findSkippingLine(entries) : findDuplicatedLine(entries, ruling);

/** The last line that the second worker ran while the first was paused, which made it skip the job. */
function findSkippingLine(entries: readonly RecordedTimelineEntry[]): string | undefined {
  const pausedAt = entries.findIndex(({ kind }) => kind === "fault");
  return skipHelperStackFrames(entries)
    .slice(pausedAt + 1)
    .findLast(
      ({ kind, process, place }) =>
        kind === "command" && process !== entries[pausedAt]?.process && place && !findPackageOfFile(place),
    )?.place;
}

/** The line of the user's code that wrote what a redelivery harmed. Undefined unless exactly one line did. */
function findDuplicatedLine(entries: readonly RecordedTimelineEntry[], { nearest }: RunVerdict): string | undefined {
  const harmed = nearest.data.map(({ table, host }) => host ?? table);
  const isHarmed = (name: string) =>
    [name, toKeyTableName(name), name.split(".").at(-1)!].some((one) => harmed.includes(one));
  const hasCalls = nearest.data.some(({ source }) => source === "calls");
  const writes = skipHelperStackFrames(entries).filter(
    ({ kind, text, touches = [] }) =>
      kind === "command" &&
      (text === MAIL_COMMAND ? hasCalls : touches.some(isHarmed) && !isRead(text.split(" ", 1)[0]!)),
  );
  const fields = listChangedFields(nearest.data);
  const ofColumns = hasCalls ? [] : writes.filter(({ text }) => fields.some((field) => setsColumn(text, field)));
  const [place, ...others] = new Set((ofColumns.length > 0 ? ofColumns : writes).map((entry) => entry.place));
  return place && others.length === 0 && !findPackageOfFile(place) ? place : undefined;
}

/** A lock that lasts longer than this is taken for a marker, which no pause outlasts. */
const MAX_PAUSE_MS = 900_000;

/**
 * Whether no program could have prevented the harm of a pause that outlasted its lock. A conditional write protects
 * data, and an idempotency key protects a call, but nothing protects a call to a provider without keys. The data may
 * then record both calls.
 */
export function isBeyondLock({ run, ruling }: JudgedRun): boolean {
  const isKeyless = (table: string) => run.outcome?.tables[table]?.acceptsKeys !== true;
  const hasExtraCall = ruling?.nearest.data.some(
    ({ source, isExtra, table }) => source === "calls" && isExtra && isKeyless(table),
  );
  return hasExtraCall === true || (run.struck[0]?.ms ?? 0) > MAX_PAUSE_MS;
}

export interface ToleratedFailure {
  /** When the failure occurs, as a clause such as "if the job's own lock expires". */
  condition: string;
  /**
   * A hint that names the option which turns this tolerated failure into an error. Empty if the user has explicitly
   * allowed the failure.
   */
  advice: string;
}

/**
 * Whether the run is a test of jobs, the queue library documents redelivery, or the user explicitly asked to test it.
 */
export const canBeRedelivered = (profiler: Profiler, action: string, named: readonly string[]): boolean =>
  profiler.outline.isJob === true ||
  named.includes("redeliver") ||
  profiler.profiles.get(action)?.timing.job?.library !== undefined;

/**
 * Explains why a failure caused by delivering a job twice is tolerated. Returns undefined if it must fail the run.
 * `named` lists the `--only-faults` values.
 */
export function findToleratedFailure(
  profiler: Profiler,
  judged: JudgedRun,
  named: readonly string[],
): ToleratedFailure | undefined {
  const { guarantee } = profiler.runner.subject;
  const { trial, faults } = judged.schedule;
  const isKilled = trial.mode === "redelivered-and-killed";
  const isRepeat = !isKilled && judged.ruling!.nearest.data.some(({ isExtra }) => isExtra);
  if ((guarantee === "at-least-once" && isRepeat) || (guarantee === "at-most-once" && isKilled))
    return { condition: `as --guarantee ${guarantee} allows`, advice: "" };
  // A key that a finished job leaves behind is its marker. The crash test checks that TTL against the time at which the
  // queue redelivers.
  const hasExpired = trial.mode === "redelivered-late" || (faults[0]?.name === LONG_PAUSE && isBeyondLock(judged));
  return hasExpired && !named.includes(LONG_PAUSE)
    ? {
        condition: "if the job's own lock expires",
        advice: `With --only-faults redeliver,${LONG_PAUSE}, this fails the run.`,
      }
    : undefined;
}
