import { strictEqual } from "node:assert";
import type { Benchmark } from "./figure.ts";
import { BASE } from "./large-service.ts";
import { compare } from "./scenarios.ts";
import { harness } from "./simulation.ts";
import { sized } from "./size.ts";

const SCHEDULES = sized(300, 3);
const PROVIDER = ["./test/bench/programs/lock-service.mjs", "--call", "new LockService(redis).run(name, ttlMs, work)"];

async function measureSearchMs(lock: string[]): Promise<number> {
  const args = ["explore", "--cores", "1", "--schedules", String(SCHEDULES), "--lock", ...lock];
  const { cpuMs, result } = await harness(".", args);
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
    const providerMs = await measureSearchMs(PROVIDER);
    const provider = {
      name: "a NestJS provider",
      measured: format(providerMs),
      peer: `set-nx: ${format(builtInMs)}`,
      ratio: providerMs / builtInMs,
      goal: { atMost: 3 },
    };
    return [provider];
  },
};

/** Measures what the sandbox adds to the commands that test a user's lock. */
export const sandboxedLock: Benchmark = {
  name: "sandboxed lock",
  method: "Wall time with a user's lock and the default options, against the built clone in HOLDFAST_BENCH_BASE",
  findMissing: () => (BASE ? undefined : "HOLDFAST_BENCH_BASE"),
  async run() {
    const figures = [];
    for (const command of ["lock", "explore"]) {
      const run = (clone?: string) => harness(".", [command, "--lock", ...PROVIDER], 0, clone);
      const [own, base] = [await run(), await run(BASE)];
      strictEqual(own.result.status, "passed");
      figures.push({ ...compare(command, own.seconds, "the base", base.seconds, "s", 1.05), isPeerEarlierBuild: true });
    }
    return figures;
  },
};
