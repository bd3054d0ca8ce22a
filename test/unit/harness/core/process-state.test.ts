import { expect, test } from "vitest";
import { processorTimeMs } from "../../../../harness/core/process-state.ts";

test("the processor time of a process grows while it computes", async () => {
  const before = await processorTimeMs(process.pid);
  const start = process.cpuUsage();
  while (process.cpuUsage(start).user < 50_000) Math.sqrt(2);
  expect(await processorTimeMs(process.pid)).toBeGreaterThan(before!);
});

test("an exited process has no CPU time", async () => {
  expect(await processorTimeMs(2 ** 30)).toBeUndefined();
});
