import { describe, expect, test } from "vitest";
import { checkRegistry } from "../../../harness/lock/checks/registry.ts";
import {
  assembleMatrixResult,
  expectationsOf,
  judgeSelfTest,
  type MatrixMeta,
  type SelfTestExpectation,
} from "../../../harness/lock/matrix/assemble-matrix.ts";
import { listMatrixCells, type MatrixCellOutcome } from "../../../harness/lock/matrix/cells.ts";
import { matrixResultSchema } from "../../../harness/results/matrix-schema.ts";
import { lockRegistry } from "../../../workloads/locks/registry.ts";
import { scenarioRegistry } from "../../../workloads/matrix-cases/registry.ts";
import { lockOf, scenarioOf } from "./matrix-under-test.ts";

const locks = [lockOf("a"), lockOf("broken", { family: "broken" })];
const scenarios = [
  scenarioOf("one"),
  scenarioOf("two", { notApplicable: ({ name }) => (name === "broken" ? "it is not for it" : undefined) }),
];
const meta: MatrixMeta = {
  id: "matrix-1",
  startedAt: "2026-01-01T00:00:00.000Z",
  durationMs: 1,
  seed: 1,
  argv: [],
  config: {},
  replay: "harness matrix",
  tool: { version: "0", commit: null, dirty: null },
  environment: { node: "20", os: "x", cpu: "y", cores: 2 },
  warnings: [],
  failOn: [],
  replayOf: (lock, scenario) => `${lock.name} ${scenario.name}`,
};
const outcome = (verdict: MatrixCellOutcome["verdict"], checks: string[] = []): MatrixCellOutcome => ({
  verdict,
  checks,
  reason: verdict,
  durationMs: 10,
  findings: checks.map((check) => ({ check, class: "c", arm: "a", count: 1, message: "m", evidence: [] })),
});

function assemble(outcomes: Record<string, MatrixCellOutcome>, over: Partial<MatrixMeta> = {}, repeat = 1) {
  const cells = listMatrixCells({ locks, scenarios, repeat, seed: 1 });
  const result = assembleMatrixResult({
    locks,
    scenarios,
    cells,
    outcomes: new Map(Object.entries(outcomes)),
    meta: { ...meta, ...over },
  });
  return matrixResultSchema.parse(result);
}
const whole = {
  "a~one~1": outcome("broke", ["exclusion"]),
  "a~two~1": outcome("held"),
  "broken~one~1": outcome("broke", ["ownership"]),
};

describe("the result of a matrix", () => {
  test("the result of harness matrix has a cell for every lock and scenario, with a reason if it is not applicable", () => {
    const { cells, status } = assemble(whole);
    expect(cells.map(({ lock, scenario, verdict }) => [lock, scenario, verdict])).toEqual([
      ["a", "one", "broke"],
      ["a", "two", "held"],
      ["broken", "one", "broke"],
      ["broken", "two", "not-applicable"],
    ]);
    expect(cells[3]?.reason).toBe("It is not for it.");
    expect(cells[0]).toMatchObject({ checks: ["exclusion"], n: 1, broke: 1, replay: "a one" });
    expect(status).toBe("passed");
  });

  test("the result of harness matrix fails only as --fail-on specifies, and never because of a deliberately broken lock", () => {
    expect(assemble(whole, { failOn: ["hung"] }).status).toBe("passed");
    expect(assemble(whole, { failOn: ["broke"] })).toMatchObject({
      status: "failed",
      statusReason: "--fail-on broke: a in one broke.",
    });
    expect(assemble({ ...whole, "a~one~1": outcome("held") }, { failOn: ["broke"] }).status).toBe("passed");
  });

  test("harness matrix is reported as interrupted while any lock-scenario test is missing, and says how to resume", () => {
    const { status, statusReason, cells } = assemble({ "a~one~1": outcome("held") }, { interrupted: "Interrupted." });
    expect(status).toBe("interrupted");
    expect(statusReason).toBe("Interrupted. 2 matrix cells have not run yet: continue with --resume.");
    expect(cells.filter(({ verdict }) => verdict !== "not-applicable")).toHaveLength(1);
  });

  test("harness matrix takes the worst verdict of a repeated lock-scenario test, and counts only runs that reached one", () => {
    const { cells } = assemble(
      {
        "a~one~1": outcome("unknown"),
        "a~one~2": outcome("hung", ["hang"]),
        "a~one~3": outcome("held"),
        "a~two~1": outcome("unknown"),
        "a~two~2": outcome("unknown"),
        "a~two~3": outcome("unknown"),
      },
      {},
      3,
    );
    expect(cells[0]).toMatchObject({ verdict: "hung", n: 2, broke: 1, checks: ["hang"], durationMs: 30 });
    expect(cells[0]?.reason).toContain("2 of 3 runs");
    expect(cells[1]).toMatchObject({ verdict: "unknown", n: 3, broke: 0 });
  });

  test("a cell without a verdict makes harness matrix UNKNOWN if it is the user's lock, but not if it is a broken one", () => {
    expect(assemble({ ...whole, "a~two~1": outcome("unknown") })).toMatchObject({
      status: "unknown",
      statusReason: expect.stringContaining("a in two ended without a verdict"),
    });
    expect(assemble({ ...whole, "broken~one~1": outcome("unknown") }).status).toBe("passed");
  });

  test("harness matrix is UNKNOWN, with a reason, if no lock-scenario test reached a verdict", () => {
    const unknown = {
      ...outcome("unknown"),
      reason: "A situation that this test requires did not occur: the sky fell.",
    };
    expect(assemble({ "a~one~1": unknown, "a~two~1": unknown, "broken~one~1": unknown })).toMatchObject({
      status: "unknown",
      statusReason:
        "No cell reached a verdict, such as a in one: A situation that this test requires did not occur: the sky fell.",
    });
    expect(assemble({ ...whole, "a~one~1": unknown, "a~two~1": unknown }).status).toBe("passed");
    const nothing = assembleMatrixResult({
      locks: [locks[1]!],
      scenarios: [scenarios[1]!],
      cells: [],
      outcomes: new Map(),
      meta,
    });
    expect(nothing).toMatchObject({
      status: "unknown",
      statusReason: "No case applies, such as broken in two: It is not for it.",
    });
  });
});

