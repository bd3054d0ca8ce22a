import { expect, test } from "vitest";
import { mergeRuns, share } from "../../../../harness/converge/merge-shards.ts";
import { convergeResult } from "../../../fixtures/results/converge-result.ts";

function shard(index, changed) {
  const crdt = { ...convergeResult().crdts[0], schedules: 50, offers: ["convergence"], ...changed };
  const run = { mode: "fuzz", seed: 1, threads: 1, status: "passed", crdts: [crdt], warnings: [], files: {} };
  return { shard: { index, count: 2 }, run };
}
const merged = (second) => mergeRuns([shard(0), shard(1, second)], { names: ["document"], schedules: 100 });

test("the properties of merged shards count the schedules of all", () => {
  expect(merged({})).toMatchObject({ status: "passed", properties: [{ state: "held", tested: { schedules: 100 } }] });
});

test("a failure in one shard violates the property", () => {
  expect(merged({ failed: { DIVERGED: 1 } })).toMatchObject({ status: "failed", properties: [{ state: "violated" }] });
});

test("a shard that was cut short leaves it untested", () => {
  expect(merged({ schedules: 20 })).toMatchObject({ status: "interrupted", properties: [{ state: "not tested" }] });
});

test("every schedule belongs to one shard", () => {
  for (const count of [1, 2, 5, 9]) {
    const parts = Array.from({ length: count }, (_, index) => share(7, { index, count }));
    expect(parts.reduce((sum, part) => sum + part, 0)).toBe(7);
    expect(Math.max(...parts) - Math.min(...parts)).toBeLessThanOrEqual(1);
  }
});
