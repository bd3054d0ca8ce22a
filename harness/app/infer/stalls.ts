// Guesses whether a stall of the machine can have ended a lease.
import { duration } from "../../core/words.ts";
import type { Trial } from "../judge/record.ts";
import type { AppEvent } from "../record/events.ts";
import type { Guess, Stated } from "./guess.ts";
import type { SeenHold } from "./locks.ts";

/** Libraries renew a lease at a third to a half of its length. A stall that is longer than this part can make the renewal late. */
const PART_OF_LEASE = 1 / 3;

/** The times in which a lease may have ended because the machine stalled. */
export function findStalls(
  events: readonly AppEvent[],
  holds: readonly SeenHold[],
  stated: Stated,
): { stalls: Trial["stalls"]; guess?: Guess } {
  if (stated?.["machine-stalls"] === false) return { stalls: [] };
  const leaseNs = Math.min(...new Set(holds.map(({ grant }) => (grant.detail.leaseMs || Infinity) * 1e6)));
  const long = events
    .map((event) => ({ atNs: event.atNs, forNs: readStallMs(event) * 1e6 }))
    .filter(({ forNs }) => forNs > leaseNs * PART_OF_LEASE);
  if (long.length === 0) return { stalls: [] };
  const longestNs = Math.max(...long.map(({ forNs }) => forNs));
  const evidence = `This machine stalled for ${duration(longestNs)}, which was taken to be enough to end a lease of ${duration(leaseNs)}.`;
  return {
    stalls: long.map(({ atNs, forNs }) => ({ startNs: atNs - forNs, endNs: atNs + leaseNs })),
    guess: { name: "machine-stalls", isAssumed: true, evidence },
  };
}

function readStallMs(event: AppEvent): number {
  if (event.op === "sample") return event.detail.loopDelayMaxMs;
  return event.op === "round" && event.outcome === "waited" ? event.detail.waitedMs : 0;
}
