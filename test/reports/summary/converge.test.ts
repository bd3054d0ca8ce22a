import { describe, expect, it } from "vitest";
import { groupFailuresByCause } from "../../../harness/results/converge-causes.ts";
import { listDefects } from "../../../reports/defects/list.ts";
import { buildConvergeReport } from "../../../reports/documents/converge.ts";
import {
  changesOfStep,
  collapseRepeatedSteps,
  convergeHeadline,
  describeConvergeSetup,
  describeCoverageGaps,
  describeFailingStep,
  describeShrinking,
  describeWriteWaits,
  diffReplicaValues,
  formatFailedOracleCounts,
} from "../../../reports/summary/converge.ts";
import { convergeResult, failedConvergeResult, lostUpdate, zooResult } from "../../fixtures/results/converge-result.ts";

describe("a convergence report's sentences", () => {
  it("a converge headline says which CRDTs converged or failed, and which deliberate defects went undetected", () => {
    expect(convergeHeadline(convergeResult())).toBe("document converged in all 214,300 schedules.");
    expect(convergeHeadline(failedConvergeResult())).toContain(
      "row-lww: an update was lost (in 7,204 of 214,300 schedules).",
    );
    expect(convergeHeadline(zooResult())).toContain(
      "3 of 4 broken implementations were found; not found: broken/collects-by-age.",
    );
  });

  it("a converge headline does not claim that a CRDT converged if no step ran", () => {
    const result = convergeResult();
    const crdts = result.crdts.map((crdt) => ({ ...crdt, schedules: 1, events: 0 }));
    expect(convergeHeadline({ ...result, status: "unknown", crdts })).toBe("No verdict.");
  });

  it("a converge report states the latency cost of a data type whose writes wait for other regions to avoid conflicts", () => {
    const result = convergeResult();
    const [crdt] = result.crdts;
    if (crdt === undefined) throw new Error("the fixture has a data type");
    expect(describeWriteWaits(result)).toEqual([]);
    const priced = { ...crdt, name: "consensus", writesWaitFor: "a majority: a round trip" };
    expect(describeWriteWaits({ ...result, crdts: [priced] })).toEqual([
      "consensus trades latency for consistency. A write waits for a majority: a round trip.",
    ]);
  });

  it("a converge report lists an untested situation once for all data types", () => {
    expect(describeCoverageGaps(failedConvergeResult())).toEqual([
      "document and row-lww: not tested, because there was no schedule in which a collection ran during a partition.",
    ]);
    expect(describeCoverageGaps(zooResult())).toEqual([]);
  });

  it("a converge report lists the failed checks, most frequent first", () => {
    const [, crdt] = failedConvergeResult().crdts;
    if (crdt === undefined) throw new Error("the fixture has two data types");
    expect(formatFailedOracleCounts(crdt)).toBe("LOST-UPDATE (7,204 schedules), CAUSALITY (311)");
  });
});

describe("counterexamples", () => {
  it("CRDT counterexamples say in which step the value went wrong, and what was expected", () => {
    expect(describeFailingStep(lostUpdate())).toBe(
      "When cai receives the state of fra, mug.stock changes from 8 to 10. Expected: mug.stock is 8.",
    );
    const { steps } = lostUpdate();
    expect(describeFailingStep({ ...lostUpdate(), failedAt: 7 })).toContain("After the last step. Expected");
    const exchanged = [...steps, { kind: "exchange", region: 0, text: "fra takes what all others held" }];
    expect(describeFailingStep({ ...lostUpdate(), steps: exchanged, failedAt: 8 })).toContain(
      "After all replicas had exchanged everything. Expected",
    );
    expect(listDefects(failedConvergeResult())[0].types[0].check).toBe("LOST-UPDATE");
    expect(listDefects(zooResult())).toEqual([]);
  });

  it("a CRDT counterexample collapses many similar consecutive operations into one step", () => {
    const step = (kind: string, text: string) => ({ kind, region: 0, text });
    const inserts = Array.from({ length: 300 }, (_, at) => step("operation", `fra inserts ${at} at 0 of list`));
    const adds = Array.from({ length: 5 }, () => step("operation", 'fra adds "x" to tags'));
    const steps = [...inserts, step("send", "fra sends m0 (state) to cai"), ...adds, ...adds.slice(0, 3)];
    const shown = collapseRepeatedSteps({ steps, failedAt: 305 });
    expect(shown.map(({ index, step: { text } }) => [index, text])).toEqual([
      [299, "fra inserts 299 at 0 of list, the last of 300 such operations"],
      [300, "fra sends m0 (state) to cai"],
      [304, 'fra adds "x" to tags (4 times)'],
      [305, 'fra adds "x" to tags'],
      [306, 'fra adds "x" to tags'],
      [307, 'fra adds "x" to tags'],
      [308, 'fra adds "x" to tags'],
    ]);
  });

  it("a converge report shows one counterexample of each failed check", () => {
    const failures = ["A", "A", "B", "A", "C"].map((oracle, index) => ({ ...lostUpdate(), oracle, index }));
    const groups = groupFailuresByCause(failures).map((same) => same.map(({ oracle, index }) => oracle + index));
    expect(groups).toEqual([["A0", "A1", "A3"], ["B2"], ["C4"]]);
  });

  it("a converge report shows two counterexamples of the same check if they affect different fields", () => {
    const failures = ["stock", "stock", "title"].map((about) => ({ ...lostUpdate(), about }));
    expect(groupFailuresByCause(failures).map(([{ about }]) => about)).toEqual(["stock", "title"]);
  });
});

