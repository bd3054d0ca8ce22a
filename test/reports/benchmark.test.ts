import { describe, expect, it } from "vitest";
import { lockBenchmarkEntries } from "../../reports/benchmark.ts";
import { lockResult } from "../fixtures/results/lock-result.ts";

describe("figures for benchmark actions", () => {
  it("the benchmark export omits percentiles that have too few samples", () => {
    const names = lockBenchmarkEntries(lockResult()).map(({ name }) => name);
    expect(names).toContain("set-nx: acquire P90");
    expect(names).not.toContain("set-nx: acquire P99");
  });

  it("the benchmark export converts cycles per second to time per cycle, because smaller must be better", () => {
    const result = lockResult();
    const [, , lock] = result.arms;
    if (lock !== undefined) lock.cyclesPerSecond = 20_000;
    expect(lockBenchmarkEntries(result).at(-1)).toMatchObject({ unit: "µs/cycle", value: 50 });
  });
});
