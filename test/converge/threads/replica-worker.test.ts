import { existsSync, mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { findWorkload } from "../../../harness/commands/workloads.ts";
import { applyPlanDefaults } from "../../../harness/converge/plan.ts";
import { eventCount } from "../../../harness/converge/schedule/schedule.ts";
import { ChunkRunner, Journal, ReplicaWorker } from "../../../harness/converge/threads/replica-worker.ts";
import { loadAdapter } from "../crdts/fixture.ts";

test("the converge journal writes each schedule and step to disk before it runs", () => {
  const folder = mkdtempSync(join(tmpdir(), "holdfast-journal-"));
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }));
  const path = join(folder, "journal.ndjson");
  const journal = new Journal(path);
  journal.begin(3, Int32Array.of(1, 2));
  expect(JSON.parse(readFileSync(path, "utf8"))).toEqual({ index: 3, schedule: [1, 2] });
  journal.close();
});

const full = {
  exitCode: 69,
  message: expect.stringMatching(
    /^\/dev\/full could not be written: there is no space left \(ENOSPC\)\. Free some space, or choose another file with --journal\./,
  ),
};

test.runIf(existsSync("/dev/full"))("the converge journal reports a full disk with its path", () => {
  const journal = new Journal("/dev/full");
  expect(() => journal.begin(0, Int32Array.of(1))).toThrow(expect.objectContaining(full));
  journal.close();
});

test("shrinking makes its minimum number of attempts even if its deadline has passed", async () => {
  const { ref } = findWorkload("crdt", "row-lww", "/");
  const worker = new ReplicaWorker(new Int32Array(16));
  await worker.open(ref, applyPlanDefaults({ crdts: [ref], seed: 7 }));
  const [first] = (await worker.runChunk({ first: 0, stride: 1, count: 20 })).found.best;
  const stepsBy = (untilMs: number | undefined) => worker.shrink(first!, untilMs, 400)?.recording?.steps;
  expect(stepsBy(0)).toHaveLength(stepsBy(undefined)!.length);
});

test("a failure in a long CRDT schedule can be shrunk even after the time limit for running that schedule has passed", async () => {
  const adapter = await loadAdapter("broken/merge-by-sum");
  const chunks = new ChunkRunner(adapter, { seed: 1, regions: 3, ops: 60, mode: "fuzz" });
  let first = 0;
  while (eventCount(chunks.schedule(first)) < 1_000) first++;
  const { found } = chunks.run({ first, stride: 1, count: 1, untilMs: Number.POSITIVE_INFINITY });
  expect(found.counts).toEqual({ "DOUBLE-COUNT": 1 });
  const now = vi.spyOn(performance, "now").mockReturnValue(performance.now() + 3_600_000);
  onTestFinished(() => now.mockRestore());
  const shrunk = chunks.shrinkAndDescribe(found.best[0]!);
  expect(shrunk.steps.length).toBeGreaterThan(0);
  expect(shrunk.steps.length).toBeLessThan(10);
});
