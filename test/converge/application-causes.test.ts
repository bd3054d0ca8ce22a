import { expect, test } from "vitest";
import { diagnose } from "../../harness/converge/oracles/diagnosis.ts";
import { shrink } from "../../harness/converge/search/shrink.ts";
import { convergeHeadline, sortFailures } from "../../reports/summary/converge.ts";

const failureOf = (needs, oracle = "SYNC-CHANGED") => ({ oracle, needs, steps: [], eventsAfter: needs.length });

test.each([
  ["sync", "sync"],
  ["receive", "arrive"],
])(
  "shrinking keeps an app action concurrent with %s() only if the failure disappears when they run sequentially",
  async (call, event) => {
    const action = {
      event: "action",
      id: 1,
      region: "fra",
      name: "add",
      seed: 0,
      picks: [],
      beside: { call, isFirst: false, turns: 40 },
    };
    const recording = { regions: 2, cells: [], encodings: [], finish: 0, random: 0, steps: [action] };
    const shrinkBy = async (fails) =>
      (await shrink(recording, { fields: [], stillFails: ({ steps }) => fails(steps) })).recording.steps;
    const overlaps = (steps) => steps.some(({ beside }) => beside);
    const hasBoth = (steps) => overlaps(steps) || (steps[0]?.event === "action" && steps.at(-1).event === event);
    expect((await shrinkBy(hasBoth)).map((step) => step.event)).toEqual(["action", event]);
    expect(await shrinkBy(overlaps)).toEqual([action]);
  },
);

test("a fault's advice is given only if the run passes without that fault", () => {
  const advise = (event) =>
    diagnose({ ...failureOf(["add()", "duplicate", "reordering"]), contrast: event && { event } }).fix;
  expect(["repeat", "arrive", "restart", undefined].map(advise)).toEqual([
    expect.stringContaining("survivesDuplicates"),
    expect.stringContaining("fifo"),
    undefined,
    undefined,
  ]);
});

test("two equal stamps are blamed only in a counterexample that has been shrunk", () => {
  const harm = { fate: "tie", value: "v1", rival: "v2", stamp: "version: 2", writer: 1, reader: 2 };
  const advise = (shrinkingCutShort) =>
    diagnose({ ...failureOf(["edit()"], "DIVERGED"), harm, shrinkingCutShort }, ["server", "cai", "iad"]).fix;
  expect([advise(false), advise(true)]).toEqual([expect.stringContaining("break ties"), undefined]);
});

test("the advice for a sync failure suggests the syncChangesView option only if the app has a server", () => {
  expect(diagnose(failureOf(["add()"]), ["server", "cai"]).fix).toContain("syncChangesView");
  expect(diagnose(failureOf(["add()"]), ["fra", "cai"]).fix).toBeUndefined();
});

test("among a CRDT's failures, one that needs no fault is reported first, even if it is rarer and has a longer counterexample", () => {
  const plain = failureOf(["add()", "move()", "set()"], "VIEW-CHECK");
  const failures = [failureOf(["add()", "loss"]), failureOf(["add()", "clock"], "VIEW-CHECK"), plain];
  const crdts = [{ name: "notes", schedules: 20, failed: { "SYNC-CHANGED": 9, "VIEW-CHECK": 2 }, failures }];
  expect(sortFailures(crdts[0])[0]).toBe(plain);
  expect(convergeHeadline({ crdts })).toContain("failed its check (in 2 of");
});
