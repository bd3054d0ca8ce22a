// @module-tag long
// @module-tag build
import { expect, test } from "vitest";
import { indexOfClosingSchedule, LONG_RUN_INDEX } from "../../harness/converge/schedule/schedule.ts";
import { search } from "../fixtures/converge/search-fixture.ts";

test("a merge that scans all items for each addition or removal has a far higher growth than a linear one", async () => {
  const measure = async (options) =>
    (await search("apps/collector", options, { index: LONG_RUN_INDEX, regions: 3 })).crdt.costs.merge.growth;
  expect(await measure({})).toBeLessThan(8);
  expect(await measure({ scans: true })).toBeGreaterThan(8);
  expect(await measure({ scansToRemove: true })).toBeGreaterThan(8);
});

test("a collector with a cap of 1,000 tombstones fails", async () => {
  const plan = { index: indexOfClosingSchedule("removals"), regions: 3 };
  const { causes } = await search("apps/collector", { cap: 1_000 }, plan);
  expect(causes[0].steps.findLast(({ kind }) => kind === "backlog").text).toContain("remove(), 1,001 times");
});
