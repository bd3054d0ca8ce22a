// @module-tag long
// @module-tag build

import { expect, test } from "vitest";
import { counterexampleText, parseReplayFile } from "../../harness/converge/replay-file.ts";
import { runReplay } from "../../harness/converge/run-converge.ts";
import { refOf, search } from "../fixtures/converge/search-fixture.ts";

const PLAN = { schedules: 300, regions: 3 };

test.each([
  [{ design: "stamps late", waitMs: 0 }],
  [{ design: "stamps late", waitMs: 5 }],
  [{ design: "unlocks early", loginMs: 200, waitMs: 1 }],
  [{ design: "unlocks early", loginMs: 7, waitMs: 0 }],
])(
  "a duplicate request that arrives during the server's await exposes the race in %o, and replays until it is fixed",
  async (options) => {
    const { crdt, files } = await search("apps/turnstile", options, { ...PLAN, schedules: 600 });
    const failure = crdt.failures.find(({ needs }) => needs.join() === "enter(),overlap,repeated request");
    expect(failure).toMatchObject({ oracle: "CALM-RUN" });
    const stored = parseReplayFile(counterexampleText(files[failure.file]), "file");
    expect((await runReplay(refOf("apps/turnstile", options), stored)).oracle).toBe("CALM-RUN");
    expect((await runReplay(refOf("apps/turnstile", { ...options, design: "sound" }), stored)).oracle).toBe("");
  },
);

test("the convergence search finds a race by duplicating a peer's message while it is being handled", async () => {
  const { causes } = await search("apps/turnstile", { design: "stamps late", hasPeers: true }, PLAN);
  expect(causes[0]).toMatchObject({ oracle: "DIVERGED", needs: ["duplicate", "enter()", "overlap"] });
  expect(causes[0].syncsBy).toEqual(["receive"]);
});

test("over 1% of schedules overlap two clients' requests and expose a server's read-modify-write race", async () => {
  const { crdt } = await search("apps/turnstile", { design: "writes what it read", repeatsRequests: false }, PLAN);
  expect(crdt.failed["CONCURRENT-LOSS"]).toBeGreaterThan(PLAN.schedules / 100);
});

test.each([
  [{ design: "sound" }],
  [{ design: "sound", hasPeers: true }],
  [{ design: "stamps late", repeatsRequests: false }],
])("the sync design %o passes the search with overlapping requests", async (options) => {
  expect(await search("apps/turnstile", options, PLAN)).toMatchObject({ causes: [], status: "passed", limits: [] });
});

test.each([
  ["numbers first", 2],
  ["numbers first", 200],
  ["two buffers", 2],
])("the server race '%s' is found within a write of %s ms, and replays until it is fixed", async (design, writeMs) => {
  const { crdt, files } = await search("apps/feed", { design, writeMs }, { schedules: 600, regions: 4 });
  const [{ file, oracle }] = crdt.failures;
  const stored = parseReplayFile(counterexampleText(files[file]), "file");
  expect((await runReplay(refOf("apps/feed", { design, writeMs }), stored)).oracle).toBe(oracle);
  expect((await runReplay(refOf("apps/feed", { design: "sound", writeMs }), stored)).oracle).toBe("");
});

test("a correct sync server passes when its short writes overlap", async () => {
  expect(await search("apps/feed", { design: "sound", writeMs: 2 }, PLAN)).toMatchObject({
    causes: [],
    status: "passed",
  });
});

test.each([
  [true, ["CONCURRENT-LOSS"]],
  [false, []],
])("two concurrent additions to a list must both remain (nested: %s)", async (isNested, oracles) => {
  const { causes } = await search("apps/comments", { isNested }, { schedules: 100, regions: 2 });
  expect(causes.map(({ oracle }) => oracle)).toEqual(oracles);
});

test("an undo may win against a concurrent write, even if it would undo something else after that write", async () => {
  const { causes, limits } = await search("apps/loro-undo", {}, { seed: 2879269725, index: 4273, ops: 60 });
  expect([causes, limits.length]).toEqual([[], 1]);
});

test.each([
  [false, ["an item that shows twice"]],
  [true, []],
])("two concurrent moves of one item must leave one copy (ranked: %s)", async (isRanked, abouts) => {
  const { causes } = await search("apps/playlist", { isRanked }, { schedules: 30, regions: 2 });
  expect(causes.map(({ about }) => about)).toEqual(abouts);
});
