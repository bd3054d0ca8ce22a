// @module-tag gate

import { expect, test } from "vitest";
import { findingTag } from "../../harness/results/causes.ts";
import {
  acceptedFindingsOfResult,
  applyAcceptedFindings,
  explainAllViolationsKnown,
  listNewFindings,
  matchesKnownFinding,
  selectAcceptedFindings,
} from "../../harness/results/known.ts";
import { readFindingsAndCoverage } from "../../harness/results/tested.ts";
import { coversFinding } from "../../harness/verdict/finding-key.ts";
import { findReporter } from "../../reports/registry.ts";
import { appResult } from "../fixtures/results/app-result.ts";
import { benchResult } from "../fixtures/results/bench-result.ts";
import { exploreResult } from "../fixtures/results/explore-result.ts";
import { lockResult } from "../fixtures/results/lock-result.ts";
import { simulationResult } from "../fixtures/results/simulation-result.ts";

const entry = {
  command: "app",
  subject: "node worker.js",
  property: "exactly once",
  kind: "duplicates",
  faults: ["worker-stop"],
  reason: "<b>rare</b>",
} as const;
const judge = (change = {}, result = appResult()) => applyAcceptedFindings(result, [{ ...entry, ...change } as never]);

test("a violation that is accepted as known is still reported, but does not fail the run", () => {
  const result = judge();
  expect(result).toMatchObject({ status: "passed", known: [{ outcome: "occurred" }] });
  expect(result.properties![0]).toMatchObject({ name: "exactly once", state: "violated", isKnown: true });
  expect(readFindingsAndCoverage(result)!.found).toHaveLength(1);
});

test.each([
  { faults: ["reset"] },
  { faults: ["worker-stop", "reset"] },
  { property: "recovery" },
  { kind: "lost work" },
  { subject: "node other.js" },
  { command: "app --virtual" },
])("a known-findings entry with %j does not cover the violation", (change) => {
  expect(judge(change).status).toBe("failed");
});

test("a known finding also matches the same violation when it is found with an additional fault, but not with fewer faults", () => {
  const [one, two] = [["a"], ["a", "b"]].map((faults) => ({ property: "p", faults }));
  expect([coversFinding(one!, two!), coversFinding(two!, one!)]).toEqual([true, false]);
});

test("an untested property makes a run UNKNOWN even if its violation is known", () => {
  const result = appResult();
  result.properties!.push({ name: "check", state: "not tested", message: "It did not end." });
  expect(judge({}, result)).toMatchObject({ status: "unknown", statusReason: expect.stringContaining("did not end") });
});

test("a known finding counts as no longer seen only if its fault was injected", () => {
  expect(judge({ property: "recovery", kind: undefined }).known).toMatchObject([{ outcome: "no harm" }]);
  expect(judge({ faults: ["reset"] }).known).toMatchObject([{ outcome: "not tested" }]);
});

test.each([
  [undefined, "no harm"],
  ["--skip-tests", "not tested"],
])(
  "a lock's known finding that did not recur counts as no longer seen only if the search ran (search skipped by: %s, outcome: %s)",
  (skipped, outcome) => {
    const [arm, property] = ["set-nx", "ownership"];
    const result = {
      ...lockResult(),
      properties: [{ name: property, arm, state: "held" }],
      tests: [
        { name: "trials", arm, skipped: "--redis" },
        { name: "search", arm, skipped },
      ],
    };
    expect(judge({ command: "lock", subject: arm, property }, result as never).known).toMatchObject([{ outcome }]);
  },
);

