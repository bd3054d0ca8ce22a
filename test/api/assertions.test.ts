import { describe, expect, test } from "vitest";
import { judgeConvergence, judgeHold } from "../../harness/api/assertions.ts";
import { convergeResult, failedConvergeResult, zooResult } from "../fixtures/results/converge-result.ts";
import { lockResult, overlapFinding } from "../fixtures/results/lock-result.ts";
import { matrixResult } from "../fixtures/results/matrix-result.ts";

describe("asserting on a lock's test result", () => {
  test("succeeds if the lock passed, and the no-lock baseline shows that it could have failed", () => {
    const { verdict, message } = judgeHold(lockResult());
    expect(verdict).toBe("yes");
    expect(message).toContain("set-nx passed.");
  });

  test("fails with the finding, its timeline and a rerun command if the lock failed", () => {
    const { verdict, message } = judgeHold(lockResult({ status: "failed", findings: [overlapFinding()] }));
    expect(verdict).toBe("no");
    expect(message).toMatch(/did not hold/);
    expect(message).toContain("exclusion");
    expect(message).toMatch(/\d s +worker/);
    expect(message).toContain("Rerun:   npx harness lock");
  });

  test("considers only the named lock's findings if the run tested several locks", () => {
    const finding = { ...overlapFinding(), arm: "my-lock" };
    const result = lockResult({ status: "failed", locks: ["set-nx", "my-lock"], findings: [finding] });
    expect(judgeHold(result, "my-lock").verdict).toBe("no");
    expect(judgeHold(result, "set-nx").verdict).toBe("yes");
    expect(judgeHold(result, "setnx")).toMatchObject({ verdict: "unknown" });
    expect(judgeHold(result, "setnx").message).toContain('"setnx" was not under test; the run tested set-nx, my-lock');
  });

  test("is inconclusive if the run had no faults, was UNKNOWN or was interrupted", () => {
    expect(judgeHold(lockResult({ faults: false })).message).toContain("measures only performance");
    for (const result of [lockResult({ faults: false }), lockResult({ status: "unknown" })]) {
      expect(judgeHold(result).verdict).toBe("unknown");
      expect(judgeHold(result, "set-nx").verdict).toBe("unknown");
    }
    expect(judgeHold(lockResult({ status: "interrupted" })).verdict).toBe("unknown");
  });

  test("ignores duplicate jobs that no lock can prevent", () => {
    const inherent = { ...overlapFinding(), check: "duplicates", class: "inherent", inherent: true };
    expect(judgeHold(lockResult({ findings: [inherent] })).verdict).toBe("yes");
  });
});

test("asserting on a harness matrix result names the lock and scenario that failed, and is inconclusive if any verdict is unknown", () => {
  const result = matrixResult();
  const bad = result.cells.find(({ verdict }) => verdict === "broke")!;
  expect(judgeHold(result)).toMatchObject({ verdict: "no" });
  expect(judgeHold(result, bad.lock).message).toContain(`${bad.lock} in ${bad.scenario}`);
  const held = { ...result, cells: result.cells.filter(({ verdict }) => verdict === "held") };
  expect(judgeHold(held).verdict).toBe("yes");
  const open = { ...held, cells: [...held.cells, { ...bad, verdict: "unknown" as const }] };
  expect(judgeHold(open).verdict).toBe("unknown");
  expect(judgeHold({ ...held, cells: [] }).verdict).toBe("unknown");
});

describe("asserting on a CRDT's convergence result", () => {
  test("succeeds if the replicas converged, and is inconclusive for a CRDT that was not tested", () => {
    expect(judgeConvergence(convergeResult()).verdict).toBe("yes");
    expect(judgeConvergence(convergeResult(), "nothing").verdict).toBe("unknown");
  });

  test("fails with the counterexample and a replay command if a check failed", () => {
    const result = failedConvergeResult();
    const { verdict, message } = judgeConvergence(result);
    const failure = result.crdts.flatMap(({ failures }) => failures)[0]!;
    expect(verdict).toBe("no");
    expect(message).toContain(failure.oracle);
    expect(message).toContain(`Replay:  ${failure.replay}`);
    expect(message).toContain("Expected: ");
  });

  test("considers only the named CRDT's failures if the run tested several CRDTs", () => {
    const failed = failedConvergeResult();
    const result = {
      ...failed,
      crdts: [...failed.crdts, ...convergeResult().crdts.map((crdt) => ({ ...crdt, name: "mine" }))],
    };
    expect(judgeConvergence(result, "mine").verdict).toBe("yes");
    expect(judgeConvergence({ ...result, status: "interrupted" }, "mine").verdict).toBe("unknown");
    expect(judgeConvergence(result).verdict).toBe("no");
  });

  test("is inconclusive for a --zoo run, which tests only deliberately broken CRDTs", () => {
    expect(judgeConvergence(zooResult()).verdict).toBe("unknown");
  });
});
