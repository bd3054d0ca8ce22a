// @module-tag long
// @module-tag build

import { expect, test } from "vitest";
import { diagnose } from "../../harness/converge/oracles/diagnosis.ts";
import { search } from "../fixtures/converge/search-fixture.ts";

const PLAN = { schedules: 40, regions: 3 };
const run = (options) => search("apps/causal", options, PLAN);

test.each([{}, { shows: true }, { design: "number" }, { design: "flag" }])(
  "a merge that does not raise the clock fails (%o)",
  async (options) => {
    const { causes } = await run({ ...options, clock: "not raised" });
    expect(causes[0].oracle).toBe("LATER-WRITE-LOST");
    expect(diagnose(causes[0])).toMatchObject({
      cause: expect.stringMatching(/is lost, although \w+ had already seen/),
      fix: expect.stringContaining("raise the local clock"),
    });
  },
);

test.each(["fresh", "number", "flag", "toggle", "owned", "leased", "likes", "undo"])(
  "the correct design %s passes",
  async (design) => {
    expect(await run({ design, clock: "hybrid", maxClockSkewMs: 0 })).toMatchObject({ causes: [], status: "passed" });
  },
);

test("a value that was overwritten during its sync must not return", async () => {
  const { causes } = await search("apps/late-clock", {}, PLAN);
  expect(causes).toMatchObject([{ oracle: "LATER-WRITE-LOST", needs: ["rename()"] }]);
  expect((await search("apps/late-clock", { isSound: true }, PLAN)).status).toBe("passed");
});

test.each([
  [{}, ["An item is inserted in the wrong place"]],
  [{ raisesClock: true }, []],
  [{ isSorted: true }, []],
])("a list with %o has the defects %o", async (options, titles) => {
  const { causes } = await search("apps/list", options, PLAN);
  expect(causes.map((cause) => diagnose(cause).title)).toEqual(titles);
});

test("a wall clock is named, and the advised clock passes", async () => {
  const { causes } = await run({
    design: "number",
    clock: "wall",
    shows: true,
    ignoresTies: true,
    maxClockSkewMs: 100,
  });
  const fix = expect.stringContaining("hybrid logical clock");
  expect(causes.map((cause) => diagnose(cause))).toEqual(
    expect.arrayContaining([
      expect.objectContaining({ title: expect.stringContaining("equal timestamps"), fix }),
      expect.objectContaining({ title: expect.stringContaining("wall clock"), fix }),
    ]),
  );
  expect((await run({ design: "number", clock: "hybrid", shows: true })).status).toBe("passed");
});

test.each([
  [600_000, []],
  [599_000, ["CRASH"]],
])("with a declared skew of ten minutes, a drift guard of %d ms fails %o", async (guardMs, oracles) => {
  const { causes, limits } = await run({ clock: "hybrid", guardMs, maxClockSkewMs: 600_000 });
  expect(causes.map(({ oracle }) => oracle)).toEqual(oracles);
  expect(limits).toEqual([]);
});

test("a deleted row that a stale state brings back fails, even though a later sync repairs it", async () => {
  const plan = { schedules: 300, regions: 3 };
  const { causes } = await search("apps/deletions", { skipsUnknown: true }, plan);
  expect(causes).toMatchObject([{ oracle: "STALE-STATE" }]);
  expect(await search("apps/deletions", {}, plan)).toMatchObject({ causes: [], status: "passed" });
});
