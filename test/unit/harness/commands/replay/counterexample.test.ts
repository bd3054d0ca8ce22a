import { expect, test } from "vitest";
import { describeDefectReplay, putReplayedDefectFirst } from "../../../../../harness/commands/replay/defect.ts";
import type { LockPlan } from "../../../../../harness/contracts/lock-plan.ts";
import { NO_BASELINE_MESSAGE } from "../../../../../harness/lock/result/status.ts";
import type { LockResult } from "../../../../../harness/results/lock-schema.ts";
import { verdictWordingOf } from "../../../../../reports/summary/verdict.ts";
import { lockResult, overlapFinding } from "../../../../fixtures/results/lock-result.ts";

const defect = { tag: "ownership: deleted", title: "A worker deleted the lock of another worker", inherent: false };
const unknown: LockResult = { ...lockResult(), status: "unknown", statusReason: NO_BASELINE_MESSAGE, findings: [] };

test("a replay's headline names the replayed defect", () => {
  const findings = ["extended", "deleted"].map((kind) => ({ ...overlapFinding(), check: "ownership", class: kind }));
  expect(verdictWordingOf(putReplayedDefectFirst({ ...unknown, status: "failed", findings }, defect)).headline).toMatch(
    /^1\) A worker deleted/,
  );
});

test("a replay's verdict does not ask for a baseline, but keeps other reasons for UNKNOWN", () => {
  expect(putReplayedDefectFirst(unknown, defect).statusReason).not.toContain("baseline");
  expect(putReplayedDefectFirst({ ...unknown, statusReason: "Redis died." }, defect).statusReason).toBe("Redis died.");
});

test("a rerun is not suggested if the lock never sent the fault's trigger command", () => {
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