test.each([
  ["terminal", /! exactly.once: known violation/],
  ["markdown", /known violation/],
  ["html", /known violation/],
  ["junit", /name="exactly once".*\n\s*<skipped message="Known violation/],
])("the %s report lists a known finding with its reason, and does not claim that all checks passed", (name, shown) => {
  const context = { colour: false, width: 120, environment: {}, folder: "/run", cwd: "/" };
  const { stdout = "", files = {} } = findReporter(name)!.onResult(judge(), context as never);
  const text = [stdout, ...Object.values(files)].join("");
  expect(text).toMatch(shown);
  expect(text).toContain("rare");
  expect(text).not.toMatch(/All checks passed|No job was done twice|::error|<failure/);
  if (name === "html" || name === "junit") expect(text).not.toContain("<b>rare");
});

test("a result is unchanged if no known finding matches its command and subject", () => {
  const result = appResult();
  expect(applyAcceptedFindings(result, [])).toBe(result);
  expect(judge({ subject: "node other.js" }, result)).toBe(result);
});

test("a known finding matches a program by its redacted command", () => {
  const stored = { ...entry, subject: "node a.js redis://u:***@db" } as never;
  expect(selectAcceptedFindings([stored], "app", ["node a.js redis://u:Zq81kk@db"])).toEqual([stored]);
  expect(selectAcceptedFindings([stored], "app", ["node b.js redis://u:Zq81kk@db"])).toEqual([]);
});

test("a stored run keeps its known findings, and lists only uncovered findings as new", () => {
  expect(acceptedFindingsOfResult(judge())).toMatchObject([entry]);
  expect(acceptedFindingsOfResult(appResult())).toEqual([]);
  expect(listNewFindings(judge())).toEqual([]);
  expect(listNewFindings(judge({ faults: ["reset"] }))).toMatchObject([{ faults: ["worker-stop"] }]);
  expect(matchesKnownFinding([entry as never], { ...entry, subject: "node other.js" } as never)).toBe(false);
});

test("a new finding fails the run and is listed first, even if a known finding violates the same property", () => {
  const result = { ...appResult(), help: "About the first finding" };
  result.findings.push({ ...result.findings[0]!, fault: "reset" });
  const judged = judge({}, result);
  expect(judged).toMatchObject({ status: "failed", statusReason: result.statusReason, help: null });
  expect(judged.findings.map(({ fault }) => fault)).toEqual(["reset", "worker-stop"]);
  expect(judged.properties![0]).not.toHaveProperty("isKnown");
  expect(judge({ faults: ["reset"] }, result).help).toBe(result.help);
});

test("known findings do not excuse a violated property that has no finding, and do not change an interrupted run's status", () => {
  const result = appResult();
  result.properties!.push({ name: "check", state: "violated", message: "It failed." });
  expect(judge({}, result).status).toBe("failed");
  expect(judge({}, { ...appResult(), status: "interrupted" }).status).toBe("interrupted");
});

test("the verdict names up to three known violations, and only counts them if there are more", () => {
  const explain = (names) =>
    explainAllViolationsKnown({ properties: [...names].map((name) => ({ name, state: "violated", message: "m" })) });
  expect(explain("abca")).toBe('No new finding. Known violations remain: "a", "b", "c".');
  expect(explain("abcd")).toBe("No new finding. Known violations remain: 4 properties.");
});

test("known findings are recorded on a simulation's result without changing its status, and separately for each simulation in a suite", () => {
  const search = simulationResult();
  const accepted = [{ command: "explore", subject: search.simulation, property: search.properties![0]!.name }] as never;
  const judged = applyAcceptedFindings(search, accepted);
  expect(judged).toMatchObject({ status: "failed", known: [{ outcome: "occurred" }], properties: search.properties });
  const suite = applyAcceptedFindings(
    { ...search, simulations: [search, { ...search, simulation: "other" }] },
    accepted,
  );
  expect(suite.simulations.map(({ known }) => known?.length)).toEqual([1, undefined]);
});

test("a known finding of one lock does not cover the same violation in another lock", () => {
  const violated = (arm) => ({ name: "ownership", arm, state: "violated", message: "m" });
  const result = { ...exploreResult(), properties: [violated("a"), violated("b")] } as never;
  const judged = applyAcceptedFindings(result, [{ command: "explore", subject: "a", property: "ownership" }]);
  expect(judged.properties.map(({ isKnown }) => isKnown)).toEqual([true, undefined]);
});

test("a lock's new defect is listed before a known one, and before one that no lock can prevent", () => {
  const search = exploreResult();
  const [first, second] = search.findings.map(findingTag);
  const properties = [{ name: "p", arm: "my-lock", state: "violated", message: "m", findings: [first, second] }];
  const accepted = [first, "other"].map((kind) => ({ command: "explore", subject: "my-lock", property: "p", kind }));
  const limit = { ...search.defects[2], findings: [1] };
  const result = {
    ...search,
    properties,
    defects: [limit, { ...search.defects[0], findings: [0, 1] }, search.defects[1]],
  };
  const files = applyAcceptedFindings(result as never, accepted as never).defects.map(({ file }) => file);
  expect(files).toEqual(["defect-2.json", "defect-3.json", "defect-1.json"]);
});

test("applying known findings does not throw for a result without properties, and leaves a benchmark result unchanged", () => {
  expect(judge({}, { ...appResult(), properties: undefined }).known).toMatchObject([{ outcome: "occurred" }]);
  const bench = benchResult();
  expect(judge({}, bench)).toBe(bench);
  expect([acceptedFindingsOfResult(bench), listNewFindings(bench)]).toEqual([[], []]);
});
