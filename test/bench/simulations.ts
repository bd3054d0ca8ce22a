import { fork } from "node:child_process";
import { join, resolve } from "node:path";
import { childProcessRpcPort, RpcChannel } from "../../harness/core/channel.ts";
import { SHORT_RUN_V8_FLAGS } from "../../harness/simulation/process/simulation-process.ts";
import type { Benchmark, Figure } from "./figure.ts";
import { againstBareSchedule, harness, WARM } from "./simulation.ts";
import { sized } from "./size.ts";

const PROGRAMS = resolve("test/bench/programs/simulations");
const SEARCHED = sized(8_000, 40);
const SMALL_SCHEDULES = sized(6_000, 20);
const TIMES_AS_FAST = 25;

/** Measures the speed of `harness explore FILE`. */
export const simulations: Benchmark = {
  name: "simulations",
  method:
    "The small simulation is a bare schedule in 3 processes, with an invariant, and its peer runs concurrently. The other rows are wall time, including startup. The BullMQ worker sends a mail twice",
  run: async () => [await smallSimulation(), await twoCores(), await firstFinding()],
};

export const smallSimulation = (): Promise<Figure> =>
  againstBareSchedule("small simulation, warm", smallScheduleMs, 2, SMALL_SCHEDULES);

async function smallScheduleMs(): Promise<number> {
  const child = fork(resolve("dist/harness/simulation/virtual/entry.js"), {
    serialization: "advanced",
    execArgv: SHORT_RUN_V8_FLAGS,
  });
  const channel = new RpcChannel(childProcessRpcPort(child, "The simulation"), { pulse() {} });
  const simulation = { file: join(PROGRAMS, "small.sim.mjs"), member: "default" };
  let ms = 0;
  try {
    for (let seed = 0; seed < WARM + SMALL_SCHEDULES; seed++) {
      const { cpuMs, violation, gap } = await channel.call("run", simulation, { schedule: { seed, faults: [] } });
      if (violation || gap) throw new Error(violation?.message ?? gap);
      if (seed >= WARM) ms += cpuMs / SMALL_SCHEDULES;
    }
  } finally {
    child.kill("SIGKILL");
  }
  return ms;
}

export async function twoCores(): Promise<Figure> {
  const search = (cores: string) =>
    harness(PROGRAMS, ["explore", "small.sim.mjs", "--schedules", String(SEARCHED), "--cores", cores]);
  const [one, two] = [await search("1"), await search("2")];
  if (one.result.status === "failed") throw new Error("The search ended early, at a finding");
  const found = ({ result: { properties, covered } }: typeof one) => JSON.stringify([properties, covered]);
  if (found(one) !== found(two)) throw new Error("One core and two have other findings");
  return {
    name: `${SEARCHED.toLocaleString("en")} schedules, two cores`,
    measured: `${two.seconds.toFixed(1)} s`,
    peer: `one core: ${one.seconds.toFixed(1)} s`,
    ratio: one.seconds / two.seconds,
    goal: { atLeast: 1.7 },
  };
}

export async function firstFinding(): Promise<Figure> {
  const virtual = await harness(PROGRAMS, ["explore", "mail.sim.mjs"]);
  const service = ["--effect", "sent (\\S+)", "--start", "node enqueue.mjs", "--", "node", "worker.mjs"];
  // The run on real processes takes minutes, so it is stopped once it has run long enough to show that the goal is met.
  const real = await harness(PROGRAMS, ["app", ...service], sized((TIMES_AS_FAST + 1) * virtual.seconds, 1));
  if (virtual.result.status !== "failed" || (real.result && real.result.status !== "failed"))
    throw new Error("The mail that is sent twice was not found");
  return {
    name: "until a shrunk finding, BullMQ",
    measured: `${virtual.seconds.toFixed(1)} s`,
    peer: `harness app: ${real.result ? "" : "over "}${real.seconds.toFixed(0)} s`,
    ratio: real.seconds / virtual.seconds,
    goal: { atLeast: TIMES_AS_FAST },
  };
}
