import { expect, test } from "vitest";
import { listOpenQuestions } from "../../harness/jobs/result/open-questions.ts";

const POST = { work: { from: "requests", method: "POST" }, http: true };
const LOGGED = { ...POST, effects: { in: "output" } };
const CALLS = { work: { from: "bullmq", jobOptions: {} }, effects: { in: "calls", assumedHost: "mail.example" } };

function listOptions(plan, fault = "reset", harm = undefined) {
  const record = { trials: [{ fault }], ledger: [{ effects: [{ harmless: true }] }] };
  const harms = harm ? [{ excuse: "tolerated", trial: { fault }, ...harm }] : [];
  return listOpenQuestions(plan, record, harms).map(({ message }) => message.split("\n  ")[1]);
}

test.each([
  [POST, ["--assume no-effects"]],
  [{ ...POST, never: ["FATAL"] }, ["--assume no-effects"]],
  [{ ...POST, assume: { effects: false } }, []],
  [{ ...POST, check: "true" }, []],
  [{ work: { from: "requests", method: "GET" } }, []],
  [LOGGED, []],
  [{ work: { from: "bullmq" }, effects: { in: "sql" } }, [expect.stringContaining("--job-options")]],
  [CALLS, ["--assume idempotency-keys=mail.example"]],
  [{ ...CALLS, guarantee: "at-least-once" }, []],
])("the options that a plan still needs (%#)", (plan, options) => {
  expect(listOptions(plan)).toEqual(options);
});

test("a run without faults asks nothing", () => {
  expect(listOptions(POST, null)).toEqual([]);
});

test.each([
  ["redis-kill", "lost", []],
  ["redis-kill", "stuck process", ["--skip-faults redis-kill"]],
  ["managed-failover", "lost", ["--skip-faults managed-failover"]],
])("under %s, the harm '%s' needs %j", (fault, kind, options) => {
  expect(listOptions(LOGGED, fault, { kind })).toEqual(options);
});
