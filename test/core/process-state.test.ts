import { expect, test } from "vitest";
import { processorTimeMs } from "../../harness/core/process-state.ts";

test("processorTimeMs grows while a process computes", async () => {
  const before = await processorTimeMs(process.pid);
  const start = process.cpuUsage();
  while (process.cpuUsage(start).user < 50_000) Math.sqrt(2);
  expect(await processorTimeMs(process.pid)).toBeGreaterThan(before!);
});

test("an exited process has no CPU time", async () => {
  expect(await processorTimeMs(2 ** 30)).toBeUndefined();
});
