import { expect, test } from "vitest";
import { adviseOnCalls } from "../../harness/jobs/result/provider-advice.ts";

test.each([
  ["half-done", "Treat 409 like a 5xx status"],
  ["repeated", "Keep it the same in each attempt"],
])("a job that is %s after a 409 gets the advice: %s", (outcome, fix) => {
  const call = "POST api.resend.com/emails";
  expect(adviseOnCalls({ outcome, refusal: 409, after: call, affected: [`the effect "${call}"`] })).toContain(fix);
});

test.each([
  [undefined, /^Send an Idempotency-Key header that names the work\. Keep/],
  [["refund-1-0", "refund-1-1"], /^Derive the key only from the work/],
  [["stripe-node-retry-a", "stripe-node-retry-b"], /^Stripe's SDK generated these keys/],
])("the advice for a repeated call fits the keys that it had: %j", (changedKeys, fix) => {
  const affected = ['the effect "POST api.stripe.com/*/refunds"'];
  expect(adviseOnCalls({ outcome: "repeated", affected, changedKeys })).toMatch(fix);
});
