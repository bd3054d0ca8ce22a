import { afterEach, expect, test, vi } from "vitest";
import { summariseFullLoad } from "../../../../../harness/lock/result/full-load.ts";
import { measureSlices } from "../../../../../harness/lock/run/full-load.ts";

afterEach(() => vi.restoreAllMocks());

test("the same workers run slices with and without the lock, and no slice has jobs of the other kind", async () => {
  // Each look at the queue is 50 ms of a made-up clock. After a switch, the jobs in flight end at their old rate.
  let [nowMs, waiting, isBypassed, oldJobs, oldRate] = [0, 0, false, 0, 0];
  const jobsPerLook = () => (isBypassed ? 200 : 50);
  vi.spyOn(performance, "now").mockImplementation(() => nowMs);
  const queue = {
    setup: async () => {},
    add: async () => void waiting++,
    async depth() {
      const done = Math.min(waiting, oldJobs > 0 ? oldRate : jobsPerLook());
      [nowMs, waiting, oldJobs] = [nowMs + 50, waiting - done, oldJobs - done];
      return { waiting, pending: 0 };
    },
  };
  const workers = {
    connect: async () => {},
    takeJobs: async () => {},
    async bypassLock(bypasses) {
      [oldJobs, oldRate, isBypassed] = [100, jobsPerLook(), bypasses];
    },
  };
  const slices = await measureSlices(queue, workers, 100, new AbortController().signal);
  expect(slices).toEqual({ withLock: Array(8).fill(1_000), withoutLock: Array(8).fill(4_000) });

  const arms = ["none-literal", "none"].map((name) => ({ name, role: "control" }));
  expect(summariseFullLoad(new Map([["mine", slices]]), { arms })).toEqual([
    { arm: "none", jobsPerSecond: 4_000 },
    { arm: "mine", jobsPerSecond: 1_000, slices },
  ]);
});
