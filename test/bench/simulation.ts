import { notStrictEqual } from "node:assert";
import { once } from "node:events";
import { readdirSync, readFileSync } from "node:fs";
import { mkdtemp, rm } from "node:fs/promises";
import { availableParallelism, tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { execa } from "execa";
import { tryOr } from "../../harness/core/try-or.ts";
import { SHORT_RUN_V8_FLAGS } from "../../harness/simulation/process/simulation-process.ts";
import { sum } from "../../harness/statistics/sums.ts";
import { bundleProgram } from "../bundle.ts";
import type { Benchmark, Figure } from "./figure.ts";
import { sized } from "./size.ts";

/** A warm figure is that of `MEASURED` schedules after `WARM` others. */
export const [WARM, MEASURED] = sized([800, 1_200], [10, 20]);
const JOBS = sized(100_000, 300);
const BULLMQ_HOURS = sized(72, 25);

/** How fast locks are in virtual time. */
export const simulation: Benchmark = {
  name: "virtual time",
  method:
    "Processor time of `set-nx`. Peers have only ioredis, engine and model. A bare job is SET NX and its release; a bare schedule has 3 new clients and 6 jobs. Each peer runs concurrently with the measured code",
  run: async () => [await lockSearch(), ...(await longRun()), await idleBullmq()],
};

/** The processor time of one unit of a workload of `programs/virtual-time.ts`, with the flags of a process that simulates. */
async function bareMs(workload: string, ...counts: number[]): Promise<number> {
  return Number((await execa(process.execPath, await bareArguments(workload, counts))).stdout);
}

async function bareArguments(workload: string, counts: number[]): Promise<string[]> {
  const program = await bundleProgram("test/bench/programs/virtual-time.ts");
  return [...SHORT_RUN_V8_FLAGS, program, workload, ...counts.map(String)];
}

/** The speed of a shared machine changes twofold within a minute. So the peer runs again and again for as long as `measure` does. */
async function besidePeer<Value>(
  measure: () => Promise<Value>,
  workload: string,
  ...counts: number[]
): Promise<[Value, number]> {
  const bare = [process.execPath, ...(await bareArguments(workload, counts))];
  // In a shell, its time is not counted as ours.
  const peer = execa("sh", ["-c", 'while "$@"; do :; done', "sh", ...bare], { reject: false, lines: true });
  const hasFigure = Promise.race([once(peer.stdout, "data"), peer]);
  const [value] = await Promise.all([measure(), hasFigure]).finally(() => peer.kill());
  const { stdout, stderr } = await peer;
  notStrictEqual(stdout.length, 0, `The peer gave no figure: ${stderr.join("\n")}`);
  return [value, sum(stdout, Number) / stdout.length];
}

/** @param schedules how many `measure` counts. V8 still gains after `WARM`, so the peer counts as many */
export async function againstBareSchedule(
  name: string,
  measure: () => Promise<number>,
  atMost: number,
  schedules = MEASURED,
): Promise<Figure> {
  const [ms, peerMs] = await besidePeer(measure, "schedules", schedules, WARM);
  const [measured, peer] = [`${ms.toFixed(2)} ms`, `bare schedule: ${peerMs.toFixed(2)} ms`];
  return { name, measured, peer, ratio: ms / peerMs, goal: { atMost } };
}

export async function lockSearch(): Promise<Figure> {
  const cpuMsOf = async (schedules: number) =>
    (await passing("explore", "--lock", "set-nx", "--cores", "1", "--schedules", String(schedules))).cpuMs;
  const measure = async () => ((await cpuMsOf(WARM + MEASURED)) - (await cpuMsOf(WARM))) / MEASURED;
  return againstBareSchedule("lock search, warm", measure, 5);
}

export async function longRun(): Promise<Figure[]> {
  const load = ["--rate", "1200", "--duration", `${JOBS / 20}s`];
  const run = () => passing("lock", "--virtual", "--lock", "set-nx", "--no-control", ...load);
  // The peer takes a core, so only a run without it shows how many are used.
  const { cpuMs, seconds, memoryMb } = await run();
  const [beside, peerMs] = await besidePeer(run, "jobs", JOBS / 2);
  const [jobMs, cores] = [beside.cpuMs / JOBS, cpuMs / 1e3 / seconds];
  const half = memoryMb.length >> 1;
  const [earlyMb, lateMb] = [Math.max(...memoryMb.slice(0, half)), Math.max(...memoryMb.slice(half))];
  return [
    {
      name: `one of ${JOBS.toLocaleString("en")} jobs`,
      measured: `${(jobMs * 1e3).toFixed(0)} µs`,
      peer: `bare job: ${(peerMs * 1e3).toFixed(0)} µs`,
      ratio: jobMs / peerMs,
      goal: { atMost: 10 },
    },
    {
      name: "peak memory, second half",
      measured: `${lateMb.toFixed(0)} MB`,
      peer: `first half: ${earlyMb.toFixed(0)} MB`,
      ratio: lateMb / earlyMb,
      goal: { atMost: 1.2 },
    },
    {
      name: `busy cores, of ${availableParallelism()}`,
      measured: cores.toFixed(2),
      ratio: cores,
      goal: { atLeast: Math.min(1.7, 0.85 * availableParallelism()) },
    },
  ];
}

/** One worker with its default options, a job that is delayed by a day, and a job that is repeated each hour. */
async function idleBullmq(): Promise<Figure> {
  const value = (BULLMQ_HOURS * (await bareMs("bullmq", BULLMQ_HOURS))) / 1e3;
  const measured = `${value.toFixed(1)} s`;
  return { name: `${BULLMQ_HOURS} hours of BullMQ`, measured };
}

/** A run that fails ends early. Without a baseline, a run that finds nothing is unknown. */
async function passing(...args: string[]) {
  const run = await harness(".", args);
  notStrictEqual(run.result.status, "failed");
  return run;
}

/** Runs a command with seed 1. Processor time and memory include its child processes. One that reaches `limitS` has no result. */
export async function harness(cwd: string, [command, ...args]: string[], limitS = 0, clone = ".") {
  const out = await mkdtemp(join(tmpdir(), "holdfast-bench-"));
  const options = ["--seed", "1", "--json", "--out", out];
  const beforeMs = childrenMs();
  const running = execa(process.execPath, [resolve(clone, "dist/harness/cli/bin.js"), command!, ...options, ...args], {
    cwd,
    reject: false,
    timeout: Math.ceil(limitS * 1e3),
  });
  const memoryMb: number[] = [];
  let [largestMb, ownMb, peakPssMb] = [0, 0, 0];
  const seenMs = new Map<number, number>();
  const sampling = setInterval(
    () => {
      const stats = treeOf(running.pid!);
      memoryMb.push(sum(stats, readResidentMb));
      peakPssMb = Math.max(peakPssMb, sum(stats, readPssMb));
      largestMb = Math.max(largestMb, ...stats.map(readResidentMb));
      ownMb = Math.max(ownMb, sum(stats.filter(isHoldfast), readResidentMb));
      for (const stat of stats) seenMs.set(stat[1]!, (stat[14]! + stat[15]!) * 10);
    },
    sized(1_000, 100),
  );
  const { stdout, stderr, durationMs, timedOut } = await running;
  clearInterval(sampling);
  await rm(out, { recursive: true, force: true });
  if (stdout === "" && !timedOut) throw new Error(stderr);
  // The system does not count a child that the command has killed and not waited for.
  const cpuMs = Math.max(
    childrenMs() - beforeMs,
    sum([...seenMs.values()], (ms) => ms),
  );
  return {
    result: timedOut ? undefined : JSON.parse(stdout),
    seconds: timedOut ? limitS : durationMs / 1e3,
    cpuMs,
    memoryMb,
    peakPssMb,
    largestMb,
    ownMb,
  };
}

const readResidentMb = (stat: number[]): number => (stat[24]! * 4_096) / 1e6;

/** PSS divides shared pages among their processes. A sum of RSS counts Node's executable once for each process. */
function readPssMb(stat: number[]): number {
  const text = tryOr(() => readFileSync(`/proc/${stat[1]}/smaps_rollup`, "utf8"), "");
  return (Number(/^Pss: +(\d+)/m.exec(text)?.[1] ?? 0) * 1_024) / 1e6;
}

function isHoldfast(stat: number[]): boolean {
  try {
    return readFileSync(`/proc/${stat[1]}/cmdline`, "utf8").includes("/dist/harness/");
  } catch {
    return false;
  }
}

/** The fields of /proc/PID/stat by their numbers in proc(5). None: the process has ended. */
function statOf(pid: string): number[] {
  try {
    const fields = readFileSync(`/proc/${pid}/stat`, "utf8").replace(/ \(.*\)/s, " name");
    return [0, ...fields.split(" ").map(Number)];
  } catch {
    return [];
  }
}

/** Processor time of all child processes that have ended, which Node does not tell. */
function childrenMs(): number {
  const stat = statOf("self");
  return (stat[16]! + stat[17]!) * 10;
}

/** The fields of a process and of its descendants. */
function treeOf(pid: number): number[][] {
  const all = readdirSync("/proc").flatMap((name) => (/^\d+$/.test(name) ? [statOf(name)] : []));
  const tree = all.filter((stat) => stat[1] === pid);
  for (const parent of tree) tree.push(...all.filter((stat) => stat[4] === parent[1]));
  return tree;
}
