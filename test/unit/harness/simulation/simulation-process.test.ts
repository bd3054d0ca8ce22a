import { expect, test } from "vitest";
import { Watchdog } from "../../../../harness/simulation/process/simulation-process.ts";

/** The first error in five minutes, for a process that uses so much processor time in each second. */
function watched(usedMsPerSecond: number, { sendsMessages = false } = {}): string | undefined {
  const watchdog = new Watchdog();
  for (let second = 1; second <= 300; second++) {
    const stuck = watchdog.poll(500 + 10 * Math.floor((second * usedMsPerSecond) / 10));
    if (stuck) return stuck.message;
    if (sendsMessages) watchdog.reset();
  }
  return undefined;
}

test("a process that computes without a message is stuck, and so is one that waits in a synchronous call", () => {
  expect(watched(1_000)).toContain("a loop that never awaits");
  expect(watched(0)).toContain("a synchronous call that waits");
});

test("a process that sends messages is not stuck, nor is one that seldom gets a processor", () => {
  expect(watched(1_000, { sendsMessages: true })).toBeUndefined();
  expect(watched(1)).toBeUndefined();
});
