import { expect, test } from "vitest";
import { describeHistorySteps } from "../../reports/defects/history-steps.ts";

test.each([
  ["delay-reply", true],
  ["pause-between", false],
])(
  "a lock defect's timeline highlights an injected fault, but not a briefly held reply that only orders two jobs (%s: %s)",
  (name, isFault) => {
    const hit = { atNs: 0, op: "fault", phase: "info", outcome: "hit", detail: { name, worker: 1, command: "SET" } };
    expect(describeHistorySteps([hit], String)).toMatchObject([{ text: expect.stringContaining("SET runs"), isFault }]);
  },
);
