// Learns a cron job's timing and claim commands from the baseline of a real run.

import { groupBy } from "../../core/collections.ts";
import { isBlocking, kindOf, onlyReads, type Request } from "../record/redis-commands.ts";

export interface TickProfile {
  /** How long before a tick the workers must start. */
  leadMs: number;
  /** The longest time from a tick to its effect. */
  runMs: number;
  /** The writes with which workers claim a tick, in order. */
  claims: readonly TickClaim[];
  /** The fake clock's time at the end of the baseline. Later rounds start after it, because the program may have stored that time. */
  endMs: number;
}

export interface TickClaim {
  worker: number;
  kind: string;
  /** True if the reply was null or 0. That tells the worker that gets a lock from those that do not. */
  isEmpty: boolean;
  /** Whether the reply contained strings. A polling script may always return a list, but it has strings only if it delivers a job. */
  hasTexts: boolean;
}

const isEmptyReply = ({ value }: Request): boolean => value === "null" || value === 0;

export const isClaim = (claim: TickClaim, request: Request): boolean =>
  claim.kind === kindOf(request) &&
  claim.isEmpty === isEmptyReply(request) &&
  claim.hasTexts === request.texts.length > 0;

/**
 * Guesses the writes with which a worker claims a tick: those between the tick and its effect that never got such a reply before the tick. If
 * several workers send one, the worker with the effect is preferred. A wrong guess only wastes a fault.
 */
export function findTickClaims(
  requests: readonly Request[],
  opensNs: number,
  effect: { atNs: number; worker: number },
): TickClaim[] {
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
    .filter((claim) => !idle.some((one) => isClaim(claim, one)));
  return [...groupBy(fresh, ({ kind }) => kind).values()].flatMap((same) => {
    const own = same.filter(({ worker }) => worker === effect.worker);
    // Prefer the write that succeeded, because a worker may consist of several competing processes.
    return (own.length > 0 ? own : same).find(({ isEmpty }) => !isEmpty) ?? own[0] ?? [];
  });
}
