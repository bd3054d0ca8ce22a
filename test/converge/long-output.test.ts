import { expect, test } from "vitest";
import { limitOutput } from "../../harness/converge/threads/output.ts";
import { show, showBeside } from "../../harness/converge/values.ts";
import { changesOfStep, describeFailingStep, formatReplicaValue } from "../../reports/summary/converge.ts";

const makeLists = (length: number) =>
  ["right", "wrong"].map((word) =>
    Array(2 * length)
      .fill("a")
      .with(length, word),
  );

test.each([2, 36, 300, 398, 4_000])(
  "a finding truncates long lists around their first difference (after %i equal items)",
  (length) => {
    const [right, wrong] = makeLists(length);
    const failure = {
      steps: [],
      expected: `fra still shows ${showBeside(right, wrong)}`,
      actual: showBeside(wrong, right),
    };
    expect(describeFailingStep(failure, [])).toMatch(/^Expected: fra still shows \[.*"right".* Shown: \[.*"wrong"/);
  },
);

test.each([2, 15, 300])(
  "a counterexample step truncates long lists around the change (after %i equal items)",
  (length) => {
    const [valueAtStart, value] = makeLists(length).map(show);
    const [{ before, after }] = changesOfStep({ valueAtStart, steps: [{ value }] }, 0);
    expect(`${formatReplicaValue(before)} → ${formatReplicaValue(after)}`).toMatch(/"right".* → .*"wrong"/);
  },
);

test.each([
  ["a\n", 30, /^(a\n){30}$/],
  ["panic\nat b\n", 300, /^(panic\nat b\n){15}\nFurther output.*\n$/],
  ["0123456789", 6_000, /^\d{6000}\nFurther output.*\n$/],
])(
  "what a replica prints is truncated only beyond a line or size limit (%j printed %i times)",
  (text, times, expected) => {
    const written = [];
    const pass = limitOutput();
    for (let count = 0; count < times; count++) pass(text, { write: (part) => written.push(part) });
    expect(written.join("")).toMatch(expected);
  },
);
