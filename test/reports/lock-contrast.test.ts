import { expect, test } from "vitest";
import { describeContrast } from "../../reports/defects/lock-contrast.ts";

const SHOWN_MS = 5;

function describe(reply: string | undefined, atMs = SHOWN_MS) {
  const [failing, passing] = [reply, "1"].map((one) => ({ command: "PEXPIRE", reply: one }));
  const contrast = { change: "Without the fault", difference: { worker: 1, failing, passing, atNs: atMs * 1e6 } };
  return describeContrast(contrast, { steps: [{ atMs: SHOWN_MS, text: "PEXPIRE" }] }, 0).contrast;
}

test("the nearest run that passes marks a reply that the code ignores", () => {
  expect(describe("0")).toBe("Without the fault. Worker 1's PEXPIRE then returns 1. Here it returns 0.");
});

test("it is omitted if it only repeats the fault, or names a step that is not shown", () => {
  expect([describe("READONLY You can't write"), describe(undefined), describe("0", 9)]).toEqual([
    undefined,
    undefined,
    undefined,
  ]);
});
