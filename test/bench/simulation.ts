import { notStrictEqual } from "node:assert";
import { readFileSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { availableParallelism, tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { execa } from "execa";
import { bundleProgram } from "../bundle.ts";
import type { Benchmark } from "./figure.ts";

const [WARM_SCHEDULES, SCHEDULES] = [1_000, 3_000];
const JOBS = 100_000;
const BARE_JOBS = 100_000;
const BARE_SCHEDULES = 3_000;
const BULLMQ_HOURS = 72;

const count = (value: number) => value.toLocaleString("en");

/** How fast virtual time is. */
export const simulation: Benchmark = {
  name: "virtual time",
  method:
    `A schedule: \`harness explore --lock set-nx --cores 1\` with ${count(WARM_SCHEDULES + SCHEDULES)} schedules, less the same with ${count(WARM_SCHEDULES)}. ` +
    `A job: \`harness lock --virtual --lock set-nx --no-control\` with ${count(JOBS)} jobs, with its start, faults, properties and reports. ` +
    "The values are processor time of all processes. The use of the cores is this time divided by the time on the clock. " +
    "The peers run on the same engine and Redis model, without queue, proxy, history and checks, and their start is not counted. " +
    "A bare job is SET NX and the release script, through unmodified ioredis. A bare schedule connects 3 new clients, does 6 bare jobs, and closes them. " +
    "BullMQ has one worker with its default options, a job that is delayed by a day, and a job that is repeated each hour",
  async run() {
    const folder = await mkdtemp(join(tmpdir(), "holdfast-bench-"));
    try {
      const search = (schedules: number) =>
        harness(folder, ["explore", "--lock", "set-nx", "--cores", "1", "--schedules", String(schedules)]);
      const warm = await search(WARM_SCHEDULES);
      const scheduleMs = ((await search(WARM_SCHEDULES + SCHEDULES)).cpuMs - warm.cpuMs) / SCHEDULES;
      const load = ["--rate", "1200", "--duration", `${JOBS / 20}s`];
      const long = await harness(folder, ["lock", "--virtual", "--lock", "set-nx", "--no-control", ...load]);
      const jobMs = long.cpuMs / JOBS;
      const program = await bundleProgram("test/bench/programs/virtual-time.ts");
      const cpuMsOfEach = async (workload: string, count: number) =>
        Number((await execa(process.execPath, [program, workload, String(count)])).stdout);
      const bareJobMs = await cpuMsOfEach("jobs", BARE_JOBS);
      const bareScheduleMs = await cpuMsOfEach("schedules", BARE_SCHEDULES);
      const bullmqS = (BULLMQ_HOURS * (await cpuMsOfEach("bullmq", BULLMQ_HOURS))) / 1e3;
      return [
        {
          name: "a schedule of the lock search, warm",
          measured: `${scheduleMs.toFixed(2)} ms`,
          peer: `bare schedule: ${bareScheduleMs.toFixed(2)} ms`,
          value: scheduleMs / bareScheduleMs,
          unit: "x",
          goal: { atMost: 5 },
        },
        {
          name: "a job of `lock --virtual`",
          measured: `${(jobMs * 1e3).toFixed(0)} µs`,
          peer: `bare job: ${(bareJobMs * 1e3).toFixed(0)} µs`,
          value: jobMs / bareJobMs,
          unit: "x",
          goal: { atMost: 10 },
        },
        {
          name: `cores that this run uses, of ${availableParallelism()}`,
          measured: (long.cpuMs / long.clockMs).toFixed(2),
          value: long.cpuMs / long.clockMs,
          unit: "x",
          goal: { atLeast: Math.min(1.7, 0.85 * availableParallelism()) },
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

/** Runs the command, and gives its time on the clock, and the processor time of it and of its child processes. */
async function harness(cwd: string, args: readonly string[]): Promise<{ clockMs: number; cpuMs: number }> {
  const before = childrenMs();
  const { durationMs, stdout } = await execa(
    process.execPath,
    [resolve("dist/harness/cli/bin.js"), ...args, "--seed", "1", "--json"],
    { cwd, reject: false },
  );
  // A run that fails ends early. Without a baseline, a run that finds nothing is unknown.
  notStrictEqual(JSON.parse(stdout).status, "failed");
  return { clockMs: durationMs, cpuMs: childrenMs() - before };
}

/** Processor time of all child processes that have ended, ms, which Node does not tell (proc(5), fields 16 and 17 of stat). */
function childrenMs(): number {
  const fields = readFileSync("/proc/self/stat", "utf8")
    .replace(/^.*\) /, "")
    .split(" ");
  return (Number(fields[13]) + Number(fields[14])) * 10;
}
