import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { withRecordedDuration } from "../../../harness/lock/result/recheck.ts";
import { lockResult } from "../../fixtures/results/lock-result.ts";

function folderOfKilledRun(...timesMs: number[]): string {
  const folder = mkdtempSync(join(tmpdir(), "holdfast-killed-"));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  mkdirSync(join(folder, "journals"));
  const event = (ms: number) => ({
    atNs: ms * 1e6,
    round: 1,
    arm: "set-nx",
    op: "lost",
    phase: "info",
    worker: 1,
  });
  for (const [index, ms] of timesMs.entries())
    writeFileSync(
      join(folder, "journals", `round1-arm1-worker${index}.1.ndjson`),
      `${JSON.stringify(event(ms))}\n{"atN`,
    );
  return folder;
}

const killed = { ...lockResult({ status: "interrupted" }), durationMs: 0 };

test("a killed run's duration ends at its last recorded event", async () => {
  expect((await withRecordedDuration(killed, folderOfKilledRun(3_200, 4_100, 17))).durationMs).toBe(4_100);
});

test("rechecking a stored run leaves its duration unchanged if that is already known, or if the run has no events", async () => {
  expect(await withRecordedDuration(killed, folderOfKilledRun())).toBe(killed);
  const whole = { ...killed, durationMs: 9_000 };
  expect(await withRecordedDuration(whole, folderOfKilledRun(3_200))).toBe(whole);
});
