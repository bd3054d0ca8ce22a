// @module-tag long
// @module-tag build

import { expect, test } from "vitest";
import { counterexampleText, parseReplayFile } from "../../harness/converge/replay-file.ts";
import { runReplay } from "../../harness/converge/run-converge.ts";
import { mergeCrdtCoverage } from "../../harness/results/converge-schema.ts";
import {
  convergeHeadline,
  describeConvergenceTimes,
  describeFinalStateFailure,
} from "../../reports/summary/converge.ts";
import { refOf, search } from "../fixtures/converge/search-fixture.ts";

const PLAN = { schedules: 150, regions: 3 };

test.each([
  ["shop", { losesNoUpdate: true, showsTimes: true }],
  ["shop", { losesNoUpdate: true, lifeMs: 20_000 }],
  ["shop", { losesNoUpdate: true, design: "counter" }],
  ["shop", { losesNoUpdate: true, design: "randomIds" }],
  ["shop", { clock: "wall", maxClockSkewMs: 0 }],
  ["columns", {}],
  ["home", {}],
  ["ledger", { restarts: true, repeatsRequests: true, checks: true }],
  ["ledger", { client: "retrying", restarts: true, checks: true }],
  ["ledger", { client: "careless" }],
])("the correct sync app %s with %o passes the convergence search without any caveat", async (name, options) => {
  expect(await search(`apps/${name}`, options, PLAN)).toMatchObject({ causes: [], status: "passed", limits: [] });
});

test("a write that loses to a causally earlier write fails, and replays until the app's clock is fixed", async () => {
  const { causes, files } = await search("apps/shop", { clock: "wall", showsTimes: true }, PLAN);
  expect(causes[0]).toMatchObject({ oracle: "CALM-RUN", needs: expect.arrayContaining(["clock"]) });
  const stored = parseReplayFile(counterexampleText(files[causes[0].file]), "file");
  expect((await runReplay(refOf("apps/shop", { clock: "wall" }), stored)).oracle).toBe("CALM-RUN");
  expect((await runReplay(refOf("apps/shop"), stored)).oracle).toBe("");
});

test.each([
  [
    { design: "stock" },
    /sell\(\) at \w+ and sell\(\) at \w+ end as {stock: 49} when concurrent, but sequentially as {stock: 48}/,
  ],
  [{ design: "receipts" }, /stock: 49.* sequentially as .*stock: 48/],
  [{ design: "row", showsTimes: true }, /rename.* and reprice|reprice.* and rename/],
  [{ clock: "erasing" }, /end as {\w+: null} when concurrent/],
])("a lost update fails unless it is declared, and then the headline describes it (%o)", async (options, example) => {
  expect((await search("apps/shop", options, PLAN)).causes[0].oracle).toBe("CONCURRENT-LOSS");
  const run = await search("apps/shop", { ...options, losesNoUpdate: false }, PLAN);
  expect(run.status).toBe("passed");
  expect(convergeHeadline(run)).toContain("but with a lost update");
  expect(convergeHeadline(run)).toMatch(example);
  expect(run.limits[0].message).toContain("set losesNoUpdate");
  expect(mergeCrdtCoverage([run.crdt, run.crdt]).limits).toEqual(run.crdt.limits);
});

test("two concurrent removals of one item are no lost update", async () => {
  const { limits } = await search("apps/editor", {}, { ...PLAN, schedules: 400 });
  expect(limits.map(({ message }) => message).join()).not.toContain("erase() can be lost");
});

test("two equal sales are a lost update even if each also shortens a text", async () => {
  const { limits } = await search("apps/shop", { design: "gauge", losesNoUpdate: false }, PLAN);
  expect(limits.map(({ message }) => message).join()).toContain("sell() can be lost");
});

test("losesNoUpdate turns lost updates into failures only for the listed actions, and rejects unknown actions", async () => {
  const run = (losesNoUpdate) => search("apps/shop", { design: "stock", losesNoUpdate }, PLAN);
  expect((await run(["sell"])).causes).toMatchObject([
    { oracle: "CONCURRENT-LOSS", needs: ["sell()"], eventsAfter: 2 },
  ]);
  expect(await run(["rename"])).toMatchObject({ status: "passed", crdt: { limits: [{ action: "sell" }] } });
  await expect(run(["buy"])).rejects.toThrow('names "buy", and the actions are sell, rename');
});

test("a lost-update finding says that all replicas agree on a wrong state", async () => {
  const { crdt } = await search("apps/shop", { design: "stock", losesNoUpdate: true }, PLAN);
  expect(describeFinalStateFailure(crdt.failures[0], crdt.regionIds)).toContain("all replicas agree on a wrong view");
});

test.each([
  [{ bug: "drops all" }, "SYNC-CHANGED", []],
  [{ client: "retrying", bug: "books twice" }, "CALM-RUN", ["loss"]],
  [{ client: "online", bug: "books twice", repeatsRequests: true }, "CALM-RUN", ["repeated request"]],
  [{ client: "online", bug: "saves late", restarts: true }, "DIVERGED", ["server restart"]],
  [{ client: "online", bug: "same epoch", restores: true }, "DIVERGED", ["restore"]],
  [{ client: "careless", checks: true }, "REST-CHECK", ["loss"]],
])("the buggy ledger sync app with %o fails the %s check", async (options, oracle, faults) => {
  const { crdt } = await search("apps/ledger", options, { ...PLAN, schedules: 1_500 });
  expect(crdt.failures).toContainEqual(expect.objectContaining({ oracle, needs: ["book()", ...faults] }));
});

test("a sync app that loses data when its server is restored from a backup passes its checkAtRest check, and the verdict mentions the loss", async () => {
  const run = await search(
    "apps/ledger",
    { client: "online", restores: true, checks: true },
    { ...PLAN, schedules: 1_500 },
  );
  expect(run.status).toBe("passed");
  expect(convergeHeadline(run)).toContain("but restoring the server from a backup loses data");
});

test("a sync app's counterexample shows JSON strings as parsed data, and omits the random choices that only decide whether an action runs", async () => {
  const [{ steps }] = (await search("apps/ledger", { bug: "drops all" })).causes;
  expect(steps.map(({ text }) => text)).toContain('cai: book("v1")');
  expect(steps.map(({ content }) => content).join()).toMatch(/book\(JSON {key: "[\w-]+", text: "v1"}\)/);
});

test("a server that replaces a written value is UNKNOWN until that is declared", async () => {
  const options = { censors: true };
  const plan = { schedules: 30, regions: 3 };
  expect(await search("apps/notes", options, plan)).toMatchObject({
    status: "unknown",
    statusReason: expect.stringContaining("syncChangesView: true"),
  });
  expect(await search("apps/notes", { ...options, syncChangesView: true }, plan)).toMatchObject({ status: "passed" });
});

test("the reported time to converge includes a polling client's interval", async () => {
  const run = await search("apps/ledger", { pollMs: 30_000 }, { schedules: 30, regions: 3 });
  expect(run).toMatchObject({ status: "passed" });
  expect(run.crdt.agreement.longestMs).toBeGreaterThanOrEqual(30_000);
  expect(run.crdt.agreement.longestMs).toBeLessThan(91_000);
  expect(describeConvergenceTimes(run)[0]).toMatch(
    /after the network healed, the regions agreed within .* for their own timers/,
  );
});
