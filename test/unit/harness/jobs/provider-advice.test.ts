import { expect, test } from "vitest";
import { adviseOnCalls } from "../../../../harness/jobs/result/provider-advice.ts";

test.each([
  ["half-done", "Treat 409 like a 5xx status"],
  ["repeated", "Keep it the same in each attempt"],
])("a job that is %s after a 409 gets the advice: %s", (outcome, fix) => {
  const call = "POST api.resend.com/emails";
  expect(adviseOnCalls({ outcome, refusal: 409, after: call, affected: [`the effect "${call}"`] })).toContain(fix);
});
