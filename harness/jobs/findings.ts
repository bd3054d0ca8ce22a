// Words a finding about a job from its harm and its situation, so that one bug has one title and one fix in every kind
// of run.
import type { AppEvent } from "../service/record/events.ts";
import type { LockHold } from "./infer/locks.ts";
import { getSituation } from "./situations.ts";

/** What can go wrong with a job, with the check and class under which results store it. */
export const HARMS = {
  lost: { check: "lost work", class: "never done", text: "is lost" },
  "half-done": { check: "lost work", class: "half-done", text: "is left half-done" },
  repeated: { check: "duplicates", class: "worker ended", text: "runs twice" },
  "wrong content": { check: "lost work", class: "half-done", text: "sends the wrong content" },
  "key reused": { check: "duplicates", class: "worker ended", text: "reuses an idempotency key with other content" },
  late: { check: "recovery", class: "slow recovery", text: "misses the deadline of --recover-within" },
  "blocks the queue": { check: "recovery", class: "stuck data", text: "blocks all later jobs" },
  "never ends": { check: "recovery", class: "stuck process", text: "never ends" },
  "forbidden line": { check: "never", class: "forbidden line", text: "prints a forbidden line" },
  "check failed": { check: "check", class: "check failed", text: "fails the check" },
};
export type Harm = keyof typeof HARMS;

/** @param when the clause that names the situation. Undefined: the harm needs no fault */
export const formatJobTitle = (harm: Harm, when: string | undefined): string =>
  `A job ${HARMS[harm].text} ${when ? `if ${when}` : "without any fault"}`;

/**
 * Titles a lost or repeated job. Undefined for a finding of any other check.
 * @param faults the situations that it needs together
 */
export function titleJobHarm(check: string | undefined, faults: readonly string[]): string | undefined {
  const harm = (["lost", "repeated"] as const).find((one) => HARMS[one].check === check);
  return harm && formatJobTitle(harm, [...new Set(faults.map((fault) => getSituation(fault).when))].join(" and "));
}

const MAKE_IDEMPOTENT =
  "Make the job idempotent. Send a key that names the work, if its provider honours idempotency keys, or make its write in one transaction with a record that it was done.";
/** A crash between the claim and the effect loses the job, so this suits only a program that may lose jobs. */
const CLAIM_FIRST =
  "Claim the work with SET NX before the effect, on a key that is the same for every delivery and is kept. A crash can then lose the work, but not repeat it.";

/**
 * Advises on a lock that expired during its job. If the program renews that key, the events do not show why the
 * renewals ended.
 */
export const adviseOnExpiry = ({ key }: LockHold, events: readonly AppEvent[]): string | undefined =>
  events.some((event) => event.op === "extend" && event.key === key)
    ? undefined
    : "Renew the lease well before it ends, or use one that is longer than the longest job.";

/** Advises on a lock that another worker deleted, unless that worker had compared the token. */
export const adviseOnDeletion = ({ release }: LockHold): string | undefined =>
  release?.detail.checked === false
    ? "Delete a lock only if it still has your token. Compare and delete in one script."
    : undefined;

/**
 * Chooses the fix for an effect that an effect option observed.
 * @param ofCause the fix for the finding's cause, if that is known
 */
export function chooseJobFix(
  check: string | undefined,
  ofCause: string | undefined,
  guarantee?: string,
): string | undefined {
  if (ofCause !== undefined || check !== HARMS.repeated.check) return ofCause;
  return guarantee === "at-most-once" ? CLAIM_FIRST : MAKE_IDEMPOTENT;
}
