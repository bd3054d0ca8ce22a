// Says of each lease that ended before its holder was done whether the program, a fault or the machine is to blame.
import type { Evidence } from "../../contracts/check.ts";
import { duration } from "../../core/words.ts";
import { type AppEvent, listEffects, listMarks, listWorkerEvents, processOf } from "../../program/record/events.ts";
import type { Guess, UserAssumptions } from "../infer/guess.ts";
import { OUTPUT_SKEW_NS } from "../infer/locks.ts";
import { findOverruns, type Overrun } from "../infer/overruns.ts";
import { guessStalledHolder } from "../infer/stalls.ts";
import { eventsOfHold } from "./evidence.ts";
import type { ObservedRound } from "./read-round.ts";

export interface EndedLease {
  event: AppEvent;
  text: string;
  evidence: Evidence[];
  /**
   * `aftermath`: the lock was acquired after the faults had healed, but a client may still have waited to reconnect.
   * `design`: the key is probably meant to expire.
   */
  cause: "program" | "machine" | "aftermath" | "design";
  guess: Guess;
}

/** Leaves out the leases that a fault may have ended, and those that a worker gives back as it shuts down. */
export function readEndedLeases(round: ObservedRound, stated: UserAssumptions): EndedLease[] {
  const { events } = round;
  const faultFreeUntilNs = findFaultsBeginNs(events);
  const healedNs = listMarks(events, "healing")[0]?.atNs ?? Number.POSITIVE_INFINITY;
  const overNs = (listMarks(events, "attempt")[0] ?? listMarks(events, "healed")[0])?.atNs ?? Number.POSITIVE_INFINITY;
  const stops = listWorkerEvents(events, "stopping");
  return findOverruns(events, stated).flatMap((overrun): EndedLease | [] => {
    const { hold, sign } = overrun;
    const isFaultFree = sign.atNs < faultFreeUntilNs;
    if (sign.atNs > overNs || !(isFaultFree || hold.grant.atNs > healedNs)) return [];
    if (stops.some((stop) => processOf(stop) === processOf(sign) && stop.atNs < sign.atNs)) return [];
    if (overrun.isInconclusive)
      return { event: sign, ...describeOverrun(overrun, round), cause: "design", guess: overrun.guess };
    const stall = guessStalledHolder(events, hold, sign, stated);
    if (stall && !isFaultFree) return [];
    const cause = stall ? "machine" : isFaultFree ? "program" : "aftermath";
    return { event: sign, ...describeOverrun(overrun, round), cause, guess: stall ?? overrun.guess };
  });
}

/** When the run began to hold replies, which precedes the recorded fault. Returns 0 for older histories without that mark. */
function findFaultsBeginNs(events: readonly AppEvent[]): number {
  if (events[0]?.round === 1) return Number.POSITIVE_INFINITY;
  return listMarks(events, "faults-begin")[0]?.atNs ?? 0;
}

function describeOverrun({ hold, sign }: Overrun, round: ObservedRound): Pick<EndedLease, "text" | "evidence"> {
  const { key, grant, leaseEndNs, next } = hold;
  const rival = next && next.grant.atNs < sign.atNs ? next.grant : undefined;
  const did = sign.op === "effect" ? `did job ${sign.job}` : "tried to release it";
  const text = [
    `the lock ${key} ran out after ${duration(leaseEndNs - grant.atNs)}, while ${round.nameWorker(sign.worker)} still worked`,
    `It ${did} ${duration(sign.atNs - leaseEndNs)} later`,
    ...(rival ? [`Meanwhile, ${round.nameWorker(rival.worker)} had got the lock`] : []),
  ].join(". ");
  const effects = listEffects(round.events).filter(
    ({ atNs }) => atNs > leaseEndNs && atNs < sign.atNs + OUTPUT_SKEW_NS,
  );
  const acts = [sign, ...(rival ? [rival] : [])].flatMap(
    (holder) => effects.find((effect) => processOf(effect) === processOf(holder)) ?? [],
  );
  // Show a token check after the expiry as a failed release.
  const late: Evidence = { ...sign, phase: sign.op === "release" ? "fail" : sign.phase, note: "its lease has ended" };
  return { text, evidence: [...eventsOfHold(hold), ...(rival ? [rival] : []), ...acts, late] };
}
