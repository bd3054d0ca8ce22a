import { expect, test } from "vitest";
import { assembleAppResult } from "../../harness/jobs/result/assemble-result.ts";
import { findRepeatedWrite } from "../../harness/jobs/result/crash-steps.ts";
import { addSteppedRows } from "../../harness/jobs/result/worker-test.ts";

/** Builds the result of a run whose baseline passed, and whose crash test had these steps. */
function report(steps, { source = "output", isPartial = false } = {}) {
  const plan = {
    command: ["worker"],
    workers: 1,
    env: {},
    work: { from: "program" },
    effects: { in: source, pattern: "(.)" },
    situations: [{ fault: "worker-kill", runs: ["stepped", "timed"] }],
  };
  const done = { atNs: 1, round: 1, arm: "app", worker: 1, op: "effect", phase: "ok", job: "1", detail: { text: "1" } };
  const timed = assembleAppResult({
    plan,
    armRounds: [{ round: 1, arm: "app", events: [done] }],
    meta: { faults: [] },
  });
  const outcomes = isPartial ? {} : { "worker-kill": steps };
  return addSteppedRows(timed, plan, {
    crashSteps: { steps, isPartial },
    outcomes,
    deliveries: {},
    checkFailures: [],
    leftOut: [],
  });
}

const enqueued = { after: "the job is enqueued", changed: [], outcome: "safe" };
const effect = { after: 'the effect "2"', changed: [], outcome: "safe" };
const write = (after, place, outcome) => ({ after, changed: [place], outcome, affected: ['the effect "2"'] });
const committed = [enqueued, write("LMOVE jobs", "jobs", "safe"), write("UPDATE refunds", "refunds", "lost"), effect];

test.each([
  ["a log line after a commit", "output", committed, true],
  ["an HTTP call after a commit", "requests", committed, false],
  ["a log line after a pop", "output", [enqueued, write("BLPOP jobs", "jobs", "lost"), effect], false],
])(
  "if a worker crash loses %s, the finding suggests another way to count side effects only for a log line after a commit",
  (_, source, steps, expected) => {
    expect(report(steps, { source }).statusReason.includes("the log line only reports it")).toBe(expected);
  },
);

test("a job lost in a crash gets the advice to keep it only if it is stored nowhere", () => {
  const suggest = (storedIn) => report([{ ...committed[2], storedIn }]).help;
  expect([["taken"], []].map(suggest)).toEqual([null, expect.stringContaining("Keep a job in its queue")]);
});

test("an unconfirmed failure of an interrupted crash test is no finding", () => {
  const { findings, worker } = report(committed, { isPartial: true });
  expect([findings, worker.rows.map(({ state }) => state)]).toEqual([[], ["not tested"]]);
});

test.each([
  ["safe", "held"],
  ["unknown", "not tested"],
  ["lost", "violated"],
])("a crash with the outcome '%s' gives exactly once the state '%s'", (outcome, state) => {
  const { properties } = report([write("LPOP jobs", "jobs", outcome)]);
  expect(properties[0]).toMatchObject({ name: "exactly once", state });
});

const command = (process, text, reply, replyWithoutFault) => ({
  process,
  kind: "command",
  text,
  reply,
  replyWithoutFault,
});
const refused = { ...command("worker-1", "POST mail.example/send", "503"), fault: "the provider refuses" };
const killed = { process: "worker-1", kind: "fault", text: "is killed" };
const claim = command("worker-1", "SET done:2 1 NX", "OK", "OK");

test.each([
  [
    "an acknowledgement after a refusal",
    [refused, command("worker-1", "XACK jobs", "1", "1")],
    1,
    /still sends the marked XACK/,
    false,
  ],
  [
    "a refused claim",
    [claim, killed, command("worker-2", "SET done:2 1 NX", "nil", "OK")],
    2,
    /returns OK\. Here it returns nil/,
    true,
  ],
  [
    "a claim that succeeds again",
    [claim, killed, command("worker-2", "SET done:2 1 NX", "OK", "OK")],
    undefined,
    /^$/,
    false,
  ],
])("a lost job is contrasted with its run without the fault: %s", (_, timeline, step, text, blamesClaim) => {
  const { contrast, fix = "" } = report([{ ...committed[2], timeline }]).findings[0].story;
  expect([contrast?.step, contrast?.text ?? "", fix.includes("stopped at an earlier write")]).toEqual([
    step,
    expect.stringMatching(text),
    blamesClaim,
  ]);
});

test.each([
  ["orders.attempts", "worker.js:1"],
  ["orders.paid", "worker.js:2"],
  ["audit", "worker.js:3"],
  ["Redis job:*.attempts", "worker.js:4"],
  ["orders.id", undefined],
])("a repeated write to %s is located at the statement that makes it", (name, place) => {
  const timeline = [
    "UPDATE orders SET attempts = attempts + 1 WHERE id = 1",
    'UPDATE "orders" SET status = 2,"paid"=paid + 5 WHERE attempts = 1',
    "INSERT INTO public.audit (id) VALUES (1)",
    "HINCRBY job:1 attempts 1",
  ].map((text, at) => ({ text, place: `worker.js:${at + 1}` }));
  const differences = [{ field: name, text: `${name}: 2, expected 1` }];
  expect(findRepeatedWrite({ outcome: "repeated", differences, timeline })?.place).toBe(place);
});

test("an interrupted crash test says how far it got", () => {
  const [row] = report([enqueued, effect], { isPartial: true }).worker.rows;
  expect(row).toMatchObject({ state: "not tested", outcome: "no failure in 2 steps so far" });
});
