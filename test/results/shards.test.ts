import { describe, expect, test } from "vitest";
import { assertSameRun, checkAndSortShards } from "../../harness/results/shards.ts";

const part = (index: number, count: number, source = `part-${index + 1}`) => ({ shard: { index, count }, source });

describe("shards to merge", () => {
  test("shards to merge are sorted by index", () => {
    expect(checkAndSortShards([part(2, 3), part(0, 3), part(1, 3)]).map(({ source }) => source)).toEqual([
      "part-1",
      "part-2",
      "part-3",
    ]);
  });

  test.each([
    [[], /nothing to merge/],
    [[part(0, 2)], /Shard 2\/2 is missing/],
    [[part(1, 4), part(2, 4)], /Shards 1\/4, 4\/4 are missing/],
    [[part(0, 20)], /and 11 more are missing/],
    [[part(0, 2), part(1, 2), part(1, 2, "copy")], /Shard 2\/2 is given twice: part-2 and copy/],
    [[part(0, 2), part(1, 3)], /shard 1\/2 and part-2 is shard 2\/3. The number of shards must be the same/],
  ])("merging the invalid set of shards %j is rejected", (parts, message) => {
    expect(() => checkAndSortShards(parts)).toThrow(message);
  });

  test("shards to merge must have the same settings, and the error names the first difference", () => {
    const parts = [
      { source: "a", seed: 1, ops: undefined },
      { source: "b", seed: 2, ops: 60 },
    ];
    const whole = ({ seed }: { seed: number }) => ({ seed });
    expect(() => assertSameRun(parts, whole)).toThrow(
      "a and b are not shards of the same run: seed is 1 in the first and 2 in the second.",
    );
    expect(() => assertSameRun(parts, ({ ops }) => ({ ops }))).toThrow("ops is not given in the first and 60");
    expect(() => assertSameRun(parts, () => ({}))).not.toThrow();
  });
});
