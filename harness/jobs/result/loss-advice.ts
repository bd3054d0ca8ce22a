// Chooses the fix for a job whose effect is missing. Each rule needs its cause in the job's own steps or in its
// difference from the passing run. test/app/advice.test.ts has a broken worker, its fix and a decoy for each.
import type { TimelineEntry } from "../../results/simulation-schema.ts";
import { nameOnceFile } from "../../service/providers/advice.ts";
import { isCall, isDifferent, mayWrite, splitAtFault } from "./contrast.ts";
import type { FailedStep } from "./crash-steps.ts";

const markAfterwards = ({ text }: TimelineEntry): string =>
  `The retry stopped at an earlier write. If that is a lock, wait or postpone the job instead of finishing it. Otherwise, mark the job as done after its call, not before. ${nameOnceFile(/^(INSERT|UPDATE|WITH)\b/i.test(text))} does both.`;
const POSTPONE =
  "If the job's lock is busy, call job.moveToDelayed and throw DelayedError, which uses no attempt. See holdfast/examples/bullmq-handler.";
const RELEASE_ON_FAILURE =
  "Release the job's lock or claim when its call fails, in a `finally` block, so that a retry can take it.";
const FAIL_ONLY_AT_THE_END =
  "The failed attempt stored a failure, and the retry took that as final. Store it only in the job's last attempt, or let a retry run a job that has failed.";
const FAIL_WITH_CALL =
  "Throw when the call fails, and await it, so that the queue retries the job. fetch and some SDKs only return the error.";
const ADD_RETRIES =
  'Add the job with `attempts` and `backoff` that outlast an outage. { attempts: 10, backoff: { type: "exponential", delay: 1000 } } covers 8 minutes.';
/** Before version 10, `stop` resolves while jobs still run. */
const STOP_BY_LIBRARY: Partial<Record<string, string>> = {
  "pg-boss":
    'Stop pg-boss, which finishes its job, and then exit: boss.once("stopped", () => process.exit()); process.once("SIGTERM", () => boss.stop()).',
  "graphile-worker":
    'Pass `noHandleSignals: true`, and let the runner finish its job before you exit: process.once("SIGTERM", () => runner.stop().then(() => process.exit())).',
};
/** `close` alone leaves the process running if it has another connection or a server. */
const CLOSE_THEN_EXIT =
  'Close every worker, which finishes its job, and then exit: process.once("SIGTERM", () => worker.close().then(() => process.exit())). In NestJS, call app.enableShutdownHooks().';

/** The key or the table that a command uses. */
const readTarget = ({ text }: TimelineEntry): string | undefined =>
  /\b(?:INTO|UPDATE|FROM) +"?([\w.]+)/i.exec(text)?.[1] ?? text.split(" ", 2)[1];

export const isRedelivered = ({ timeline = [] }: FailedStep): boolean =>
  timeline.some(({ process }) => process !== timeline[0]!.process);

/**
 * Finds the write from before the fault at which the job's retry stopped: a reply about that key or table differs, and
 * no call follows.
 */
function findBlockingWrite({ timeline = [] }: FailedStep): TimelineEntry | undefined {
  const { before, after } = splitAtFault(timeline);
  const last = after.findLast((entry) => isDifferent(entry) || isCall(entry));
  if (!last || isCall(last)) return undefined;
  return before.findLast((early) => mayWrite(early) && readTarget(early) === readTarget(last));
}

/** Matches a write of a status such as `failed`, but not of a column with that name or of an error's message. */
const FAILED_STATUS = /[= ]["']?(failed|FAILED|error|ERROR)["']?(?=,| [A-Za-z]|$)/;

/** Whether the job's retry stopped at a key or table in which the refused attempt had stored its failure. */
function stopsAtStoredFailure({ timeline = [] }: FailedStep): boolean {
  const { after } = splitAtFault(timeline);
  const last = after.findLast((entry) => isDifferent(entry) || isCall(entry));
  if (!last || isCall(last)) return false;
  return after
    .slice(0, after.indexOf(last))
    .filter((entry) => mayWrite(entry) && readTarget(entry) === readTarget(last))
    .some(({ text }) => FAILED_STATUS.test(text.split(/ WHERE /i, 1)[0]!));
}

/**
 * Whether the retries after two crashes both stopped at the same earlier write, such as a lock. Both then show one
 * mistake.
 */
export function isBlockedAlike(one: FailedStep, other: FailedStep): boolean {
  const [first, second] = [one, other].map(findBlockingWrite);
  return first !== undefined && second !== undefined && readTarget(first) === readTarget(second);
}

/** Whether the retry found the write of the crashed attempt, which is no lock, and so added no follow-up job. */
export const skipsFollowUp = (step: FailedStep): boolean =>
  step.omitsFollowUp === true &&
  /^(lost|half-done)$/.test(step.outcome) &&
  !step.keepsLock &&
  findBlockingWrite(step) !== undefined;

/** How a job gets further attempts in the queues that give a dead worker's job none of their own. */
const RETRY_OPTIONS: Readonly<Record<string, string>> = {
  "pg-boss":
    "Send the job with a `retryLimit` and a `retryDelay`. pg-boss also uses a retry to take back a dead worker's job.",
  "graphile-worker": "Add the job with a higher `maxAttempts`. A dead worker's attempt counts, too.",
};

const isBull = (library: string): boolean => library.startsWith("Bull");

/** @param hasRetries whether the job is known to have had retries that outlast the refusals */
export function adviseOnFailedCall(step: FailedStep, library: string, hasRetries: boolean): string | undefined {
  const { state } = step.ending ?? {};
  const blocking = findBlockingWrite(step);
  if (state === "failed" && !hasRetries) return RETRY_OPTIONS[library] ?? ADD_RETRIES;
  if (state === "failed") return blocking ? RELEASE_ON_FAILURE : undefined;
  if (blocking && step.keepsLock) return RELEASE_ON_FAILURE;
  if (state !== "completed" && stopsAtStoredFailure(step)) return FAIL_ONLY_AT_THE_END;
  if (blocking && state !== "completed") return markAfterwards(blocking);
  if (library === "Celery") return "Raise an exception when the call fails, and list it in the task's autoretry_for.";
  const mayDeleteJobs = isBull(library) || library === "graphile-worker";
  return state === "completed" || (mayDeleteJobs && !state) ? FAIL_WITH_CALL : undefined;
}

export function adviseOnCrash(step: FailedStep, library: string): string | undefined {
  const { ending, storedIn = [] } = step;
  const blocking = isRedelivered(step) && findBlockingWrite(step);
  if (blocking)
    return ending?.state === "failed" && /^EVAL| [PE]X /i.test(blocking.text) ? POSTPONE : markAfterwards(blocking);
  if (isRedelivered(step)) return undefined;
  if (ending?.state === "failed") return RETRY_OPTIONS[library];
  if (library === "Celery")
    return storedIn.length === 0 ? "Set task_acks_late and task_reject_on_worker_lost." : undefined;
  return step.wasAcknowledged ? "Await the call before the handler returns." : undefined;
}

/** A worker that is closed properly finishes its job, so only a job that outlived its worker shows that it was not. */
export function adviseOnShutdown(step: FailedStep, library: string): string | undefined {
  const shutDown = isBull(library) ? CLOSE_THEN_EXIT : STOP_BY_LIBRARY[library];
  return shutDown && step.wasAcknowledged ? adviseOnCrash(step, library) : shutDown;
}
