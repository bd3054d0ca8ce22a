import { expect, test } from "vitest";
import { assembleAppResult } from "../../../../harness/app/assemble-result.ts";
import type { HistoryEvent } from "../../../../harness/contracts/history.ts";
import { appResult, plan } from "../../../fixtures/results/app-result.ts";

test("a run in which most faults did not happen does not pass", () => {
  const { id, startedAt, tool, environment, durationMs, config, argv, replay, faultsReason, faults } = appResult();
  const [fault] = faults;
  const missed = { ...fault!, injectedAtMs: null, error: "did not happen" };
  const effect: HistoryEvent = {
    atNs: 1,
    round: 1,
    arm: "app",
    op: "effect",
    phase: "ok",
    outcome: "first",
    worker: 1,
    incarnation: 1,
    job: "7",
  };
  const statusWith = (recorded: typeof faults) =>
    assembleAppResult({
      plan,
      armRounds: [1, 2].map((round) => ({ arm: "app", round, events: [{ ...effect, round }] })),
      meta: { id, startedAt, tool, environment, durationMs, config, argv, replay, faultsReason, faults: recorded },
    });
  expect(statusWith([fault!, { ...missed, name: "worker-kill" }]).status).toBe("passed");
  expect(statusWith([fault!, missed, missed])).toMatchObject({
    status: "unknown",
    statusReason: "Only 1 of 3 faults happened. Use more jobs, or longer ones.",
  });
  const stop = { ...fault!, name: "worker-stop" };
  expect(
    statusWith([
      { ...fault!, name: "latency" },
      { ...missed, name: "worker-stop" },
    ]),
  ).toMatchObject({
    status: "unknown",
    statusReason: expect.stringMatching(/^No copy stood still/),
  });
  expect(statusWith([stop, { ...missed, name: "worker-stop" }])).toMatchObject({
    status: "passed",
    statusReason: "These faults happened: worker-stop.",
  });
});
