// @module-tag long
// @module-tag build

import { fileURLToPath } from "node:url";
import { afterEach, expect, test, vi } from "vitest";
import { runConverge } from "../../harness/converge/run-converge.ts";
import * as processState from "../../harness/core/process-state.ts";

const path = fileURLToPath(new URL("../fixtures/converge/last-writer.ts", import.meta.url));

afterEach(() => vi.restoreAllMocks());

/**
 * Searches a correct CRDT on a mocked machine that grants it this share of a CPU. Each clock read advances time by 100
 * ms.
 */
async function runWithShare(share: number, timeMs?: number) {
  let nowMs = 0;
  vi.spyOn(performance, "now").mockImplementation(() => (nowMs += 100));
  const times = () => ({ ranMs: share * nowMs, waitedMs: (1 - share) * nowMs });
  vi.spyOn(processState, "schedulerTimesMs").mockImplementation(times);
  const { status, crdts } = await runConverge({
    crdts: [{ name: "sound", path, options: {} }],
    seed: 1,
    threads: 0,
    timeMs,
  });
  return { status, seconds: 10 * Math.floor(crdts[0]!.elapsedMs / 10_000) };
}

test.each([
  // Even with a full CPU, the mocked machine is too slow to reach the minimum number of schedules.
  { share: 1, status: "passed", seconds: 60 },
  // Time spent waiting for a CPU does not count, so a pass needs the same work on any machine.
  { share: 0.5, status: "passed", seconds: 120 },
  { share: 0.1, status: "unknown", seconds: 300 },
])(
  "a convergence search that gets $share of a CPU and has no --time runs for $seconds s and ends as $status",
  async ({ share, ...expected }) => {
    expect(await runWithShare(share)).toEqual(expected);
  },
);

test("a convergence search does not extend an explicit time limit on a busy machine", async () => {
  expect(await runWithShare(0.1, 10_000)).toEqual({ status: "passed", seconds: 10 });
});
