import { expect, test } from "vitest";
import { listSkippedCalls } from "../../harness/jobs/stepped/call-loops.ts";

const repeat = (length: number, identity: string) => Array.from({ length }, () => ({ identity }));

test("each of 40 calls to one endpoint gets a fault", () => {
  expect(listSkippedCalls([...repeat(40, "POST a.example/graphql"), ...repeat(40, "POST b.example/mail")])).toEqual([]);
});

test("a longer loop gets faults at its start, middle and end, and other calls all get one", () => {
  const calls = [...repeat(1, "POST a.example/charge"), ...repeat(100, "POST b.example/mail")];
  const skipped = listSkippedCalls(calls);
  expect([...calls.keys()].filter((index) => !skipped.includes(index))).toEqual([0, 1, 2, 51, 99, 100]);
});
