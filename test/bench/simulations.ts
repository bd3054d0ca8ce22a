import { fork } from "node:child_process";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { execa } from "execa";
import { Channel, childProcessPort } from "../../harness/core/channel.ts";
import { FOR_SHORT_RUNS } from "../../harness/simulation/simulation-process.ts";
import { bundleProgram } from "../bundle.ts";
import type { Benchmark, Figure } from "./figure.ts";

const PROGRAMS = resolve("test/bench/programs/simulations");
const WARM = 2_000;
const SEARCHED = 12_000;

/** How fast `harness explore FILE` is. */
export const simulations: Benchmark = {
  name: "simulations",
  method:
    "The small simulation starts 3 processes, each of which connects with ioredis and does 2 bare jobs, and checks one invariant. " +
    `Its peer is the bare schedule of "virtual time". Both figures are processor time of ${WARM} schedules after as many others. ` +
    `The cores are compared by the clock, in a search of ${SEARCHED} schedules, the start included. ` +
    "The BullMQ worker has the default options and sends a mail twice when it is killed. Both commands are timed by the clock until they end",
  run: async () => [await smallSimulation(), await twoCores(), await firstFinding()],
};

export async function smallSimulation(): Promise<Figure> {
  const bare = await bundleProgram("test/bench/programs/virtual-time.ts");
  const bareTotalMs = async (count: number) =>
    count * Number((await execa(process.execPath, [...FOR_SHORT_RUNS, bare, "schedules", String(count)])).stdout);
  const bareMs = ((await bareTotalMs(2 * WARM)) - (await bareTotalMs(WARM))) / WARM;
  const child = fork(resolve("dist/harness/simulation/virtual/entry.js"), {
    serialization: "advanced",
    execArgv: FOR_SHORT_RUNS,
  });
  const channel = new Channel(childProcessPort(child, "The simulation"), { pulse() {} });
  const simulation = { file: join(PROGRAMS, "small.sim.mjs"), member: "default" };
  let ms = 0;
  try {
    for (let seed = 0; seed < 2 * WARM; seed++) {
      const { cpuMs, violation, gap } = await channel.call("run", simulation, { schedule: { seed, faults: [] } });
      if (violation || gap) throw new Error(violation?.message ?? gap);
      if (seed >= WARM) ms += cpuMs / WARM;
    }
  } finally {
    child.kill("SIGKILL");
  }
  const peer = `bare schedule: ${bareMs.toFixed(2)} ms`;
  return {
    name: "a small simulation, warm",
    measured: `${ms.toFixed(2)} ms`,
    peer,
    value: ms / bareMs,
    unit: "x",
    goal: { atMost: 2 },
  };
}

export async function twoCores(): Promise<Figure> {
  const search = (cores: string) =>
    harness("explore", "small.sim.mjs", "--seed", "1", "--schedules", String(SEARCHED), "--cores", cores);
  const [one, two] = [await search("1"), await search("2")];
  const found = ({ result: { properties, covered } }: typeof one) => JSON.stringify([properties, covered]);
  if (found(one) !== found(two)) throw new Error("One core and two have other findings");
  return {
    name: "a search on two cores",
    measured: `${two.seconds.toFixed(1)} s`,
    peer: `one core: ${one.seconds.toFixed(1)} s`,
    value: one.seconds / two.seconds,
    unit: "x",
    goal: { atLeast: 1.7 },
  };
}

export async function firstFinding(): Promise<Figure> {
  const virtual = await harness("explore", "mail.sim.mjs", "--seed", "1");
  const real = await harness(
    "app",
    "--seed",
    "1",
    "--effect",
    "sent (\\S+)",
    "--start",
    "node enqueue.mjs",
    "--",
    "node",
    "worker.mjs",
  );
  if (virtual.result.status !== "failed" || real.result.status !== "failed")
    throw new Error("The mail that is sent twice was not found");
  return {
    name: "from the start to a shrunk finding, BullMQ",
    measured: `${virtual.seconds.toFixed(1)} s`,
    peer: `harness app: ${real.seconds.toFixed(0)} s`,
    value: real.seconds / virtual.seconds,
    unit: "x",
    goal: { atLeast: 25 },
  };
}

async function harness(command: string, ...args: string[]) {
  const out = await mkdtemp(join(tmpdir(), "holdfast-bench-"));
  const bin = resolve("dist/harness/cli/bin.js");
  const { stdout, stderr, durationMs } = await execa(
    process.execPath,
    [bin, command, "--json", "--out", out, ...args],
    { cwd: PROGRAMS, reject: false },
  );
  await rm(out, { recursive: true, force: true });
  if (stdout === "") throw new Error(stderr);
  return { result: JSON.parse(stdout), seconds: durationMs / 1_000 };
}
