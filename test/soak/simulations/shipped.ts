import { fork } from "node:child_process";
import { createHash } from "node:crypto";
import { resolve } from "node:path";
import { parseArgs } from "node:util";
import { COMMAND_FAULTS } from "../../../harness/contracts/search-faults.ts";
import { childProcessRpcPort, RpcChannel } from "../../../harness/core/channel.ts";
import { startSupervisor } from "../../../harness/core/supervisor/parent.ts";
import { chooseFaultDurationsMs, FaultSearchStrategy, listFaultVariants } from "../../../harness/search/strategy.ts";
import { withPostgres } from "../../../harness/simulation/postgres/provide.ts";
import { SHORT_RUN_V8_FLAGS } from "../../../harness/simulation/process/simulation-process.ts";
import { simulationRegistry } from "../../../workloads/simulations/registry.ts";
import { happensForReal, harness } from "./explore.ts";

const count = (byDefault: number) => ({ type: "string", default: String(byDefault) }) as const;

/**
 * Checks the built-in simulations. Every seed must find the bug in each broken version, with at most two faults, and
 * 90% of the findings must reproduce on real processes. Each correct version must pass, and give byte-identical results
 * in two processes. A count of 0 skips that part.
 */
export async function soakShipped(args: string[]): Promise<number> {
  const options = { seeds: count(20), real: count(20), schedules: count(10_000), twice: count(1_000) };
  const { values, positionals: only } = parseArgs({ args, allowPositionals: true, options });
  const [seeds, real, schedules, twice] = [values.seeds, values.real, values.schedules, values.twice].map(Number);
  let [wrong, replayed, happened] = [0, 0, 0];
  const hashes: string[] = [];
  const report = (isRight: boolean, line: string) => {
    wrong += Number(!isRight);
    console.log(`${isRight ? "ok   " : "WRONG"} ${line}`);
  };
  for (const { name } of simulationRegistry.filter((one) => only.length === 0 || only.includes(one.name))) {
    for (let seed = 1; seed <= seeds; seed++) {
      const result = await harness(["explore", `broken/${name}`, "--seed", String(seed)]);
      const { schedule, foundAfter, needsExactTiming } = result.counterexample ?? {};
      const isReal = schedule && seed <= real ? await happensForReal(result) : undefined;
      replayed += Number(isReal !== undefined);
      happened += Number(isReal === true);
      const found = `schedule ${foundAfter}, faults ${schedule?.faults.map((fault) => fault.name)}, marked ${needsExactTiming}, real ${isReal}`;
      report(schedule !== undefined && schedule.faults.length <= 2, `broken/${name}, seed ${seed}: ${found}`);
    }
    if (schedules > 0) {
      const { status, statusReason, id } = await harness([
        "explore",
        name,
        "--seed",
        "1",
        "--schedules",
        String(schedules),
      ]);
      report(status === "passed", `${name}: ${statusReason} (${id})`);
    }
    if (twice > 0) {
      const [first, second] = await Promise.all([hashOfSchedules(name, twice), hashOfSchedules(name, twice)]);
      hashes.push(first);
      report(first === second, `${name}: ${twice} schedules in two processes: ${first}, ${second}`);
    }
  }
  if (twice > 0) console.log(`Digest of ${twice * hashes.length} schedules: ${digestOf(hashes)}`);
  if (replayed > 0)
    report(happened >= 0.9 * replayed, `${happened} of ${replayed} findings happened on real processes`);
  return wrong > 0 ? 1 : 0;
}

const digestOf = (texts: readonly string[]) => createHash("sha256").update(texts.join()).digest("hex").slice(0, 16);

/**
 * Hashes every command, reply and output of a search's first schedules, with their times. The hash is the same on every
 * machine.
 */
async function hashOfSchedules(name: string, schedules: number): Promise<string> {
  const child = fork(resolve("dist/harness/simulation/virtual/entry.js"), {
    serialization: "advanced",
    // Stack traces are disabled, because BullMQ sends a failed job's stack to Redis, and it contains the checkout's
    // paths.
    execArgv: [...SHORT_RUN_V8_FLAGS, "--stack-trace-limit=0"],
  });
  const channel = new RpcChannel(childProcessRpcPort(child, "The simulation"), { pulse() {} });
  const simulation = { file: resolve(`dist/workloads/simulations/${name}/${name}.sim.ts`), member: "default" };
  const supervisor = await startSupervisor({ runId: `soak-${child.pid}` });
  const plain = { call: (...args) => channel.call(...args), end: () => child.kill("SIGKILL") };
  const runner = withPostgres(plain, simulation, { supervisor, signal: new AbortController().signal });
  try {
    const { commands, times } = await runner.call("run", simulation, {
      schedule: { seed: 1, faults: [] },
      keeps: "commands",
    });
    const strategy = new FaultSearchStrategy(
      1,
      commands,
      listFaultVariants(COMMAND_FAULTS, chooseFaultDurationsMs(times)),
    );
    const hashes: string[] = [];
    for (let number = 0; number < schedules; number++) {
      const schedule = strategy.next();
      const run = await runner.call("run", simulation, { schedule, keeps: "timeline" });
      strategy.learn(schedule, run.commands);
      hashes.push(digestOf(run.timeline.hashes));
    }
    return digestOf(hashes);
  } finally {
    runner.end();
    await supervisor.close();
  }
}
