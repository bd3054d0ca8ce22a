import { describe, expect, it } from "vitest";
import { lockBenchmarkEntries } from "../../reports/benchmark.ts";
import { lockResult } from "../fixtures/results/lock-result.ts";

describe("figures for benchmark actions", () => {
  it("the benchmark export omits percentiles that have too few samples", () => {
    const names = lockBenchmarkEntries(lockResult()).map(({ name }) => name);
    expect(names).toContain("set-nx: acquire.p90");
    expect(names).not.toContain("set-nx: acquire.p99");
  });

  it("the benchmark export converts cycles per second to time per cycle, because smaller must be better", () => {
    const result = lockResult();
    const [, , lock] = result.arms;
    if (lock !== undefined) lock.cyclesPerSecond = 20_000;
    expect(lockBenchmarkEntries(result)).toContainEqual(
      expect.objectContaining({ name: "set-nx: cycles", unit: "µs each", value: 50 }),
    );
  });
});