type Outcome = { verdict: "held" | "broke" | "hung" | "unknown" | "not-applicable"; reason: string; checks: string[] };
const held: Outcome = { verdict: "held", reason: "Held.", checks: [] };
const broke = (...checks: string[]): Outcome => ({ verdict: "broke", reason: `${checks.join()} broke.`, checks });
const unreached: Outcome = { verdict: "unknown", reason: "Not reached.", checks: [] };

const broken: SelfTestExpectation = { lock: "b", scenario: "s", checks: ["ownership"] };
const sound: SelfTestExpectation = { lock: "m", scenario: "s", checks: [] };
const judged = (outcomes: Record<string, Outcome>) => {
  const { status, cases } = judgeSelfTest([broken, sound], ({ lock }) => outcomes[lock]);
  return [status, ...cases.map(({ verdict }) => verdict)];
};

describe("the self-test of the checks", () => {
  test("the checks' self-test passes if the expected check catches the broken lock, and none blames the correct lock", () => {
    expect(judged({ b: broke("exclusion", "ownership"), m: held })).toEqual(["passed", "as expected", "as expected"]);
  });

  test("the checks' self-test fails if a broken lock is missed, or caught only by the wrong check", () => {
    expect(judged({ b: held, m: held })).toEqual(["failed", "missed", "as expected"]);
    expect(judged({ b: broke("exclusion"), m: held })).toEqual(["failed", "missed", "as expected"]);
  });

  test("the self-test of Holdfast's checks accepts a warning instead of a violation only if the broken lock's bug is harmless", () => {
    const warned = { ...held, checks: ["ownership"] };
    expect(judged({ b: warned, m: held })).toEqual(["failed", "missed", "as expected"]);
    const harmless = [{ ...broken, isHarmless: true }];
    expect(judgeSelfTest(harmless, () => warned).status).toBe("passed");
    expect(judgeSelfTest(harmless, () => held).status).toBe("failed");
  });

  test("the checks' self-test fails if a correct lock gets a finding", () => {
    expect(judged({ b: broke("ownership"), m: broke("hygiene") })).toEqual(["failed", "as expected", "false alarm"]);
  });

  test("the self-test of Holdfast's checks is UNKNOWN if a scenario did not occur as planned for a broken lock, but not for a correct lock", () => {
    expect(judged({ b: unreached, m: held })).toEqual(["unknown", "not reached", "as expected"]);
    expect(judged({ b: broke("ownership"), m: unreached })).toEqual(["passed", "as expected", "not reached"]);
    expect(judged({ b: broke("ownership"), m: { ...unreached, verdict: "not-applicable" } })).toEqual([
      "passed",
      "as expected",
    ]);
    expect(judged({ m: held })).toEqual(["unknown", "not reached", "as expected"]);
  });
});

describe("the self-test's expectations", () => {
  const table = expectationsOf(lockRegistry, scenarioRegistry);

  test("the self-test's expected findings name only existing scenarios and checks", () => {
    const scenarios = new Set(scenarioRegistry.map(({ name }) => name));
    const checks = new Set(checkRegistry.map(({ name }) => name));
    for (const expectation of table) {
      expect(scenarios).toContain(expectation.scenario);
      for (const check of expectation.checks) expect(checks).toContain(check);
    }
    for (const { soundBut = {} } of lockRegistry)
      for (const name of Object.keys(soundBut)) expect(scenarios).toContain(name);
  });

  test("the self-test's expected findings exercise every check on a broken lock", () => {
    const proven = new Set(table.flatMap(({ checks }) => checks));
    expect(checkRegistry.map(({ name }) => name).filter((name) => !proven.has(name))).toEqual([]);
  });

  test("the self-test expects the in-memory mutex server to pass every scenario, and a lock with fencing tokens to pass most", () => {
    const of = (name: string) => table.filter(({ lock }) => lock === name).length;
    expect(of("mutex-server")).toBe(scenarioRegistry.length);
    expect(of("set-nx-fenced")).toBeGreaterThan(scenarioRegistry.length / 2);
  });
});
