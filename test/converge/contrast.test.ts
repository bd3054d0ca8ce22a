// @module-tag gate
// @module-tag build

import { expect, test } from "vitest";
import { describeCounterexample } from "../../reports/defects/converge.ts";
import { search } from "../fixtures/converge/search-fixture.ts";

test("a forgotten delete is the step without which the run passes", async () => {
  const { crdt, causes } = await search("apps/stale-tombstone", {}, { schedules: 300, regions: 3 });
  const { contrast, steps } = describeCounterexample({ crdt, failure: causes[0] });
  const [, number] = /^Without step (\d+)\. \w+ then shows null\. Here it shows "v\d"\.$/.exec(contrast) ?? [];
  expect(steps[Number(number) - 1]?.text, contrast).toMatch(/^gets from \w+: .*value: null/);
});
