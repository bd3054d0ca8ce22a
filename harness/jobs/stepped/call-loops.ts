// Each call that gets a provider's fault costs a run of the whole job, so a long loop of calls gets only a few faults.
import { isSameRoute } from "./crash-testbed.ts";
import type { JobEffect } from "./snapshot.ts";

/** More calls to one endpoint than this come from a loop. Fewer may be different operations, as with GraphQL. */
const MAX_SEPARATE_CALLS = 40;

/** Returns the positions of the calls that get no fault: those of a long loop, except at its start, middle and end. */
export function listSkippedCalls(calls: readonly Pick<JobEffect, "identity">[]): number[] {
  return [...calls.keys()].filter((index) => {
    const loop = [...calls.keys()].filter((other) => isSameRoute(calls[other]!.identity, calls[index]!.identity));
    const faulted = [0, 1, loop.length >> 1, -2, -1].map((position) => loop.at(position));
    return loop.length > MAX_SEPARATE_CALLS && !faulted.includes(index);
  });
}
