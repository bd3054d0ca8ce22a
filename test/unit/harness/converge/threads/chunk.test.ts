import { expect, onTestFinished, test, vi } from "vitest";
import { eventCount } from "../../../../../harness/converge/schedule/schedule.ts";
import { ChunkRunner } from "../../../../../harness/converge/threads/replica-worker.ts";
import { loadAdapter } from "../../../workloads/crdts/fixture.ts";

test("the limit of time for a long schedule ends with its run: its failure can be shrunk later", async () => {
  const adapter = await loadAdapter("broken/merge-by-sum");
  const chunks = new ChunkRunner(adapter, { seed: 1, regions: 3, ops: 60, mode: "fuzz" });
  let first = 0;
  while (eventCount(chunks.schedule(first)) < 1_000) first++;
  const { found } = chunks.run({ first, stride: 1, count: 1, untilMs: Number.POSITIVE_INFINITY });
  expect(found.counts).toEqual({ "DOUBLE-COUNT": 1 });
  const now = vi.spyOn(performance, "now").mockReturnValue(performance.now() + 3_600_000);
  onTestFinished(() => now.mockRestore());
  const shrunk = chunks.shrinkAndDescribe(first, "DOUBLE-COUNT")!;
  expect(shrunk.steps.length).toBeGreaterThan(0);
  expect(shrunk.steps.length).toBeLessThan(10);
});
