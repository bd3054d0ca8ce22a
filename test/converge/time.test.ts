// @module-tag long
// @module-tag build

import { expect, test } from "vitest";
import { diagnose } from "../../harness/converge/oracles/diagnosis.ts";
import { counterexampleText, parseReplayFile } from "../../harness/converge/replay-file.ts";
import { runReplay } from "../../harness/converge/run-converge.ts";
import { refOf, search } from "../fixtures/converge/search-fixture.ts";

const HOUR_MS = 3_600_000;
const DAY_MS = 24 * HOUR_MS;
const PLAN = { schedules: 100, regions: 2 };

test.each([{ retentionMs: HOUR_MS }, { retentionMs: 7 * DAY_MS, tickMs: 1_000 }, { retentionMs: 400 * DAY_MS }])(
  "a deleted row that returns after a long offline period is found, unless maxOfflineMs excludes it (%o)",
  async (options) => {
    const { causes, files } = await search("apps/retention", options, PLAN);
    expect(diagnose(causes[0]).fix).toContain("maxOfflineMs");
    const stored = parseReplayFile(counterexampleText(files[causes[0].file]), "file");
    const { ms } = stored.steps.find(({ event }) => event === "absence");
    expect(ms / options.retentionMs).toBeGreaterThan(0.9);
    expect(ms / options.retentionMs).toBeLessThan(1.2);
    expect((await runReplay(refOf("apps/retention", options), stored)).oracle).toBe(causes[0].oracle);
    const limited = { ...options, maxOfflineMs: options.retentionMs };
    expect((await runReplay(refOf("apps/retention", limited), stored)).oracle).toBe("");
  },
);

test.each([{ lifeMs: 30 * DAY_MS }, { retentionMs: DAY_MS, maxOfflineMs: DAY_MS }])(
  "a correct retention design passes despite long offline periods (%o)",
  async (options) => {
    const run = await search("apps/retention", options, PLAN);
    expect(run).toMatchObject({ causes: [], status: "passed" });
    expect(run.crdt.evidence.absences).toBeGreaterThan(5);
  },
);

test.each(["clock drift", "no"])(
  "if a sync app rejects a message with '%s', the search does not resend it, and the finding suggests the retriesRejected option",
  async (text) => {
    const { causes } = await search("apps/guarded", { text }, PLAN);
    expect(causes.map(({ oracle }) => oracle)).toEqual(["DIVERGED"]);
    expect(diagnose(causes[0]).fix).toContain("retriesRejected");
  },
);

test("a drift guard passes on a transport that is declared to be reliable", async () => {
  const run = await search("apps/guarded", { retriesRejected: true, guardsActions: true, survivesLoss: false }, PLAN);
  expect(run).toMatchObject({ causes: [], status: "passed" });
  expect(run.limits).toMatchObject([{ message: expect.stringContaining("maxClockSkewMs") }]);
  expect(run.properties.map(({ name }) => name)).not.toContain("late joiner");
  expect(run.leftOut).toContain("a replica that joins late (add sync)");
});

test("a pass that needs an undeclared reliable transport is UNKNOWN", async () => {
  expect(await search("apps/guarded", { retriesRejected: true }, { schedules: 30, regions: 3 })).toMatchObject({
    status: "unknown",
    statusReason: expect.stringContaining("network: { survivesLoss: false }"),
  });
});

test("an exception whose message mentions clock drift is still a crash if clock skew did not cause it", async () => {
  const { crdt } = await search("apps/guarded", { text: "clock drift", needsOrder: true }, PLAN);
  expect(Object.keys(crdt.failed)).toEqual(["CRASH"]);
});
