import { expect, test } from "vitest";
import type { MatrixCell } from "../../harness/results/matrix-schema.ts";
import { migrateResult } from "../../harness/results/migrate/result.ts";
import type { RunResult } from "../../harness/results/result-schema.ts";
import { compareCorrectness } from "../../reports/compare/correctness.ts";
import { appResult } from "../fixtures/results/app-result.ts";
import { changeRows, compared } from "../fixtures/results/compare-result.ts";
import { convergeResult, failedConvergeResult } from "../fixtures/results/converge-result.ts";
import { exploreResult } from "../fixtures/results/explore-result.ts";
import { lockResult, overlapFinding } from "../fixtures/results/lock-result.ts";
import { matrixResult } from "../fixtures/results/matrix-result.ts";

const search = (schedules: number, status: RunResult["status"] = "passed") => {
  const result = exploreResult();
  return { ...result, status, findings: [], defects: [], tried: { ...result.tried, schedules } };
};
const replicas = (schedules: number) =>
  convergeResult(failedConvergeResult().crdts.map((crdt) => ({ ...crdt, schedules, failed: {}, failures: [] })));
const matrix = (verdict: MatrixCell["verdict"]) => {
  const result = matrixResult();
  return { ...result, cells: [{ ...result.cells[0]!, lock: "set-nx", verdict }] };
};
const lock = lockResult();
const brokenLock = lockResult({ status: "failed", findings: [overlapFinding()] });
const shortLock = { ...lock, arms: lock.arms.map((arm) => ({ ...arm, rounds: arm.rounds.slice(1) })) };

test.each<[string, string, RunResult, RunResult]>([
  ["a long search", "better", exploreResult(), search(1e6)],
  ["a short search", "unclear", exploreResult(), search(0)],
  ["an interrupted search", "unclear", exploreResult(), search(1e6, "interrupted")],
  ["a search that still has the finding", "unclear", exploreResult(), { ...exploreResult(), defects: [] }],
  ["many schedules of replicas", "better", failedConvergeResult(), replicas(1e9)],
  ["few schedules of replicas", "unclear", failedConvergeResult(), replicas(0)],
  ["another data type", "unclear", failedConvergeResult(), convergeResult()],
  ["a lock without a verdict", "unclear", brokenLock, { ...lock, status: "unknown" }],
  ["a lock with fewer rounds", "unclear", brokenLock, shortLock],
  ["a lock with fewer parts", "unclear", { ...brokenLock, parts: { planned: 9, done: 5, shown: 5 } }, lock],
  ["a cell without a verdict", "unclear", matrix("broke"), matrix("unknown")],
])(
  "a comparison reports a base run's failure as fixed only if the head run could have found it again (head is %s: %s)",
  (_, word, base, head) => {
    const result = compared(base, head, { paired: false, strict: true });
    expect(new Set(changeRows({ ...result, metrics: [] }).map((row) => row.word))).toEqual(new Set([word]));
    if (word === "unclear") expect(result.status).toBe("unknown");
  },
);

test("a comparison does not report a lock scenario as fixed if it never failed", () => {
  expect(compared(matrix("unknown"), matrix("held")).correctness).toEqual([]);
  expect(compared(matrix("held"), matrix("unknown")).correctness).toMatchObject([{ change: "unknown" }]);
});

test.each<[string, string, RunResult]>([
  ["explore", "unknown", search(1)],
  ["converge", "unknown", convergeResult()],
  ["lock", "passed", lock],
])(
  "an UNKNOWN head run makes a comparison UNKNOWN (harness %s, status with --allow-inconclusive: %s)",
  (_, status, base) => {
    const head = { ...base, status: "unknown" as const };
    expect(compared(base, head, { paired: false, allowInconclusive: true })).toMatchObject({
      verdict: "inconclusive",
      status,
    });
    expect(compared(base, head, { paired: false }).status).toBe("unknown");
  },
);

/** Formats each row of the correctness comparison as one line. A "!" marks a row that fails the comparison. */
const rows = (base, head) =>
  compareCorrectness(base, head).map(
    (row) => `${row.change}${row.fails ? "!" : ""} ${row.group}: ${row.what}: ${row.base} → ${row.head}`,
  );
const finding = (more = {}) => ({ arm: "set-nx", check: "c", class: "k", count: 1, ...more });
const withFindings = (...findings) => ({ ...lock, findings });
const withJobs = (jobs, findings = [], name = "set-nx") => ({
  ...withFindings(...findings),
  arms: lock.arms.map((arm) => (arm.name === name ? { ...arm, jobs: { ...arm.jobs, ...jobs } } : arm)),
});

