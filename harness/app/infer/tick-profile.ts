// What the ticks of a baseline show of a scheduled job, in a real run that moves its clocks.

import { groupBy } from "../../core/collections.ts";
import { isBlocking, kindOf, onlyReads, type Request } from "../record/redis-commands.ts";

export interface TickProfile {
  /** How long before a tick the workers must start. */
  leadMs: number;
  /** The longest time from a tick to its effect. */
  runMs: number;
  /** The writes with which workers claim a tick, in order. */
  claims: readonly TickClaim[];
  /** The moved clock at the end of the baseline. A program may have stored this time, so no later round begins before it. */
  endMs: number;
}

export interface TickClaim {
  worker: number;
  kind: string;
  /** True if the reply was null or 0. That tells the worker that gets a lock from those that do not. */
  isEmpty: boolean;
  /** A script that polls a queue may always reply with a list, which has strings only if it brings a job. */
  hasTexts: boolean;
}

const isEmptyReply = ({ value }: Request): boolean => value === "null" || value === 0;

export const isClaim = (claim: TickClaim, request: Request): boolean =>
  claim.kind === kindOf(request) &&
  claim.isEmpty === isEmptyReply(request) &&
  claim.hasTexts === request.texts.length > 0;

/**
 * A guess: a claim is a write between a tick and its effect, which no worker has sent with such a reply before the tick. Of the workers that
 * send the same kind, the one with the effect counts, or else the first that got something.
 * A wrong guess aims a fault at a moment that does not matter.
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
    // One worker may have several processes, of which only one wins.
    return (own.length > 0 ? own : same).find(({ isEmpty }) => !isEmpty) ?? own[0] ?? [];
  });
}
