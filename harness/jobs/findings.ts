// Words a finding about a job from its harm and its situation, so that one bug has one title in every kind of run.

/** What can go wrong with a job, with the check and class under which results store it. */
export const HARMS = {
  lost: { check: "lost work", class: "never done", text: "is lost" },
  "half-done": { check: "lost work", class: "half-done", text: "is left half-done" },
  repeated: { check: "duplicates", class: "worker ended", text: "runs twice" },
  "wrong content": { check: "lost work", class: "half-done", text: "sends the wrong content" },
  "key reused": { check: "duplicates", class: "worker ended", text: "reuses an idempotency key with other content" },
  late: { check: "recovery", class: "slow recovery", text: "misses the deadline of --recover-within" },
  "blocks the queue": { check: "recovery", class: "stuck data", text: "blocks all later jobs" },
  "forbidden line": { check: "never", class: "forbidden line", text: "prints a forbidden line" },
  "check failed": { check: "check", class: "check failed", text: "fails the check" },
};
export type Harm = keyof typeof HARMS;

/** @param when the clause that names the situation. Undefined: the harm needs no fault */
export const formatJobTitle = (harm: Harm, when: string | undefined): string =>
  `A job ${HARMS[harm].text} ${when ? `if ${when}` : "without any fault"}`;
