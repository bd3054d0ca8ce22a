import { expect, test } from "vitest";
import { judgeExtraCalls } from "../../harness/jobs/stepped/extra-calls.ts";
import { listUndeclared } from "../../harness/service/assumptions.ts";

const OTHER = "POST backup.example/pay";
const lost = { outcome: "lost", affected: ["the effect"], ending: { state: "completed" } };
const safe = { outcome: "safe" };
const REFUSED = { wasAccepted: false, wasGivenUp: true };
const ACCEPTED = { wasAccepted: true, wasGivenUp: true };
const RETRIED = { wasAccepted: true, wasGivenUp: false };

test.each([
  ["another call after a refusal", lost, REFUSED, "", "safe", "fallback"],
  ["a declared fallback after a refusal", lost, REFUSED, "fallback", "safe", ""],
  ["only an alert after a refusal", lost, REFUSED, "harmless", "lost", ""],
  ["another call of a failed job", { ...lost, ending: { state: "failed" } }, REFUSED, "", "lost", ""],
  [
    "a fallback that skips a later call",
    { ...lost, affected: ["the effect a", "the effect b"] },
    REFUSED,
    "fallback",
    "lost",
    "",
  ],
  ["another call after a lost reply", safe, ACCEPTED, "", "repeated", ""],
  ["only an alert after a lost reply", safe, ACCEPTED, "harmless", "safe", ""],
  ["another call beside a retry", safe, RETRIED, "", "safe", "harmless"],
  ["a fallback beside a retry", safe, RETRIED, "fallback", "repeated", ""],
])("%s", (_, step, call, declared, outcome, open) => {
  const plan = { assume: { [`${declared}=${OTHER}`]: true } };
  const judged = judgeExtraCalls(step, { ...call, unusualCalls: [OTHER] }, plan);
  const names = listUndeclared(plan, judged.assumptions ?? []).map(({ name }) => name);
  expect([judged.outcome, names]).toEqual([outcome, open ? [`${open}=${OTHER}`] : []]);
});
