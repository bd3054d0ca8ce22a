import { fileURLToPath } from "node:url";
import { afterEach, expect, test, vi } from "vitest";
import { runConverge } from "../../../harness/converge/run-converge.ts";
import * as processState from "../../../harness/core/process-state.ts";

const path = fileURLToPath(new URL("../../fixtures/converge/last-writer.ts", import.meta.url));

afterEach(() => vi.restoreAllMocks());

/** Runs a sound type on a machine that gives it this share of a processor. Each look at the clock takes 100 ms there. */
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
  // Even a whole processor of this machine is too slow for the minimum number of schedules.
  { share: 1, status: "passed", seconds: 60 },
  { share: 0.1, status: "passed", seconds: 100 },
  { share: 0.01, status: "unknown", seconds: 300 },
])("with $share of a processor, the default run takes $seconds s: $status", async ({ share, ...expected }) => {
  expect(await runWithShare(share)).toEqual(expected);
});

test("a time that the user set is kept", async () => {
  expect(await runWithShare(0.1, 10_000)).toEqual({ status: "passed", seconds: 10 });
});
