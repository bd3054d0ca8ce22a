// Measures a cron job in a fault-free run: how long it takes, and with which writes a worker claims a tick (one
// scheduled execution).

import { isBlocking, kindOf, onlyReads, type Request } from "../record/redis-commands.ts";

export interface CronJobProfile {
  /** How long before the cron job is due the workers must be started, to be ready in time. */
  leadMs: number;
  /** The longest delay from the cron job's scheduled time to its side effect. */
  runMs: number;
  /** The writes, such as SET NX, with which a worker wins the right to execute one scheduled run, in order. */
  claims: readonly CronRunClaim[];
  /**
   * The fake clock's reading at the end of the fault-free run. Later tests must start after it, or a program that
   * stores its last run time would skip the job.
   */
  endMs: number;
}

export interface CronRunClaim {
  worker: number;
  kind: string;
  /** True if the reply was null or 0, as it is for the workers that failed to get the lock. */
  isEmpty: boolean;
  /**
   * Whether the Redis reply contained any strings. A polling Lua script may always return a list, which contains
   * strings only if it delivers a job.
   */
  hasTexts: boolean;
}

const isEmptyReply = ({ value }: Request): boolean => value === "null" || value === 0;

export const matchesCronClaim = (claim: CronRunClaim, request: Request): boolean =>
  claim.kind === kindOf(request) &&
  claim.isEmpty === isEmptyReply(request) &&
  claim.hasTexts === request.texts.length > 0;

/**
 * Guesses the writes with which a worker claims a scheduled cron run: those between the due time and the side effect
 * whose kind of reply was not seen earlier. The worker that ran the job is preferred. A wrong guess only wastes one
 * injected fault.
 */
export function findCronClaimWrites(
  requests: readonly Request[],
  opensNs: number,
  effect: { atNs: number; worker: number },
): CronRunClaim[] {
  const writes = requests.filter((one) => !onlyReads(one) && one.value !== "error" && one.atNs < effect.atNs);
  const idle = writes.filter(({ atNs }) => atNs < opensNs);
  const hasTimedOut = (write: Request) => write.commands.some(isBlocking) && write.texts.length === 0;
  const fresh = writes
    .filter((write) => !hasTimedOut(write))
    .map((write) => ({
      worker: write.worker,
      kind: kindOf(write),
      isEmpty: isEmptyReply(write),
      hasTexts: write.texts.length > 0,
    }))
    .filter((claim) => !idle.some((one) => matchesCronClaim(claim, one)));
  return [...Map.groupBy(fresh, ({ kind }) => kind).values()].flatMap((same) => {
    const own = same.filter(({ worker }) => worker === effect.worker);
    // If a worker sent the write several times, prefer the attempt that succeeded. One worker may consist of several
    // processes that compete for the lock.
    return (own.length > 0 ? own : same).find(({ isEmpty }) => !isEmpty) ?? own[0] ?? [];
  });
}
