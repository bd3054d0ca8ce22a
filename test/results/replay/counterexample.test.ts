import { expect, test } from "vitest";
import { describeDefectReplay, judgeScheduleReplay } from "../../../harness/commands/replay/defect.ts";
import type { LockPlan } from "../../../harness/contracts/lock-plan.ts";
import { NO_BASELINE_MESSAGE } from "../../../harness/lock/result/status.ts";
import type { LockResult } from "../../../harness/results/lock-schema.ts";
import { verdictWordingOf } from "../../../reports/summary/verdict.ts";
import { lockResult, overlapFinding } from "../../fixtures/results/lock-result.ts";

const defect = { tag: "ownership: deleted", title: "A worker deleted the lock of another worker", inherent: false };
const unknown: LockResult = { ...lockResult(), status: "unknown", statusReason: NO_BASELINE_MESSAGE, findings: [] };

test("the headline of harness replay names the replayed defect, even if the run has other findings", () => {
  const findings = ["extended", "deleted"].map((kind) => ({ ...overlapFinding(), check: "ownership", class: kind }));
  expect(verdictWordingOf(judgeScheduleReplay({ ...unknown, status: "failed", findings }, defect)).headline).toMatch(
    /^1\) A worker deleted/,
  );
});

test("replaying a lock defect is not reported as UNKNOWN for lack of a no-lock baseline, but other reasons for UNKNOWN are kept", () => {
  expect(judgeScheduleReplay(unknown, defect).statusReason).not.toContain("baseline");
  expect(judgeScheduleReplay({ ...unknown, statusReason: "Redis died." }, defect).statusReason).toBe("Redis died.");
});

test("harness replay does not suggest trying again if the lock never sent the command that triggers the fault", () => {
  const plan = { rounds: [{ faults: [{ id: "f1", trigger: { kind: "on", event: "command" } }] }] };
  const said = (injectedAtMs: number | null) =>
    describeDefectReplay(
      defect,
      { ...unknown, faults: [{ ...unknown.faults[0]!, id: "f1", injectedAtMs }] },
      plan as unknown as LockPlan,
    );
  expect(said(null)).toMatch(/never sent the command.*regression test/);
  expect(said(null)).not.toContain("another run");
  expect(said(5)).toContain("another run");
});

test("a replay without a violation passes only in virtual time, and only if it tested the defect's property", () => {
  const properties = [{ name: "progress", state: "held", tested: { jobs: 1 } }];
  const judge = (simulated, found) =>
    judgeScheduleReplay({ ...unknown, status: "passed", properties, simulated }, found).status;
  expect(judge(undefined, undefined)).toBe("unknown");
  expect(judge(undefined, { ...defect, property: "progress" })).toBe("unknown");
  expect(judge(true, { ...defect, property: "ownership" })).toBe("unknown");
  expect(judge(true, { ...defect, property: "progress" })).toBe("passed");
});
