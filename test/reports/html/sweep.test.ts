// @module-tag gate

import { expect, test } from "vitest";
import { reported } from "../../fixtures/results/context.ts";
import { lockResult } from "../../fixtures/results/lock-result.ts";

const result = lockResult();
const step = (value, changes = {}) => ({ ...result.arms.at(-1), value, roundMs: result.plan.roundMs, ...changes });

test("a sweep of the TTL says which TTL its checks cover, and calls no step sustained", () => {
  const ttls = [{ arm: "set-nx", ttlMs: 8_000, confirmedJobs: 300 }];
  const page = reported("html", { ...result, sweep: { of: "ttl", points: [step(1_000), step(8_000)], ttls } });
  expect(page).toMatch(/The checks cover only --ttl\s8s\./);
  expect(page).not.toContain(">sustained<");
  expect(page).toContain("<caption>set-nx</caption>");
});

test("a capacity begins with the chart of its limit, and says why a step is unclear", () => {
  const limit = { arm: "set-nx", text: "acquire.p90<5ms", figure: "acquire.p90", operator: "<", limit: 5, unit: "ms" };
  const unclear = { ...limit, value: 9, state: "not tested", message: "The machine was busy." };
  const sweep = {
    of: "rate",
    points: [step(100), step(200, { assertions: [unclear] })],
    knees: [{ arm: "set-nx", heldPerSecond: 100, failedPerSecond: 200 }],
  };
  const page = reported("html", { ...result, sweep, assertions: [{ ...limit, value: 1, state: "held", message: "" }] });
  expect(page).toContain('name="sweep-of" checked><span>Acquire p90<');
  expect(page).toContain("The step with 200/s is unclear: The machine was busy.");
});
