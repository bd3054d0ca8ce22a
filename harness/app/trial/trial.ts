import { waitUntil } from "../../program/clock.ts";
import { isServed } from "../judge/recovery.ts";
import { type HealingOptions, heal } from "./healing.ts";
import { probeUntilServed } from "./probe.ts";
import { holdsJobLock, untracedJobWaitMs } from "./progress.ts";
import { recoveryBoundMs } from "./recovery-bound.ts";
import { findsOwnWork, nsToMs, type Testbed } from "./testbed.ts";

export interface TrialOptions extends Omit<HealingOptions, "usualMs"> {
  /** Injects the faults, with work for as long as they last. Resolves when they have healed. */
  inject(): Promise<void>;
  /** How long new work takes without a fault. Absent if the trial begins by measuring it. */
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
export async function playTrial(testbed: Testbed, options: TrialOptions): Promise<"well" | "unwell" | "failed before"> {
  const usualMs = options.usualMs ?? (await warmUp(testbed));
  if (usualMs === undefined) return "failed before";
  await options.inject();
  return (await heal(testbed, { ...options, usualMs })) ? "well" : "unwell";
}

/** Resolves with how long the first work took, or with undefined if it fails. */
async function warmUp(testbed: Testbed): Promise<number | undefined> {
  const { expected, clock, recorder } = testbed;
  const boundMs = recoveryBoundMs({}, expected) + expected.startupMs;
  const oneProbe = { ...expected, regularWorkers: [], probeJobs: { ...expected.probeJobs, confirming: 0 } };
  const probe = await probeUntilServed(
    { ...testbed, expected: oneProbe },
    { sinceNs: recorder.now(), boundMs, excusedMs: 0 },
  );
  if (!isServed(probe, testbed.ledger())) return undefined;
  await waitUntil(clock, () => findsOwnWork(testbed) || !holdsJobLock(testbed), untracedJobWaitMs(testbed));
  return nsToMs(probe.resumedNs! - probe.offeredNs);
}
