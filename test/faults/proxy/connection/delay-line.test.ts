import { afterEach, expect, test, vi } from "vitest";
import { PreciseTimer } from "../../../../harness/faults/proxy/connection/delay-line.ts";

afterEach(() => vi.restoreAllMocks());

/** Runs a 2 ms PreciseTimer and returns its longest Atomics.wait in ms, or 0 if it never waited. */
async function longestNapMs(awaitsBytes?: () => boolean): Promise<number> {
  const naps = vi.spyOn(Atomics, "wait").mockClear();
  const atMs = performance.now() + 2;
  const calledAtMs = await new Promise<number>((resolve) => new PreciseTimer(resolve, awaitsBytes).set(atMs));
  expect(calledAtMs).toBeGreaterThanOrEqual(atMs);
  return Math.max(0, ...naps.mock.calls.map(([, , , ms]) => ms as number));
}

/** Retries until the timer sleeps at least once, which it may not do on a busy machine. */
async function untilItNaps(awaitsBytes?: () => boolean): Promise<number> {
  for (;;) {
    const ms = await longestNapMs(awaitsBytes);
    if (ms > 0) return ms;
  }
}

test("PreciseTimer sleeps in steps of at most 50 us", async () => {
  expect(await untilItNaps()).toBeLessThanOrEqual(0.05);
});

test("PreciseTimer sleeps in steps of at most 15 us while incoming bytes are expected", async () => {
  expect(await untilItNaps(() => true)).toBeLessThanOrEqual(0.015);
});