describe("the threads and machines that a converge report lists", () => {
  const shard = { shard: "1/3", id: "one", durationMs: 1, cpu: "x", cores: 2 };

  it("a converge report states the number of threads for a local run", () => {
    expect(describeConvergeSetup(convergeResult())).toContain("2 threads");
  });

  it("a converge report states the numbers of shards and agents for a distributed run", () => {
    const merged = { ...convergeResult(), shards: [shard, { ...shard, id: "two" }, { ...shard, id: "three" }] };
    expect(describeConvergeSetup(merged)).toContain("merged from 3 shards");
    expect(describeConvergeSetup(merged)).not.toContain("thread");
    const byAgents = { ...merged, shards: ["a", "b", "a"].map((id) => ({ ...shard, id, attempts: 1 })) };
    expect(describeConvergeSetup(byAgents)).toContain("3 shards on 2 agents");
  });
});

it("a CRDT counterexample says how many events shrinking removed, and whether shrinking was cut short", () => {
  const failure = lostUpdate();
  expect(describeShrinking(failure)).toBe("58 events shrunk to 6");
  expect(describeShrinking({ ...failure, eventsBefore: 3, eventsAfter: 4 })).toBe("simplified to 4 events");
  expect(describeShrinking({ ...failure, shrinkingCutShort: true })).toBe(
    "58 events shrunk to 6 before shrinking was cut short",
  );
  expect(describeShrinking({ ...failure, eventsAfter: 58, shrinkingCutShort: true })).toBe(
    "58 events, not shrunk: there was no time left",
  );
});

it.each([
  [
    '{counters: Map{}, fields: Map{"a": 0}, sets: Map{}}',
    '{counters: Map{"a": 1}, fields: Map{}, sets: Map{}}',
    ["fields.a: 0 → nothing", "counters.a: nothing → 1"],
  ],
  [
    '{"mug":{"price":120,"tags":["new"]}}',
    '{"mug":{"price":100,"tags":["new","a,b}"]}}',
    ["mug.price: 120 → 100", 'mug.tags: ["new"] → ["new","a,b}"]'],
  ],
  ['{sets: Map{"": ["é"]}}', '{sets: Map{"": []}}', ['sets."": ["é"] → []']],
  [undefined, "{a: 1}", ["a: nothing → 1"]],
  ["3", "4", [": 3 → 4"]],
  ["{a: 1, b", "{a: 1}", [": {a: 1, b → nothing", "a: nothing → 1"]],
  ["{a: 1}", "{a: 1}", []],
])("diffReplicaValues lists the fields that change from %s to %s", (before, after, expected) => {
  const shown = diffReplicaValues(before, after).map(
    (change) => `${change.place}: ${change.before ?? "nothing"} → ${change.after ?? "nothing"}`,
  );
  expect(shown).toEqual(expected);
});

it("a report does not show a replica's untouched empty fields as changed by its first operation", () => {
  const steps = [{ kind: "operation", region: 0, text: "fra sets map.a to 0", value: '{count: 0, map: Map{"a": 0}}' }];
  expect(changesOfStep({ steps }, 0)).toEqual([{ place: "map.a", before: undefined, after: "0" }]);
});

it("a converge report shows a CRDT as passed only if the run was neither interrupted nor UNKNOWN", () => {
  const shown = (status: "passed" | "interrupted" | "unknown") =>
    JSON.stringify(buildConvergeReport({ ...convergeResult(), status }).sections[0]);
  expect(shown("passed")).toContain("✓ passed");
  expect(shown("interrupted")).not.toContain("passed");
  expect(shown("unknown")).not.toContain("passed");
});

it("a passing converge report says that its counterexample belongs to the last-writer-wins baseline, not to the tested CRDT", () => {
  const faults = [{ fault: "partition", baseline: 3, subject: 0 }];
  const baseline = { name: "row-lww", schedules: 10, writes: 4, faults, example: lostUpdate() };
  const { sections } = buildConvergeReport({ ...convergeResult(), baseline });
  expect(sections.find(({ id }) => id === "baseline").blocks).toContainEqual(
    expect.stringContaining("shows the baseline, row-lww, not document"),
  );
});
