import { waitUntil } from "../../program/clock.ts";
import { isServed } from "../judge/recovery.ts";
import { type HealingOptions, heal } from "./healing.ts";
import { probeUntilServed } from "./probe.ts";
import { isAtWork, unseenMs } from "./progress.ts";
import { recoveryBoundMs } from "./recovery-bound.ts";
import { isEndless, nsToMs, type Testbed } from "./testbed.ts";

export interface TrialOptions extends Omit<HealingOptions, "usualMs"> {
  /** Injects the faults, with work for as long as they last. Resolves when they have healed. */
  inject(): Promise<void>;
  /** How long fresh work takes without a fault. Absent: the trial begins by measuring it. */
  usualMs?: number | undefined;
}

/**
 * Plays one trial. The recorder has what happened.
 *
 * 1. Work flows, and is done.
 * 2. The faults come and go. Only this part differs between a real run and a run in virtual time.
 * 3. The program gets its time to finish older work.
 * 4. It must serve a probe.
 */
export async function playTrial(bed: Testbed, options: TrialOptions): Promise<"well" | "unwell" | "failed before"> {
  const usualMs = options.usualMs ?? (await warmUp(bed));
  if (usualMs === undefined) return "failed before";
  await options.inject();
  return (await heal(bed, { ...options, usualMs })) ? "well" : "unwell";
}

/** Resolves with how long the first work took, or with undefined if it fails. */
async function warmUp(bed: Testbed): Promise<number | undefined> {
  const { expected, clock, recorder } = bed;
  const boundMs = recoveryBoundMs({}, expected) + expected.startupMs;
  const oneProbe = { ...expected, regularWorkers: [], probeJobs: { ...expected.probeJobs, confirming: 0 } };
  const probe = await probeUntilServed(
    { ...bed, expected: oneProbe },
    { sinceNs: recorder.now(), boundMs, excusedMs: 0 },
  );
  if (!isServed(probe, bed.ledger())) return undefined;
  await waitUntil(clock, () => isEndless(bed) || !isAtWork(bed), unseenMs(bed));
  return nsToMs(probe.resumedNs! - probe.offeredNs);
}
