// @module-tag gate
// @module-tag build
import { expect, test } from "vitest";
import { LONG_RUN_INDEX } from "../../harness/converge/schedule/schedule.ts";
import { defineTags, searchFiles } from "../fixtures/converge/search-files.ts";
import { search } from "../fixtures/converge/search-fixture.ts";

const LONG_RUN = { index: LONG_RUN_INDEX, regions: 3 };
/** A small `maxBacklog` shortens the run to 1,000 actions. */
const measure = async (options = {}, plan = {}) =>
  (await search("apps/collector", { maxBacklog: 10, ...options }, { ...LONG_RUN, ...plan })).crdt;

test("each flaw raises its own figure, and no seed changes the bytes", async () => {
  const { merge: _, ...base } = (await measure()).costs;
  expect(base).toMatchObject({ actions: 1_000, agreementRounds: 1, idleMessagesPerMinute: 0 });
  expect(base.stateGrowth).toBeLessThan(1.3);
  expect((await measure({}, { seed: 7 })).costs).toMatchObject(base);

  const hoarding = (await measure({ keepsTombstones: true })).costs;
  expect([hoarding.stateGrowth > 2.5, hoarding.editBytes]).toEqual([true, base.editBytes]);
  expect((await measure({ sendsAll: true })).costs.editBytes).toBeGreaterThan(10 * base.editBytes);
  expect((await measure({ answersEvery: 3 })).costs.agreementRounds).toBeGreaterThan(1);
});

test("a state that grows with the square of the history fails", async () => {
  expect((await measure({ copiesHistory: true, maxBacklog: 40 })).failed).toEqual({ "QUADRATIC-STATE": 1 });
});

test("an upload loop is counted, beside replicas that were never edited", async () => {
  const { crdt } = await search("apps/upload-loop", { maxBacklog: 1 }, LONG_RUN);
  // Every two seconds, each of two clients reads and writes, and the server answers both requests.
  expect(crdt.costs.idleMessagesPerMinute).toBeCloseTo(240, -1);
  expect([crdt.costs.uneditedMessagesPerMinute, crdt.failed]).toEqual([0, {}]);
});

test("an exception after many actions fails the run, and says how to repeat it", async () => {
  const members = "maxBacklog: 5, actions: { tag(app, pick) { app[pick.fresh()] = 1; assert(++calls < 100); } }";
  const { crdt } = await searchFiles({ "replicas.mjs": defineTags(members, "let calls = 0;") }, LONG_RUN);
  expect(crdt.failures).toMatchObject([
    { oracle: "CRASH", replay: expect.stringContaining(`--index ${LONG_RUN_INDEX}`) },
  ]);
});

test("the size of a Yjs document is that of Yjs's own encoding", async () => {
  const { crdt } = await search("apps/sized-yjs", {}, LONG_RUN);
  // The view is a text of as many characters as the encoded document has bytes.
  const { viewBytes, stateBytes } = crdt.costs.sizes.at(-1);
  expect([stateBytes > 1_000, stateBytes]).toEqual([true, viewBytes]);
});

test("a search that is too short for the long run says so", async () => {
  const { crdt } = await search("apps/collector", {}, { schedules: 1 });
  expect(crdt.costs).toBeUndefined();
  expect(crdt.leftOut).toContain("the long run, which measures costs (use --schedules 100 or more)");
});

test("replicas that gossip pass, and get no figure for merges, whose time would be that of their views", async () => {
  const { crdt } = await search("apps/gossip", {}, LONG_RUN);
  expect([crdt.failed, crdt.costs.idleMessagesPerMinute > 0, crdt.costs.merge]).toEqual([{}, true, undefined]);
});
