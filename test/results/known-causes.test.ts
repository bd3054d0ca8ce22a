import { expect, test } from "vitest";
import {
  applyAcceptedFindings,
  generalizeTrigger,
  listNewFindings,
  toKnownFindingEntries,
} from "../../harness/results/known.ts";
import { mergePropertyResults } from "../../harness/verdict/verdict.ts";
import { compareCorrectness } from "../../reports/compare/correctness.ts";
import { listPropertiesNotPassedInHead } from "../../reports/compare/losses.ts";
import { listDefects } from "../../reports/defects/list.ts";
import { exploreResult } from "../fixtures/results/explore-result.ts";
import { simulationResult } from "../fixtures/results/simulation-result.ts";

const [NO_KEY, DOWN] = ["validity: no key", "redis-unavailable"];
const violated = (name, kind) => ({ name, arm: "a", state: "violated", message: "m", findings: [kind] });
const traced = (name, kind, faults, cause = NO_KEY) => ({
  ...violated(name, kind),
  incidents: [{ kind, causes: [cause], faults, message: "m" }],
});
const overlap = (...more) => traced("mutual exclusion", "exclusion: broken promise", ...more);
const failingOpen = (...more) => ({
  ...exploreResult(),
  warnings: [],
  properties: mergePropertyResults([overlap([DOWN]), traced("valid grant", NO_KEY, [DOWN]), ...more]),
});
const accept = (result, command = result.kind) =>
  toKnownFindingEntries(listNewFindings(result)).map((entry) => ({ ...entry, command }));

test("accepting findings with one root cause as known adds a single entry to the known findings", () => {
  expect(accept(failingOpen(overlap(["clock", DOWN])))).toMatchObject([
    { property: "valid grant", kind: undefined, cause: NO_KEY, faults: [DOWN] },
  ]);
});

test.each([
  ["another symptom", traced("jobs", "duplicates: concurrent", [DOWN, "clock"]), "passed"],
  ["the same symptom without a fault", overlap([]), "failed"],
  ["another kind of fault", overlap(["worker-pause"]), "failed"],
  ["another cause", overlap([DOWN], "ownership: deleted"), "failed"],
  ["an untraced finding", violated("valid grant", NO_KEY), "failed"],
])(
  "the known-findings check and harness compare agree on whether a run fails if it has an accepted defect plus %s",
  (_, row, status) => {
    const head = applyAcceptedFindings(failingOpen(row), accept(failingOpen()));
    expect(head.status).toBe(status);
    expect(compareCorrectness(failingOpen(), head).some(({ fails }) => fails)).toBe(status === "failed");
  },
);

test.each([
  [undefined, [DOWN], 0],
  [undefined, [], 1],
  [[], [], 0],
])(
  "a known-findings entry without a list of faults covers any finding, but may get a warning that it is too broad (entry %j, finding %j: %d warnings)",
  (faults, needed, length) => {
    const entries = ["mutual exclusion", "valid grant"].map((property) => ({
      command: "explore",
      subject: "a",
      property,
      faults,
    }));
    const { status, warnings } = applyAcceptedFindings(failingOpen(overlap(needed)), entries);
    expect([status, warnings]).toEqual(["passed", Array(length).fill(expect.stringContaining("To narrow"))]);
  },
);

test.each([
  [["add()", "edit()", "loss", "restart"], "passed"],
  [["add()"], "failed"],
  [["add()", "clock"], "failed"],
  [["remove()", "restart"], "failed"],
])(
  "a known CRDT divergence that needs add() and a restart covers only failures that need both (needs %j: %s)",
  (needs, status) => {
    const diverged = (...all) => ({
      ...failingOpen(),
      kind: "converge",
      properties: [violated("convergence", "DIVERGED: they differ")],
      crdts: [{ name: "a", failures: [["add()", "restart"], ...all].map((needs) => ({ oracle: "DIVERGED", needs })) }],
    });
    expect(applyAcceptedFindings(diverged(needs), accept(diverged())).status).toBe(status);
  },
);

test("accepting a service's finding that has no HTTP route creates a known finding only for the fault that caused it", () => {
  expect(accept({ ...simulationResult(), isWarm: true }, "app")).toMatchObject([{ faults: ["worker-kill"] }]);
});

test.each([
  [[DOWN], "passed"],
  [["clock"], "failed"],
])(
  "a finding accepted as known for harness lock also covers the same finding in harness explore if the faults match (%j: %s)",
  (faults, status) => {
    const entries = accept(failingOpen(), "lock").map((entry) => ({ ...entry, faults }));
    expect(applyAcceptedFindings(failingOpen(), entries)).toMatchObject({ status });
  },
);

test.each([
  ["the accepted cause under another fault", overlap(["worker-pause"]), true],
  ["the accepted cause without a fault", overlap([]), false],
  ["another cause", overlap([DOWN], "ownership: deleted"), false],
])(
  "a new finding's report warns that its timeline may show a known failure only if it has that failure's cause under another fault (%s)",
  (_, row, mayShow) => {
    const [{ notes }] = listDefects(applyAcceptedFindings(failingOpen(row), accept(failingOpen())));
    expect(notes.join().includes("may show the accepted case")).toBe(mayShow);
  },
);

test("among findings that are not yet accepted, one that needs no fault is reported first", () => {
  const run = failingOpen(overlap(["worker-exit"], "exclusion: broken promise"), overlap([]));
  const defects = listDefects(applyAcceptedFindings(run, accept(failingOpen())));
  expect(defects).toMatchObject([
    { notes: ["M", expect.stringContaining("without a fault")] },
    { findings: [{ faults: ["worker-exit"] }] },
  ]);
});

test("comparing two runs reports no change for a defect that both accept as known, even if only one run shows it", () => {
  const entries = accept(failingOpen());
  const held = failingOpen().properties.map(({ name, arm }) => ({
    name,
    arm,
    state: "held",
    tested: { schedules: 1 },
  }));
  const [shown, quiet] = [
    failingOpen(),
    { ...failingOpen(), status: "passed", properties: held, findings: [], defects: [] },
  ].map((run) => applyAcceptedFindings(run, entries));
  for (const [base, head] of [
    [shown, quiet],
    [quiet, shown],
  ]) {
    const found = compareCorrectness(base, head);
    expect(
      [...found, ...listPropertiesNotPassedInHead(base, head, found, [])].filter(({ change }) => change !== "remained"),
    ).toEqual([]);
  }
});

test.each([
  ["tie", "passed"],
  ["reverted", "passed"],
  ["unsent", "failed"],
])(
  "a known CRDT divergence caused by a timestamp tie also covers a reverted write, but not an unsent one (%j: %s)",
  (fate, status) => {
    const diverged = (harm) => ({
      ...failingOpen(),
      kind: "converge",
      properties: [violated("convergence", "DIVERGED: they differ")],
      crdts: [{ name: "a", failures: [{ oracle: "DIVERGED", needs: ["edit()"], harm }] }],
    });
    expect(applyAcceptedFindings(diverged({ fate }), accept(diverged({ fate: "tie" }))).status).toBe(status);
  },
);

test.each([
  [["long-job"], "passed"],
  [["lost-keys", "worker-exit"], "passed"],
  [["job-error"], "failed"],
  [[], "failed"],
])(
  "a known finding about a release without an owner check also covers other faults that make a holder lose its lock (faults %j: %s)",
  (faults, status) => {
    const releasing = (kinds) => failingOpen(overlap(kinds, "ownership: deleted"));
    const entries = accept(releasing(["worker-pause"])).map(generalizeTrigger);
    expect(applyAcceptedFindings(releasing(faults), entries).status).toBe(status);
  },
);
