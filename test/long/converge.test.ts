import { expect, test } from "vitest";
import { MIN_SCHEDULES } from "../../harness/search/minimum-depth.ts";
import { search } from "../fixtures/converge/search-fixture.ts";

test.each([
  ["board", { lists: true }, { oracle: "VIEW-CHECK", needs: ["add()", "move()"] }],
  ["libraries", { library: "loro", strict: true }, { oracle: "VIEW-CHECK" }],
  ["libraries", { library: "automerge", strict: true }, { oracle: "VIEW-CHECK" }],

  ["notes", { bug: "forgets" }, { oracle: "SYNC-CHANGED", needs: ["restart", "write()"] }],
  ["states", { bug: "race" }, { needs: ["overlap", "tag()"] }],
  ["states", { bug: "race", storageMs: 200 }, { needs: ["overlap", "tag()"] }],
  ["states", { bug: "restless" }, { oracle: "NO-QUIESCENCE" }],
  ["messages", { order: "fifo" }, { oracle: "DIVERGED" }],
  ["messages", { order: "causal", duplicates: true }, { needs: ["add()", "duplicate", "remove()"] }],
  ["odd", { kind: "stuck" }, { actual: "add() never ends" }],
  [
    "odd",
    { kind: "timer" },
    { actual: expect.stringContaining("a timer, a listener or a call that nobody awaits threw SyntaxError") },
  ],
  ["odd", { kind: "deafJoiner" }, { oracle: "LATE-JOINER" }],
])("%s with %o fails for one cause", async (name, options, cause) => {
  // About one schedule in 200 shows the race, so it gets the depth of a default search.
  const schedules = name === "libraries" ? 60 : options.bug === "race" ? MIN_SCHEDULES.replicas : 200;
  expect((await search(`apps/${name}`, options, { regions: 3, schedules })).causes).toMatchObject([cause]);
});

test.each(["floating", "timer", "wrapped"])("a lost request that nobody handles is a crash: %s", async (push) => {
  const { causes } = await search("apps/background", { push });
  expect(causes[0]).toMatchObject({ oracle: "CRASH", actual: expect.stringContaining("a call that nobody awaits") });
});

test("a cursor that is a timestamp fails without any fault", async () => {
  expect((await search("apps/notes", { bug: "tie" })).causes[0]).toMatchObject({ needs: ["write()"] });
});

test("messages that answer each other forever never come to rest", async () => {
  expect((await search("apps/messages", { echoes: true }, { schedules: 2, ops: 9, regions: 3 })).causes).toMatchObject([
    { oracle: "NO-QUIESCENCE" },
  ]);
});

test("an endless loop in an action is a crash", async () => {
  const { causes } = await search("apps/odd", { kind: "spins" }, { schedules: 2, stepDeadlineMs: 500 });
  expect(causes[0].steps.at(-1).text).toBe("add() runs");
});

test.each([
  ["libraries", { library: "loro" }, {}],
  ["libraries", { library: "automerge" }, {}],
  ["notes", { pollMs: 3_600_000, page: 2 }, {}],
  ["notes", { pollMs: 5 }, { schedules: 20 }],
  ["background", { push: "awaited" }, {}],
  ["background", { push: "caught" }, {}],
  ["notes", { seeds: 3 }, {}],
  ["editor", {}, { schedules: 600 }],
  ["notes", { shouts: true }, {}],
  ["notes", { shouts: true, syncChangesView: true }, {}],
  ["notes", { bulk: 100, page: 1, syncChangesView: true }, { schedules: 2, ops: 4, regions: 3 }],
  ["messages", { order: "causal" }, { schedules: 600 }],
  ["states", { storageMs: 200 }, {}],
  ["states", {}, { regions: 9 }],
])("%s with %o passes", async (name, options, plan) => {
  expect(await search(`apps/${name}`, options, plan)).toMatchObject({ causes: [], status: "passed" });
});

test("a drift guard is assumed in the open, and is not met within the declared skew", async () => {
  const guard = expect.objectContaining({ name: "drift guard" });
  expect(await search("apps/states", { guards: true })).toMatchObject({
    status: "passed",
    assumptions: expect.arrayContaining([guard]),
  });
  expect((await search("apps/states", { guards: true, maxClockSkewMs: 50_000 })).assumptions).not.toContainEqual(guard);
});

test.each([
  [{ kind: "map", keys: 100, mostRows: 2 }, 3],
  [{ kind: "map", keys: 200, badKey: "k199" }, 1],
  [{ kind: "maximum", badFrom: 2_900 }, 1],
])("the mistake of %o is in reach", async (options, eventsAfter) => {
  expect((await search("bounds", options, { schedules: 1_500 })).causes).toMatchObject([{ eventsAfter }]);
});

test("some schedules have hundreds of rows, and generator 3 keeps its two", async () => {
  const reach = async (plan) =>
    (await search("bounds", { kind: "map", keys: 1_000 }, { ops: 60, ...plan })).crdt.reached.rows;
  expect(await reach({ schedules: 1_500 })).toBeGreaterThan(300);
  expect(await reach({ schedules: 200, generator: 3 })).toBe(2);
});

test("a server with pages passes", async () => {
  expect(await search("bounds", { kind: "pages" }, { schedules: 300 })).toMatchObject({ causes: [], status: "passed" });
});
