import { expect, test } from "vitest";
import { reportCrashSteps } from "../../../../harness/jobs/result/crash-steps.ts";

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
    const [{ message }] = reportCrashSteps({ effects: { in: source } }, { steps }, 1, "").findings;
    expect(message.includes("the log line only reports it")).toBe(expected);
  },
);

test("the advice for a job lost in a crash says where the job is still stored, if it is stored anywhere", () => {
  const suggest = (storedIn) => reportCrashSteps({}, { steps: [{ ...committed[2], storedIn }] }, 1, "").help;
  expect([["taken"], []].map(suggest)).toEqual([expect.stringContaining("survives the crash in taken"), undefined]);
});

test("an interrupted crash test neither passes nor fails a property", () => {
  const { findings, properties } = reportCrashSteps({}, { steps: committed, isPartial: true }, 1, "");
  expect([findings, properties.map(({ state }) => state)]).toEqual([[], ["not tested", "not tested"]]);
});
