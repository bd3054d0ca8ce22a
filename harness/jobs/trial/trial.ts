import { waitUntil } from "../../service/clock.ts";
import { probePassed } from "../judge/recovery.ts";
import { testRecovery } from "./healing.ts";
import { submitJobsUntilRecovered } from "./probe.ts";
import { holdsJobLock, missingJobWaitMs } from "./progress.ts";
import { recoveryBoundMs } from "./recovery-bound.ts";
import type { RecoveryOptions } from "./recovery-options.ts";
import { createsOwnJobs, nsToMs, type TrialTestbed } from "./trial-testbed.ts";

export interface TrialOptions extends Omit<RecoveryOptions, "usualMs"> {
  /** Injects the faults, and submits jobs while they last. Resolves when they have healed. */
  inject(): Promise<void>;
  /** How long a new job takes without a fault. If absent, warm-up jobs are run first to measure it. */
  usualMs?: number | undefined;
}

/**
 * Tests one fault: runs warm-up jobs, injects the fault, and checks that old and new jobs finish. Real and simulated
 * runs differ only in the injection.
 */
export async function playTrial(
  testbed: TrialTestbed,
  options: TrialOptions,
): Promise<"well" | "unwell" | "failed before"> {
  const usualMs = options.usualMs ?? (await warmUp(testbed));
  if (usualMs === undefined) return "failed before";
  await options.inject();
  return (await testRecovery(testbed, { ...options, usualMs })) ? "well" : "unwell";
}

/** Runs a few jobs before the faults. Resolves with how long the first one took, or with undefined if they fail. */
async function warmUp(testbed: TrialTestbed): Promise<number | undefined> {
  const { expected, clock, recorder } = testbed;
  const boundMs = recoveryBoundMs({}, expected) + expected.startupMs;
  const oneProbe = { ...expected, regularWorkers: [], probeJobs: { ...expected.probeJobs, confirming: 0 } };
  const probe = await submitJobsUntilRecovered(
    { ...testbed, expected: oneProbe },
    { sinceNs: recorder.now(), boundMs, excusedMs: 0 },
  );
  if (!probePassed(probe, testbed.ledger())) return undefined;
  await waitUntil(clock, () => createsOwnJobs(testbed) || !holdsJobLock(testbed), missingJobWaitMs(testbed));
  return nsToMs(probe.resumedNs! - probe.offeredNs);
}
