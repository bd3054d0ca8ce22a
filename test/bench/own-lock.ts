import { strictEqual } from "node:assert";
import type { Benchmark } from "./figure.ts";
import { BASE } from "./large-service.ts";
import { harness } from "./simulation.ts";
import { sized } from "./size.ts";

const SCHEDULES = sized(300, 3);
const PROVIDER = ["./test/bench/programs/lock-service.mjs", "--call", "new LockService(redis).run(name, ttlMs, work)"];

async function measureSearchMs(lock: string[], clone?: string): Promise<number> {
  const args = ["explore", "--cores", "1", "--schedules", String(SCHEDULES), "--lock", ...lock];
  const { cpuMs, result } = await harness(".", args, 0, clone);
  strictEqual(result.status, "passed");
  return cpuMs;
}

const format = (ms: number) => `${(ms / 1e3).toFixed(1)} s`;

/** Measures the cost of reloading a user's lock module for each simulated process. */
export const ownLock: Benchmark = {
  name: "own lock",
  method: `Processor time of a search of ${SCHEDULES} schedules, including startup`,
  async run() {
    const builtInMs = await measureSearchMs(["set-nx"]);
    const earlierMs = BASE === undefined ? undefined : await measureSearchMs(["set-nx"], BASE);
    const providerMs = await measureSearchMs(PROVIDER);
    const provider = {
      name: "a NestJS provider",
      measured: format(providerMs),
      peer: `set-nx: ${format(builtInMs)}`,
      ratio: providerMs / builtInMs,
      goal: { atMost: 3 },
    };
    if (earlierMs === undefined) return [provider];
    const speed = { peer: `earlier build: ${format(earlierMs)}`, ratio: earlierMs / builtInMs, goal: { atLeast: 0.9 } };
    return [provider, { name: "set-nx", measured: format(builtInMs), ...speed, detail: true }];
  },
};
