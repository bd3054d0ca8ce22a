import { resolve } from "node:path";
import type { Benchmark, Figure } from "./figure.ts";
import { harness } from "./simulation.ts";

const PROGRAMS = resolve("test/bench/programs/simulations");
const SERVICE = ["--listen", "0", "--effect", "sent (\\S+)", "--bullmq", "mail"];

/** How much sooner `harness app --virtual` has its verdict. */
export const app: Benchmark = {
  name: "app",
  method: "By the clock, with the start. One BullMQ worker with default options, which repeats a job after a kill",
  run: async () => [await compare("at-least-once", "passed", 10), await compare("exactly-once", "failed", 25)],
};

async function compare(guarantee: string, status: string, atLeast: number): Promise<Figure> {
  const args = [...SERVICE, "--guarantee", guarantee, "--", "node", "worker.mjs"];
  const virtual = await harness(PROGRAMS, ["app", "--virtual", ...args]);
  const real = await harness(PROGRAMS, ["app", ...args]);
  if (virtual.result.status !== status || real.result.status !== status)
    throw new Error(`Not both runs have ${status}: ${virtual.result.statusReason} ${real.result.statusReason}`);
  return {
    name: `--virtual, a BullMQ service that has ${status}`,
    measured: `${virtual.seconds.toFixed(1)} s`,
    peer: `the real run: ${real.seconds.toFixed(0)} s`,
    ratio: real.seconds / virtual.seconds,
    goal: { atLeast },
  };
}
