import { describe, expect, test } from "vitest";
import { findingTag } from "../../harness/results/causes.ts";
import { applyAcceptedFindings, listNewFindings } from "../../harness/results/known.ts";
import { listDefects } from "../../reports/defects/list.ts";
import { reported } from "../fixtures/results/context.ts";
import { failedConvergeResult, lostUpdate } from "../fixtures/results/converge-result.ts";
import { exploreResult } from "../fixtures/results/explore-result.ts";
import { lockResult } from "../fixtures/results/lock-result.ts";

const violated = (arm, tag) => ({ name: tag, arm, state: "violated", message: "m", findings: [tag] });
const accepting = (result, places) =>
  applyAcceptedFindings(
    result,
    places.map((place) => ({ ...listNewFindings(result)[place], command: result.kind })),
  );

const [overlap, deleted] = exploreResult().findings;
const findings = [overlap, { ...deleted, evidence: [] }];
const properties = findings.map((finding) => violated("my-lock", findingTag(finding)));

describe.each([
  ["explore", { ...exploreResult(), properties }],
  ["lock", { ...lockResult({ status: "failed", locks: ["my-lock"], findings }), properties }],
])("a run of harness %s with two findings", (_, result) => {
  test.each([
    [0, "ownership"],
    [1, "exclusion"],
  ])("lists only the other finding as a defect after finding %d is accepted as known", (place, check) => {
    expect(listDefects(accepting(result, [place]))).toMatchObject([{ number: 1, types: [{ check }] }]);
  });

  test("prints no failure after both findings are accepted as known, and keeps their evidence in the HTML report", () => {
    const passed = accepting(result, [0, 1]);
    expect(reported("terminal", passed)).toContain("Known: ");
    expect(reported("terminal", passed)).not.toContain("✗");
    expect(reported("html", passed)).toContain("was deleted without any token");
  });
});

test("with known findings, a report lists a defect with a new cause once, and omits a known defect that has the same symptom", () => {
  const [symptom, old, fresh] = [findingTag(overlap), "validity: no key", findingTag(deleted)];
  const incidents = [
    [old, "redis-unavailable"],
    [fresh, "long-job"],
    [fresh, "worker-pause"],
  ].map(([cause, fault]) => ({ kind: symptom, causes: [cause], faults: [fault], message: "m" }));
  const search = exploreResult();
  const run = {
    ...search,
    findings: [{ ...overlap, check: "validity", class: "no key" }, deleted, overlap],
    defects: search.defects.slice(0, 2).map((defect) => ({ ...defect, consequences: [2] })),
    properties: [{ ...violated("my-lock", symptom), incidents }],
  };
  const result = accepting(run, [0]);
  expect(listDefects(result)).toMatchObject([{ findings: [{ cause: fresh }, { cause: fresh }] }]);
});

test.each([
  [0, 1],
  [1, 0],
])(
  "after counterexample %d of two is accepted as known, harness converge lists only the other as a defect",
  (accepted, shown) => {
    const run = failedConvergeResult();
    const failures = ["restart", "loss"].map((fault) => ({ ...lostUpdate(), needs: ["add()", fault] }));
    const result = {
      ...run,
      crdts: [{ ...run.crdts[1], failures }],
      properties: [violated("row-lww", "LOST-UPDATE: an update is missing")],
    };
    const judged = accepting(result, [accepted]);
    expect(listDefects(judged)).toMatchObject([{ findings: [{ faults: [failures[shown].needs[1]] }] }]);
    expect(reported("terminal", judged).match(/^\d\) /gm)).toHaveLength(1);
    expect(reported("html", judged)).toContain("Other findings");
  },
);
