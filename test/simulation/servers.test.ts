// @module-tag own-process

import { expect, test } from "vitest";
import { floodDelay } from "../../harness/simulation/servers/servers.ts";

/** Counts how many of 100 commands are throttled if each is sent `pauseMs` after the previous reply. */
function delayed(pauseMs: number, keyOf: (nth: number) => string): number {
  const delayOf = floodDelay();
  let atMs = 0;
  return Array.from({ length: 100 }, (_, nth) => {
    const delayMs = delayOf({ atMs, db: 0, client: "client:1", words: ["PEXPIRE", keyOf(nth), "500"] });
    atMs += delayMs + pauseMs;
    return delayMs;
  }).filter((delayMs) => delayMs > 0).length;
}

test("simulated Redis slows down a client only if it repeats an identical command in a tight loop", () => {
  expect([delayed(0, () => "k"), delayed(30, () => "k"), delayed(0, String)]).toEqual([90, 0, 0]);
});
