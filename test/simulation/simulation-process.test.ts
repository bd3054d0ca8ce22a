// @module-tag own-process

import { expect, test } from "vitest";
import { Watchdog } from "../../harness/simulation/process/simulation-process.ts";

/** Returns the watchdog's first error within five minutes, for a process that uses `usedMsPerSecond` of CPU time. */
function watched(usedMsPerSecond: number, { sendsMessages = false } = {}): string | undefined {
  const watchdog = new Watchdog();
  for (let second = 1; second <= 300; second++) {
    const stuck = watchdog.poll(500 + 10 * Math.floor((second * usedMsPerSecond) / 10));
    if (stuck) return stuck.message;
    if (sendsMessages) watchdog.reset();
  }
  return undefined;
}

test("the watchdog reports a silent simulation process as stuck, whether it is spinning or blocked", () => {
  expect(watched(1_000)).toContain("a loop that never awaits");
  expect(watched(0)).toContain("a synchronous call that waits");
});

test("the watchdog does not report a process that sends messages or is starved of CPU", () => {
  expect(watched(1_000, { sendsMessages: true })).toBeUndefined();
  expect(watched(1)).toBeUndefined();
});