test.each([
  [withFindings(finding()), ["appeared! set-nx: c: k: none → once"]],
  [withFindings(finding({ count: 2 })), ["appeared! set-nx: c: k: none → 2 times"]],
  [withFindings(finding({ inherent: true })), []],
  [withJobs({ lost: 2 }), ["appeared! set-nx: Jobs were lost: none → 2"]],
  [withJobs({ duplicated: 5, inherentDuplicates: 2 }), ["appeared! set-nx: Jobs ran more than once: none → 3"]],
  [withJobs({ duplicated: 2, inherentDuplicates: 2 }), []],
])("a comparison lists a lock's new failures: %#", (head, expected) => {
  expect(rows(lock, head)).toEqual(expected);
});

test.each([
  [{ lost: 1 }, "lost work", "Jobs were lost"],
  [{ duplicated: 1 }, "duplicates", "Jobs ran more than once"],
])(
  "a comparison adds a row for lost or duplicate jobs only if none of the lock's findings already reports them (%j)",
  (jobs, check, what) => {
    const hasRow = (...findings) => rows(lock, withJobs(jobs, findings)).some((row) => row.includes(`: ${what}:`));
    expect(hasRow(finding(), finding({ check }))).toBe(false);
    expect(hasRow(finding(), finding({ check, arm: "none" }))).toBe(true);
  },
);

test("in a comparison, an unpreventable duplicate job does not hide others, and the no-lock baseline's duplicates are ignored", () => {
  expect(rows(lock, withJobs({ duplicated: 1 }, [finding({ check: "duplicates", inherent: true })]))).toHaveLength(1);
  const baselines = (duplicated) => ({ ...lock, arms: withJobs({ duplicated }, [], "none").arms.slice(0, -1) });
  expect(rows(baselines(0), baselines(9))).toEqual([]);
});

test("in a comparison, a failure counts as fixed only if each of its faults was injected again", () => {
  const base = withFindings(finding());
  expect(rows(base, base)).toEqual(["remained set-nx: c: k: once → once"]);
  expect(rows(base, lock)).toEqual(["vanished set-nx: c: k: once → none"]);
  const [{ name }] = lock.faults;
  const missed = lock.faults.map((fault) => (fault.name === name ? { ...fault, injectedAtMs: null } : fault));
  expect(rows(base, { ...lock, faults: missed })).toEqual(["unknown set-nx: c: k: once → not tested there"]);
  expect(rows({ ...base, faults: missed }, { ...lock, faults: missed })[0]).toMatch(/^vanished/);
});

test("a comparison matches findings by lock name, unless each run has only one lock", () => {
  const run = (locks, arm) => ({ ...lockResult({ rounds: 1, locks }), findings: [finding({ arm })] });
  const changes = (base, head) => rows(base, head).map((row) => row.split(":")[0]);
  expect(changes(run(["a"], "a"), run(["b"], "b"))).toEqual(["remained b"]);
  expect(changes(run(["a"], "a"), run(["b"], "none"))).toEqual(["vanished a", "appeared! none"]);
  expect(changes(run(["a", "b"], "a"), run(["b"], "b"))).toEqual(["unknown a", "appeared! b"]);
  expect(changes(run(["b"], "b"), run(["a", "b"], "a"))).toEqual(["vanished b", "appeared! a"]);
});

test("old results of harness app, which record no fault per finding, are compared by check and finding class", () => {
  const older = (...findings) => ({ ...appResult(), trials: undefined, findings });
  const lost = finding({ arm: "app", count: 2, evidence: [] });
  expect(rows(older(lost), { ...appResult(), findings: [{ ...lost, class: "other" }] })).toEqual([
    "vanished app: c: k: 2 × → none",
    "appeared! app: c: other: none → 2 ×",
  ]);
});

test("in a comparison, a lock defect counts as fixed only if the head's search ran enough schedules and skipped no additional fault", () => {
  const base = { ...exploreResult(), config: { skipFaults: ["worker-kill"] } };
  const change = (schedules, skipFaults, findings = []) =>
    rows(base, { ...search(schedules), config: { skipFaults }, findings })[0]!.replace(/ .*: /, " ");
  expect(change(73, undefined)).toBe("vanished found → none");
  expect(change(73, ["worker-kill"], [base.findings[2], base.findings[1]])).toBe("vanished found → none");
  for (const unsure of [change(72, []), change(73, ["worker-kill", "worker-stop"])])
    expect(unsure).toBe("unknown found → not tested there");
});

