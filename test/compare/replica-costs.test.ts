import { expect, test } from "vitest";
import { judgeConvergence } from "../../harness/api/assertions.ts";
import { judgeAssertions } from "../../harness/converge/assertions.ts";
import { compareWithHistory } from "../../reports/compare/trend.ts";
import { compared, compareMeta } from "../fixtures/results/compare-result.ts";
import { reported } from "../fixtures/results/context.ts";
import { convergeResult } from "../fixtures/results/converge-result.ts";

function costing({ stateBytes = 3_000, mergeGrowth = 4, ...more } = {}) {
  const result = convergeResult();
  const costs = {
    actions: 4_000,
    regions: 3,
    counted: { state: "the result of save()", traffic: "messages" },
    sizes: [1_000, 4_000].map((actions) => ({ actions, viewBytes: 400, stateBytes })),
    editBytes: 800,
    idleBytes: 700,
    agreementRounds: 1,
    idleMessagesPerMinute: 0,
    merge: { changes: 2_000, growth: mergeGrowth },
    ...more,
  };
  return { ...result, crdts: [{ ...result.crdts[0], costs }] };
}

const compare = (head) => compared(costing(), head, { paired: false });

test.each([
  [{ stateBytes: 22_000 }, "state.bytes"],
  [{ editBytes: 19_000 }, "edit.bytes"],
  [{ mergeGrowth: 15 }, "merge.growth"],
  [{ agreementRounds: 2 }, "agreement.rounds"],
  [{ idleMessagesPerMinute: 120 }, "idle.messages"],
])("%o fails a comparison by %s", (change, figure) => {
  const { status, metrics } = compare(costing(change));
  const worse = metrics.filter(({ verdict }) => verdict === "regressed").map(({ metric }) => metric);
  expect([status, worse]).toEqual(["failed", [figure]]);
});

test("a small header and an unsteady merge time pass", () => {
  expect(compare(costing({ editBytes: 880, mergeGrowth: 7.5 })).status).toBe("passed");
});

test.each([
  ["has no costs", convergeResult()],
  ["was shorter", costing({ actions: 1_000, stateBytes: 100 })],
  ["lacks one figure", costing({ merge: undefined })],
])("a head run that %s does not pass", (_, head) => {
  expect(compare(head).status).toBe("unknown");
});

test("a base run from before costs were measured still compares", () => {
  expect(compared(convergeResult(), costing(), { paired: false }).status).toBe("passed");
});

test("a state that grows by a tenth with each commit fails as a trend", () => {
  const runs = [0, 1, 2, 3, 4].map((at) => ({ label: `${at}`, result: costing({ stateBytes: 3_000 * 1.1 ** at }) }));
  const { status, trend } = compareWithHistory(runs.slice(0, -1), runs.at(-1), { paired: false }, compareMeta);
  expect([status, trend.figures.find(({ metric }) => metric === "state.bytes").values.length]).toEqual(["failed", 5]);
});

test("a limit on a figure that was not measured is not kept", () => {
  const rows = judgeAssertions(["state.bytes<10kB", "edit.bytes<500B", "server.bytes<1MB"], costing().crdts);
  expect(rows.map(({ state }) => state)).toEqual(["held", "violated", "not tested"]);
});

test("toConverge fails if a limit is missed", () => {
  const result = costing();
  const assertions = judgeAssertions(["edit.bytes<500B"], result.crdts);
  expect(judgeConvergence({ ...result, status: "failed", assertions }).message).toContain(
    "above your limit of 500 bytes",
  );
});

test("several data types get a column each, and a loop is named", () => {
  const [quiet] = costing().crdts;
  const [busy] = costing({ stateBytes: 9_000, idleMessagesPerMinute: 240, uneditedMessagesPerMinute: 0 }).crdts;
  const result = convergeResult([quiet, { ...busy, name: "busy" }]);
  const text = reported("terminal", result, { width: 100 });
  expect(text).toMatch(/state\.bytes +3,000 bytes +9,000 bytes/);
  expect(text).toContain("busy: long after the last edit, the replicas still send 240 messages a minute");
  expect(reported("html", result)).toContain("Size in kB, by the number of actions");
});
