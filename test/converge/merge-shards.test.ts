import { expect, test } from "vitest";
import { countShardSchedules, mergeRuns } from "../../harness/converge/merge-shards.ts";
import { convergeResult } from "../fixtures/results/converge-result.ts";

function shard(index, changed) {
  const crdt = { ...convergeResult().crdts[0], schedules: 50, offers: ["convergence"], ...changed };
  const run = { mode: "fuzz", seed: 1, threads: 1, status: "passed", crdts: [crdt], warnings: [], files: {} };
  return { shard: { index, count: 2 }, run };
}
const merged = (second) => mergeRuns([shard(0), shard(1, second)], { names: ["document"], schedules: 100 });

test("a property's schedule count is summed across merged converge shards", () => {
  expect(merged({})).toMatchObject({ status: "passed", properties: [{ state: "held", tested: { schedules: 100 } }] });
});

test("a divergence in one shard fails the merged converge result", () => {
  expect(merged({ failed: { DIVERGED: 1 } })).toMatchObject({ status: "failed", properties: [{ state: "violated" }] });
});

test("an incomplete shard makes the merged converge result interrupted and its properties not tested", () => {
  expect(merged({ schedules: 20 })).toMatchObject({ status: "interrupted", properties: [{ state: "not tested" }] });
});

test("schedules are divided evenly among shards, with none left over", () => {
  for (const count of [1, 2, 5, 9]) {
    const parts = Array.from({ length: count }, (_, index) => countShardSchedules(7, { index, count }));
    expect(parts.reduce((sum, part) => sum + part, 0)).toBe(7);
    expect(Math.max(...parts) - Math.min(...parts)).toBeLessThanOrEqual(1);
  }
});