test("in a comparison, a divergence counts as fixed only if its schedule ran again", () => {
  const run = (...crdts) => ({ kind: "converge", status: "passed", crdts });
  const crdt = (schedules, more = {}) => ({ name: "a", schedules, failed: {}, failures: [], ...more });
  const failures = [
    { oracle: "x", index: 9 },
    { oracle: "y", index: 0 },
  ];
  const base = run(crdt(50, { failed: { x: 2, z: 3 }, failures }));
  const changes = (...crdts) => rows(base, run(...crdts)).map((row) => row.replace(/ .*: (.*) →.*/, " $1"));
  expect(changes(crdt(10))).toEqual(["vanished 2 schedules", "vanished found", "unknown 3 schedules"]);
  expect(changes(crdt(9), crdt(99, { name: "b" }))).toEqual([
    "unknown 2 schedules",
    "vanished found",
    "unknown 3 schedules",
  ]);
});

const cells = (brokenOnPurpose, ...verdicts) => ({
  kind: "matrix",
  locks: [{ name: "a", brokenOnPurpose }],
  cells: verdicts.flatMap((verdict, index) =>
    verdict ? { lock: "a", scenario: `s${index}`, verdict, checks: [] } : [],
  ),
});

test.each([
  [false, "held", "held", undefined],
  [false, "held", "hung", "appeared!"],
  [false, undefined, "broke", "appeared!"],
  [false, undefined, "unknown", undefined],
  [false, "unknown", "unknown", undefined],
  [false, "broke", "hung", "remained"],
  [false, "broke", "held", "vanished"],
  [false, "broke", "unknown", "unknown"],
  [true, "broke", "broke", undefined],
  [true, "held", "held", undefined],
  [true, undefined, "held", undefined],
  [true, undefined, "broke", undefined],
  [true, "broke", "held", "appeared!"],
  [true, "held", "broke", "vanished"],
])(
  "comparing two harness matrix runs classifies the change in a lock's verdict (deliberately broken: %s, from %s to %s: %s)",
  (onPurpose, was, is, change) => {
    const expected = change ? [`${change} a: s0: ${was ?? "not run"} → ${is}`] : [];
    expect(rows(cells(onPurpose, was), cells(onPurpose, is))).toEqual(expected);
  },
);

test("a comparison of matrices lists the checks that a lock failed in a scenario", () => {
  const head = cells(false, "broke");
  head.cells[0].checks = ["x", "y"];
  expect(rows(cells(false), head)[0]).toContain("a: s0 (x, y):");
});

test.each([
  [
    5,
    "The head run did not include 5 matrix cells that failed in the base run: a in s2, a in s3, a in s4, a in s5, a in s6.",
  ],
  [7, expect.stringMatching(/a in s6, and 2 more\.$/)],
])("a comparison warns of %d failed lock scenarios that the head did not rerun", (count, warning) => {
  const base = { ...matrixResult(), ...cells(false, "broke", "held", ...Array(count).fill("broke")) };
  const head = { ...matrixResult(), ...cells(false, "broke") };
  expect(compared(base as never, head as never).warnings).toEqual([warning]);
});

test("a comparison counts a new bug with two symptoms as one failure, and stores the steps that lead to it", () => {
  const findings = [overlapFinding(), { ...overlapFinding(), check: "duplicates", class: "concurrent" }];
  const head = lockResult({ status: "failed", findings });
  const { correctness, defects } = compared(migrateResult(lock), head, { paired: false });
  expect(correctness.filter(({ fails }) => fails)).toHaveLength(1);
  expect(defects).toMatchObject([{ steps: expect.arrayContaining([expect.objectContaining({ isFault: true })]) }]);
});

test("a fixed worker passes the comparison with its failed run", () => {
  const coverage = { state: "held", tested: { faults: 1 } };
  const violated = { name: "idempotent", state: "violated", message: "Done twice." };
  const base = { ...appResult(), status: "failed", properties: [violated, { ...coverage, name: "each fault" }] };
  const head = { ...appResult(), status: "passed", properties: [{ ...coverage, name: "idempotent" }] };
  expect(compared(base, head).status).toBe("passed");
});
