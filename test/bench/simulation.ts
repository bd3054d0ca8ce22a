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

/** A steady-state figure is measured over `MEASURED` schedules, after a warm-up of `WARM` schedules. */
export const [WARM, MEASURED] = sized([800, 1_200], [10, 20]);
const JOBS = sized(100_000, 300);
const BULLMQ_HOURS = sized(72, 25);

/** Measures the speed of lock tests in virtual time. */
export const simulation: Benchmark = {
  name: "virtual time",
  method:
    "Processor time of `set-nx`. Peers have only ioredis, engine and model. A bare job is SET NX and its release; a bare schedule has 3 new clients and 6 jobs. Each peer runs concurrently with the measured code",
  run: async () => [await lockSearch(), ...(await longRun()), await idleBullmq()],
};

/**
 * Returns the CPU time per unit of a workload in `programs/virtual-time.ts`, run with the Node flags of a simulation
 * process.
 */
async function bareMs(workload: string, ...counts: number[]): Promise<number> {
  return Number((await execa(process.execPath, await bareArguments(workload, counts))).stdout);
}

async function bareArguments(workload: string, counts: number[]): Promise<string[]> {
  const program = await bundleProgram("test/bench/programs/virtual-time.ts");
  return [...SHORT_RUN_V8_FLAGS, program, workload, ...counts.map(String)];
}

/**
 * Runs the peer workload in a loop for as long as `measure` runs, because a shared machine's speed can vary twofold
 * within a minute.
 */
async function besidePeer<Value>(
  measure: () => Promise<Value>,
  workload: string,
  ...counts: number[]
): Promise<[Value, number]> {
  const bare = [process.execPath, ...(await bareArguments(workload, counts))];
  // The peer runs under a shell, so that its CPU time is not counted among this process's children.
  const peer = execa("sh", ["-c", 'while "$@"; do :; done', "sh", ...bare], { reject: false, lines: true });
  const hasFigure = Promise.race([once(peer.stdout, "data"), peer]);
  const [value] = await Promise.all([measure(), hasFigure]).finally(() => peer.kill());
  const { stdout, stderr } = await peer;
  notStrictEqual(stdout.length, 0, `The peer gave no figure: ${stderr.join("\n")}`);
  return [value, sum(stdout, Number) / stdout.length];
}

/**
 * @param schedules the number that `measure` times. V8 keeps optimising after the warm-up, so the peer must time the
 * same number
 */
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
  // The peer occupies a core, so core usage is measured in a separate run without it.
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

/**
 * Simulates one BullMQ worker with default options, a job that is delayed by a day, and a job that repeats every hour.
 */
async function idleBullmq(): Promise<Figure> {
  const value = (BULLMQ_HOURS * (await bareMs("bullmq", BULLMQ_HOURS))) / 1e3;
  const measured = `${value.toFixed(1)} s`;
  return { name: `${BULLMQ_HOURS} hours of BullMQ`, measured };
}

/**
 * Runs a command that must not fail, because a failure ends the run early. UNKNOWN is accepted: it is the verdict of a
 * run that has no baseline and finds nothing.
 */
async function passing(...args: string[]) {
  const run = await harness(".", args);
  notStrictEqual(run.result.status, "failed");
  return run;
}

/**
 * Runs a harness command with seed 1. CPU time and memory include its child processes. A run that exceeds `limitS` has
 * no result.
 */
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
  // The kernel's total omits a child that the command killed without waiting for it, so the sampled times serve as a
  // lower bound.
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

/**
 * Reads the PSS, which divides shared pages among their processes. A sum of RSS would count Node's executable once per
 * process.
 */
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

/**
 * Returns the fields of /proc/PID/stat, indexed by their numbers in proc(5), or an empty array if the process has
 * exited.
 */
function statOf(pid: string): number[] {
  try {
    const fields = readFileSync(`/proc/${pid}/stat`, "utf8").replace(/ \(.*\)/s, " name");
    return [0, ...fields.split(" ").map(Number)];
  } catch {
    return [];
  }
}

/** Returns the CPU time of all child processes that have exited. Node has no API for this. */
export function childrenMs(): number {
  const stat = statOf("self");
  return (stat[16]! + stat[17]!) * 10;
}

/** Returns the /proc/PID/stat fields of a process and of each of its descendants. */
function treeOf(pid: number): number[][] {
  const all = readdirSync("/proc").flatMap((name) => (/^\d+$/.test(name) ? [statOf(name)] : []));
  const tree = all.filter((stat) => stat[1] === pid);
  for (const parent of tree) tree.push(...all.filter((stat) => stat[4] === parent[1]));
  return tree;
}
