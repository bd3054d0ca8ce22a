import { expect, test } from "vitest";
import { assembleAppResult } from "../../../../harness/jobs/result/assemble-result.ts";

test.each([
  ["safe", "held"],
  ["unknown", "not tested"],
  ["lost", "violated"],
])(
  "if crashing a worker at one of its commands has the outcome '%s', the exactly-once property gets the state '%s'",
  (outcome, state) => {
    const plan = {
      command: ["worker"],
      workers: 1,
      env: {},
      work: { from: "program" },
      effects: { in: "output", pattern: "(.)" },
    };
    const effect = {
      atNs: 1,
      round: 1,
      arm: "app",
      worker: 1,
      op: "effect",
      phase: "ok",
      job: "1",
      detail: { text: "1" },
    };
    const crashSteps = { steps: [{ after: "LPOP jobs", changed: ["jobs"], outcome }], sampledCommands: [] };
    const { properties } = assembleAppResult({
      plan,
      armRounds: [{ round: 1, arm: "app", events: [effect] }],
      meta: { faults: [], crashSteps },
    });
    expect(properties[0]).toMatchObject({ name: "exactly once", state });
  },
);
