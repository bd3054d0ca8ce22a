// @module-tag long
// @module-tag build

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
])(
  "the convergence search reports exactly one root cause for the buggy app %s with %o",
  async (name, options, cause) => {
    // Only about one schedule in 200 exposes the race condition, so that case runs as many schedules as a default
    // search.
    const schedules = name === "libraries" ? 60 : options.bug === "race" ? MIN_SCHEDULES.replicas : 200;
    expect((await search(`apps/${name}`, options, { regions: 3, schedules })).causes).toMatchObject([cause]);
  },
);

test.each(["floating", "timer", "wrapped"])(
  "the convergence search reports an unhandled rejection from a lost sync request as a crash (%s)",
  async (push) => {
    const { causes } = await search("apps/background", { push });
    expect(causes[0]).toMatchObject({ oracle: "CRASH", actual: expect.stringContaining("a call that nobody awaits") });
  },
);

test("the convergence search finds the bug in a timestamp sync cursor without injecting a fault", async () => {
  expect((await search("apps/notes", { bug: "tie" })).causes[0]).toMatchObject({ needs: ["write()"] });
});

test("replicas that echo each other's messages forever are reported as NO-QUIESCENCE", async () => {
  expect((await search("apps/messages", { echoes: true }, { schedules: 2, ops: 9, regions: 3 })).causes).toMatchObject([
    { oracle: "NO-QUIESCENCE" },
  ]);
});

test("an infinite loop in a replica's action is reported with that action as the last step", async () => {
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
])("the convergence search passes the correct app %s with %o", async (name, options, plan) => {
  expect(await search(`apps/${name}`, options, plan)).toMatchObject({ causes: [], status: "passed" });
});

test("an app that rejects timestamps far in the future passes, with a note that disappears once maxClockSkewMs is set", async () => {
  const guard = expect.objectContaining({ message: expect.stringContaining("maxClockSkewMs") });
  expect(await search("apps/states", { guards: true }, { schedules: 200 })).toMatchObject({
    status: "passed",
    limits: expect.arrayContaining([guard]),
  });
  const { status, limits } = await search("apps/states", { guards: true, maxClockSkewMs: 50_000 }, { schedules: 200 });
  expect([status, limits]).toEqual(["passed", []]);
});

test.each([
  [{ kind: "map", keys: 100, mostRows: 2 }, 3],
  [{ kind: "map", keys: 200, badKey: "k199" }, 1],
  [{ kind: "maximum", badFrom: 2_900 }, 1],
])(
  "the convergence search generates enough keys and large enough values to find the bug in %o",
  async (options, eventsAfter) => {
    expect((await search("bounds", options, { schedules: 1_500 })).causes).toMatchObject([{ eventsAfter }]);
  },
);

test("generated schedules write to over 300 different rows", async () => {
  const { crdt } = await search("bounds", { kind: "map", keys: 1_000 }, { ops: 60, schedules: 1_500 });
  expect(crdt.reached.rows).toBeGreaterThan(300);
});

test("the convergence search passes a server that paginates its sync responses", async () => {
  expect(await search("bounds", { kind: "pages" }, { schedules: 300 })).toMatchObject({ causes: [], status: "passed" });
});
