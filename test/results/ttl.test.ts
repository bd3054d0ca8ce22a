import { expect, test } from "vitest";
import type { SweepPoint } from "../../harness/results/lock-schema.ts";
import { adviseTtlMs, findShortestSafeTtlMs, ignoresTtl } from "../../harness/results/ttl.ts";

test.each([
  [0, 1],
  [499, 750],
  [2_550, 4_000],
  [40_000, 60_000],
  [42_400, 64_000],
  [604_400, 910_000],
])("a lease that must last %i ms gets a TTL of %i ms", (unrenewedMs, ttlMs) => {
  expect(adviseTtlMs(unrenewedMs)).toBe(ttlMs);
});

const step = (value: number, longestUnrenewedMs: number, jobs = {}, givenTtlMs = value) =>
  ({
    value,
    givenTtlMs,
    leases: { longestUnrenewedMs },
    jobs: { duplicated: 0, inherentDuplicates: 0, lost: 0, ...jobs },
  }) as SweepPoint;

test.each([
  ["leaves room", [step(5_000, 4_000), step(6_000, 4_000), step(9_000, 4_000)], 6_000],
  ["has no duplicates", [step(6_000, 4_000, { duplicated: 1 }), step(9_000, 4_000)], 9_000],
  ["loses no job", [step(6_000, 4_000, { lost: 1 }), step(9_000, 4_000)], 9_000],
  ["may repeat a crashed job", [step(6_000, 4_000, { duplicated: 1, inherentDuplicates: 1 })], 6_000],
  ["has no unsafe one above it", [step(6_000, 4_000), step(9_000, 4_000, { duplicated: 1 })], undefined],
])("the shortest safe TTL %s", (_, points, ttlMs) => {
  expect(findShortestSafeTtlMs(points)).toBe(ttlMs);
});

test("a lock with a TTL of its own is noticed", () => {
  expect(ignoresTtl([step(6_000, 1, {}, 30_000), step(9_000, 1, {}, 30_000)])).toBe(true);
  expect(ignoresTtl([step(6_000, 1), step(9_000, 1)])).toBe(false);
});
