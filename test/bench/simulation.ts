import { readFileSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { execa } from "execa";
import { bundleProgram } from "../bundle.ts";
import type { Benchmark } from "./figure.ts";

const SEARCH_S = 10;
const JOBS = 12_000;
const BARE_JOBS = 100_000;
const BARE_SCHEDULES = 3_000;
const BULLMQ_HOURS = 72;

/** How fast virtual time is. */
export const simulation: Benchmark = {
  name: "virtual time",
  method:
    `\`harness explore --lock set-nx --time ${SEARCH_S}s\`, and \`harness lock --virtual --lock set-nx\` with ${JOBS.toLocaleString("en")} jobs and no ` +
    "control, with its faults, checks and reports. The values are processor time of all threads, the start included. " +
    "The peers run on the same engine and Redis model, without queue, proxy, history and checks, and their start is not counted. " +
    "A bare job is SET NX and the release script, through unmodified ioredis. A bare schedule connects 3 new clients, does 6 bare jobs, and closes them. " +
    "BullMQ has one worker with its default options, a job that is delayed by a day, and a job that is repeated each hour",
  async run() {
    const folder = await mkdtemp(join(tmpdir(), "holdfast-bench-"));
    try {
      const explored = await harness(folder, ["explore", "--lock", "set-nx", "--time", `${SEARCH_S}s`, "--seed", "1"]);
      const { tried } = JSON.parse(explored.stdout) as { tried: { schedules: number } };
      const perSecond = tried.schedules / SEARCH_S;
      const run = [
        "--lock",
        "set-nx",
        "--no-control",
        "--rate",
        "1200",
        "--duration",
        `${JOBS / 1_200}m`,
        "--seed",
        "1",
      ];
      const { cpuMs } = await harness(folder, ["lock", "--virtual", ...run]);
      const program = await bundleProgram("test/bench/programs/virtual-time.ts");
      const cpuMsOfEach = async (workload: string, count: number) =>
        Number((await execa(process.execPath, [program, workload, String(count)])).stdout);
      const bareJobMs = await cpuMsOfEach("jobs", BARE_JOBS);
      const barePerSecond = 1e3 / (await cpuMsOfEach("schedules", BARE_SCHEDULES));
      const bullmqS = (BULLMQ_HOURS * (await cpuMsOfEach("bullmq", BULLMQ_HOURS))) / 1e3;
      return [
        {
          name: "explore, schedules a second",
          measured: `${perSecond.toFixed(0)} /s`,
          peer: `bare schedule: ${barePerSecond.toFixed(0)} /s, ${(barePerSecond / perSecond).toFixed(1)} times as fast`,
          value: perSecond,
          unit: "/s",
          goal: { atLeast: 500 },
        },
        {
          name: "a job in virtual time",
          measured: `${(cpuMs / JOBS).toFixed(2)} ms`,
          peer: `bare job: ${(bareJobMs * 1e3).toFixed(0)} µs, ${(cpuMs / JOBS / bareJobMs).toFixed(1)} times as fast`,
          value: cpuMs / JOBS,
          unit: "ms",
          goal: { atMost: 0.03 },
        },
        {
          name: `${BULLMQ_HOURS} hours of BullMQ`,
          measured: `${bullmqS.toFixed(1)} s`,
          value: bullmqS,
          unit: "s",
          goal: { atMost: 10 },
        },
      ];
    } finally {
      await rm(folder, { recursive: true, force: true });
    }
  },
};

/** Runs the command, and gives what it printed, and the processor time of it and of its child processes. */
async function harness(cwd: string, args: readonly string[]): Promise<{ stdout: string; cpuMs: number }> {
  const before = childrenMs();
  const { stdout } = await execa(process.execPath, [resolve("dist/harness/cli/bin.js"), ...args, "--json"], {
    cwd,
    reject: false,
  });
  return { stdout, cpuMs: childrenMs() - before };
}

/** Processor time of all child processes that have ended, ms, which Node does not tell (proc(5), fields 16 and 17 of stat). */
function childrenMs(): number {
  const fields = readFileSync("/proc/self/stat", "utf8")
    .replace(/^.*\) /, "")
    .split(" ");
  return (Number(fields[13]) + Number(fields[14])) * 10;
}
