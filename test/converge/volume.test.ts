// @module-tag long
// @module-tag build
import { expect, test } from "vitest";
import { VOLUME_RUN_INDEX } from "../../harness/converge/schedule/schedule.ts";
import { search } from "../fixtures/converge/search-fixture.ts";

const run = async (options: object) => (await search("apps/volume", options, { index: VOLUME_RUN_INDEX })).crdt;

test("a recursion over all items overflows the stack, as it does on Node's main thread", async () => {
  const { failures } = await run({ recurses: true });
  expect(failures).toMatchObject([{ oracle: "CRASH", actual: expect.stringContaining("Maximum call stack") }]);
});

test.for([true, false])("stamps of four digits lose writes after the 10,000th (title: %s)", async (hasTitle) => {
  expect((await run({ digits: 4, hasTitle })).failed).toEqual({ "LATER-WRITE-LOST": 1 });
});

test.for([{}, { maxNotes: 5_000 }, { pageSize: 100 }, { pageSize: 2_000 }])("%o passes in full", async (options) => {
  const { failed, leftOut } = await run(options);
  expect(failed).toEqual({});
  expect(leftOut.join()).not.toContain("repeat");
});

test.for([
  [{ maxNotes: 5_000, refusal: "full" }, /^more than [45],\d+ repeats of add\(\) \(add\(\) threw RangeError: full\)$/],
  [{ nestsView: true }, /repeats of add\(\) \(the data is nested too deeply to compare\)$/],
] as const)("%o passes, and says which volume was not reached", async ([options, text]) => {
  const { failed, leftOut } = await run(options);
  expect(failed).toEqual({});
  expect(leftOut).toContainEqual(expect.stringMatching(text));
});

test("a passing search ends with the volume run, whose failure says how to repeat it", async () => {
  const { crdt } = await search("apps/volume", { digits: 4 }, { schedules: 100 });
  expect(crdt.failures).toMatchObject([{ replay: expect.stringContaining(`--index ${VOLUME_RUN_INDEX}`) }]);
});
