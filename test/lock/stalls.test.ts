import { expect, test } from "vitest";
import { summariseCpu } from "../../harness/lock/benchmark/cpu-time.ts";
import { needsMoreSamples, summariseLockLatencies } from "../../harness/lock/benchmark/latency.ts";
import {
  countLockCyclesHitByStalls,
  countRequestsDueInStalls,
  dropSamplesNearStalls,
} from "../../harness/lock/benchmark/stalls.ts";

const cycleAt = (atMs, tookMs = 1, cpuMs = 0.5) => ({
  dueNs: atMs * 1e6,
  calledNs: atMs * 1e6,
  endedNs: (atMs + tookMs + 1) * 1e6,
  acquireNs: tookMs * 1e6,
  releaseNs: 1e6,
  ...(cpuMs !== null && { cpuNs: cpuMs * 1e6 }),
});
const usual = Array.from({ length: 1_200 }, (_, index) => cycleAt(3 * index));
const stallAt = (atMs, forMs = 4) => ({ startNs: atMs * 1e6, endNs: (atMs + forMs) * 1e6 });

test.each([
  ["waited during a stall", cycleAt(1_000, 6), [stallAt(1_001)], false],
  ["computed, and so may have caused the stall", cycleAt(1_000, 6, 5.5), [stallAt(1_001)], true],
  ["has no known processor time", cycleAt(1_000, 6, null), [stallAt(1_001)], true],
  ["computed after the stall had begun", cycleAt(1_000, 6, 5.5), [stallAt(999)], false],
  ["slept long enough to overlap a later stall", cycleAt(1_000, 500), [stallAt(1_100)], true],
  ["began 1 ms after a stall", cycleAt(1_000), [stallAt(995)], false],
  ["lay between two stalls of a burst", cycleAt(1_000), [stallAt(970), stallAt(1_030)], false],
  ["lay between two distant stalls", cycleAt(1_000), [stallAt(500), stallAt(1_500)], true],
])(
  "the latency benchmark drops a sample only if a machine stall may have inflated it (the call %s)",
  (_, cycle, stalls, isKept) => {
    expect(dropSamplesNearStalls([...usual, cycle], stalls).includes(cycle)).toBe(isKept);
  },
);

test.each([
  [0, 1_250, true],
  [999, 3_750, true],
  [1_000, 3_750, false],
  [700, 5_000, true],
  [70, 5_000, false],
  [70, 12_500, false],
  [1_100, 12_500, false],
])(
  "the latency benchmark continues only while it needs, and can still get, enough samples free of machine stalls (%d after %d ms: %s)",
  (samples, ms, expected) => {
    expect(needsMoreSamples(samples, ms)).toBe(expected);
  },
);

test.each([
  [1_100, true, 1_100],
  [110, false, 1_200],
])(
  "latency samples near machine stalls are dropped only if enough others remain (%d of 1,200 remain: %s)",
  (kept, isFiltered, count) => {
    expect(summariseLockLatencies(usual, 4_000, usual.slice(0, kept))).toMatchObject({
      acquire: { count },
      stalls: { isFiltered, unfiltered: { count: 1_200 } },
    });
  },
);

test("without CPU times, the latency benchmark blames a stall on the machine if no lock call started during it", () => {
  const slow = cycleAt(1_000, 6, null);
  const others = usual.filter(({ calledNs }) => calledNs !== 1_002e6);
  expect(dropSamplesNearStalls([...others, slow], [stallAt(1_001)])).not.toContain(slow);
});

test.each([
  ["threw immediately during a stall", 0.1, stallAt(990, 50), 0],
  ["timed out in a stall", 50, stallAt(1_000, 50), 1],
  ["timed out just after a stall", 50, stallAt(940, 50), 0],
  ["waited a hundred times as long as a stall", 500, stallAt(1_010, 5), 0],
])(
  "a failed lock call is blamed on a machine stall only if the stall took much of its time (the call %s)",
  (_, tookMs, stall, explained) => {
    expect(countLockCyclesHitByStalls([{ dueNs: 1e9, calledNs: 1e9, returnedNs: 1e9 + tookMs * 1e6 }], [stall])).toBe(
      explained,
    );
  },
);

test("machine stalls account for only as many unfinished lock requests as were scheduled during them", () => {
  expect(countRequestsDueInStalls([stallAt(0, 40), stallAt(500, 60)], 300)).toBe(30);
});

test("a lock's CPU time is the median per acquire-release cycle, so that a burst of JIT compilation does not count", () => {
  const using = (worker, ms, length = 200) =>
    Array.from({ length }, (_, index) => ({ worker, workerCpuNs: (index * ms + (index > 50 ? 900 : 0)) * 1e6 }));
  expect(summariseCpu([...using(1, 2), ...using(2, 2)], using(1, 0.5))).toMatchObject({
    cycleMs: 2,
    referenceMs: 0.5,
    interval: [4, 4],
  });
  expect(summariseCpu(using(1, 2, 20), using(1, 0.5))).toBeUndefined();
});
