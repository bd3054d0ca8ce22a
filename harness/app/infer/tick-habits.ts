// What the ticks of a baseline show of a scheduled job, in a real run that moves its clocks.
import { kindOf, onlyReads, type Request } from "../record/redis-commands.ts";

export interface TickHabits {
  /** How long before a tick the workers must start. */
  leadMs: number;
  /** The longest time from a tick to its effect. */
  runMs: number;
  /** The writes by which workers come to do the job, in their order. */
  claims: readonly Claim[];
  /** The moved clock at the end of the baseline. A program may have stored this time, so no later round begins before it. */
  endMs: number;
}

export interface Claim {
  worker: number;
  kind: string;
  /** True: the reply was null or 0. That tells the worker that gets a lock from those that do not. */
  isEmpty: boolean;
}

const isEmptyReply = ({ value }: Request): boolean => value === "null" || value === 0;

export const isClaim = (claim: Claim, request: Request): boolean =>
  claim.kind === kindOf(request) && claim.isEmpty === isEmptyReply(request);

/**
 * A guess: a claim is a write between a tick and its effect, which no worker has sent with such a reply before the tick. Of the workers that
 * send the same kind, the one with the effect counts, or else the first. A wrong guess aims a fault at a moment that does not matter.
 */
export function findClaims(
  requests: readonly Request[],
  opensNs: number,
  effect: { atNs: number; worker: number },
): Claim[] {
  const writes = requests.filter((one) => !onlyReads(one) && one.value !== "error" && one.atNs < effect.atNs);
  const idle = writes.filter(({ atNs }) => atNs < opensNs);
  const claims = new Map<string, Claim>();
  for (const write of writes) {
    const claim = { worker: write.worker, kind: kindOf(write), isEmpty: isEmptyReply(write) };
    if (idle.some((one) => isClaim(claim, one))) continue;
    if (!claims.has(claim.kind) || write.worker === effect.worker) claims.set(claim.kind, claim);
  }
  return [...claims.values()];
}
