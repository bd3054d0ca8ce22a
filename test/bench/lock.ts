import { strictEqual } from "node:assert";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { execa } from "execa";
import { type Latency, type LockResult, lockResultSchema } from "../../harness/results/lock-schema.ts";
import { summariseLatencies } from "../../harness/statistics/histogram.ts";
import { findPythonWithRedis } from "../support/interpreters.ts";
import { type Benchmark, type Figure, median } from "./figure.ts";
import { BASE } from "./large-service.ts";
import { withRedis } from "./redis.ts";
import { compare } from "./scenarios.ts";
import { harness } from "./simulation.ts";
import { sized } from "./size.ts";

const WORKERS = 4;
/**
 * Concurrent lock cycles per worker, which is the harness's default. redis-benchmark gets the same number of
 * connections.
 */
const IN_FLIGHT = 16;
const SATURATION_SECONDS = sized(5, 1);
/** The longest warm-up of `--rate max`. The bare loops always get it. */
const WARM_UP_SECONDS = sized(8, 0);
/** The machine's speed drifts, so both sides of a rate take turns this often. */
const TURNS = sized(5, 1);
const LOAD_SECONDS = sized(6, 1);
const ROUNDS = sized(3, 1);
const AS_WRITTEN = "./test/bench/programs/set-nx-as-written.mjs";
const CALL = "token = acquire(name, ttlMs); release(name, token)";

const WIDE_LIMIT_MB = 2_000;

/** Measures the cost of the first command in the README. */
export const mainJob: Benchmark = {
  name: "main job",
  method:
    "`harness lock --workers 4 --rate 1200`, medians of 3 runs, and one run with `--workers 40`. Memory is the peak of the summed PSS of all processes, read every second",
  findMissing: () => (BASE ? undefined : "HOLDFAST_BENCH_BASE"),
  async run() {
    const [own, base] = await measureMainJob(4, ROUNDS);
    const [wide, wideBase] = await measureMainJob(40, 1);
    const wideGoal = Math.floor((100 * WIDE_LIMIT_MB) / wideBase.peakMb) / 100;
    const againstBase = [
      compare("wall time", own.seconds, "the base", base.seconds, "s", 0.7),
      compare("processor time", own.cpuSeconds, "the base", base.cpuSeconds, "s", 0.6),
      compare("peak memory (PSS)", own.peakMb, "the base", base.peakMb, "MB", 0.5),
      compare("wall time, 40 workers", wide.seconds, "the base", wideBase.seconds, "s", 1),
      compare("processor time, 40 workers", wide.cpuSeconds, "the base", wideBase.cpuSeconds, "s", 1),
      compare("peak memory, 40 workers", wide.peakMb, "the base", wideBase.peakMb, "MB", wideGoal),
    ];
    return [
      ...againstBase.map((figure) => ({ ...figure, isPeerEarlierBuild: true })),
      compare("wall time with 40 workers", wide.seconds, "4 workers", own.seconds, "s", 10),
      compare("processor time with 40 workers", wide.cpuSeconds, "4 workers", own.cpuSeconds, "s", 10),
      compare("peak memory with 40 workers", wide.peakMb, "4 workers", own.peakMb, "MB", 10),
    ];
  },
};

type JobCost = Record<"seconds" | "cpuSeconds" | "peakMb", number>;

/** Alternates between this build and the base, so that a change in the machine's speed affects both. */
async function measureMainJob(workers: number, runs: number): Promise<[own: JobCost, base: JobCost]> {
  const run = async (clone?: string): Promise<JobCost> => {
    const args = ["lock", "--workers", String(workers), "--rate", "1200"];
    const { result, seconds, cpuMs, peakPssMb } = await harness(".", args, 0, clone);
    strictEqual(result.status, "passed");
    return { seconds, cpuSeconds: cpuMs / 1e3, peakMb: peakPssMb };
  };
  const own: JobCost[] = [];
  const base: JobCost[] = [];
  for (let index = 0; index < runs; index += 1) {
    own.push(await run());
    base.push(await run(BASE));
  }
  const mediansOf = (costs: readonly JobCost[]): JobCost => ({
    seconds: median(costs.map(({ seconds }) => seconds)),
    cpuSeconds: median(costs.map(({ cpuSeconds }) => cpuSeconds)),
    peakMb: median(costs.map(({ peakMb }) => peakMb)),
  });
  return [mediansOf(own), mediansOf(base)];
}

/** How much time the harness adds to an acquire, compared with a simple loop that sends the same commands. */
export const observerEffect: Benchmark = {
  name: "observer effect",
  method:
    "4 workers, 100 jobs/s of 20 ms, no faults or proxy, 3 rounds. The peer sends the same commands for each job, in a second variant also in the same order",
  async run() {
    const ours: number[] = [];
    const bare: number[] = [];
    const asksFirst: number[] = [];
    for (let round = 0; round < ROUNDS; round += 1) {
      const result = await harnessLock([
        "--rate",
        "100/s",
        "--job-time",
        "constant(20ms)",
        "--duration",
        `${LOAD_SECONDS}s`,
      ]);
      ours.push((lockArm(result).acquire.p50Ms ?? Number.NaN) * 1e6);
      const load = { perSecond: 100, seconds: LOAD_SECONDS, holdMs: 20 };
      bare.push(await bareP50Ns(load));
      asksFirst.push(await bareP50Ns({ ...load, asksFirst: true }));
    }
    const asMs = (ns: number[]) => `${(median(ns) / 1e6).toFixed(3)} ms`;
    const against = (name: string, others: number[]): Figure => ({
      name,
      measured: asMs(ours),
      peer: `bare ioredis ${asMs(others)}`,
      ratio: median(ours.map((value, index) => value / others[index]!)),
      goal: { atMost: 1.1 },
    });
    return [against("acquire p50", bare), against("acquire p50, same order", asksFirst)];
  },
};

const REDIS_PY = "./workloads/bridges/python/redis-py-lock.py";

/** Measures how much the bridge to another language adds to the acquire latency. */
export const pythonLock: Benchmark = {
  name: "python lock",
  method:
    "redis-py's Lock, 4 workers, 100 jobs/s of 20 ms, no faults or proxy, 3 rounds. The peer calls the same function in 4 Python loops, at the same rate",
  findMissing: () => (findPythonWithRedis() === undefined ? "python3 with redis-py" : undefined),
  async run() {
    const python = findPythonWithRedis()!;
    const ours: number[] = [];
    const bare: number[] = [];
    for (let round = 0; round < ROUNDS; round += 1) {
      const load = ["--rate", "100/s", "--job-time", "constant(20ms)", "--duration", `${LOAD_SECONDS}s`];
      const result = await harnessLock([...load, "--no-control", "--lock", `${REDIS_PY}(interpreter=${python})`]);
      ours.push(lockArm(result).acquire.p50Ms ?? Number.NaN);
      bare.push(await barePythonP50Ms(python));
    }
    return [
      {
        name: "acquire p50",
        measured: `${median(ours).toFixed(3)} ms`,
        peer: `bare Python ${median(bare).toFixed(3)} ms`,
        ratio: median(ours.map((value, index) => value / bare[index]!)),
        goal: { atMost: 1.15 },
      },
    ];
  },
};

/** Measures the cost of the extra trials that run for a lock written in another language. */
export const pythonVerdict: Benchmark = {
  name: "python verdict",
  method: "Wall time of the default `harness lock` run with redis-py's Lock",
  findMissing: () => (BASE && findPythonWithRedis() ? undefined : "HOLDFAST_BENCH_BASE, and python3 with redis-py"),
  async run() {
    const args = ["lock", "--lock", `${REDIS_PY}(interpreter=${findPythonWithRedis()})`];
    const [own, base] = [await harness(".", args), await harness(".", args, 0, BASE)];
    strictEqual(own.result.status, "passed");
    return [{ ...compare("a passing run", own.seconds, "the base", base.seconds, "s", 1.3), isPeerEarlierBuild: true }];
  },
};

function barePythonP50Ms(python: string): Promise<number> {
  return withRedis(async ({ port }) => {
    const args = ["test/bench/programs/bare-loop.py", REDIS_PY, ...[100 / WORKERS, LOAD_SECONDS, 20].map(String)];
    const options = { detached: true, env: { REDIS_URL: `redis://127.0.0.1:${port}` } };
    const outputs = await Promise.all(Array.from({ length: WORKERS }, () => execa(python, args, options)));
    return median(outputs.map(({ stdout }) => Number(stdout) / 1e6));
  });
}

/**
 * Compares acquire-release cycles per second with redis-benchmark, using the same two commands and number of
 * connections.
 */
export const saturation: Benchmark = {
  name: "saturation",
  method:
    "`--rate max` with 4 warm workers, medians of 5 turns. The peers have as many cycles of SET NX PX and the release script in flight, and record nothing. Holdfast's workers combine their socket writes, bare ioredis uses auto-pipelining, and redis-benchmark writes each command separately, or pipelines 16 with `-P 16`, which is the ceiling",
  async run() {
    const ours: number[] = [];
    const peer: number[] = [];
    const pipelined: number[] = [];
    const bare: number[] = [];
    for (let turn = 0; turn < TURNS; turn += 1) {
      ours.push(await harnessCyclesPerSecond(["--lock", "set-nx"]));
      peer.push(await benchmarkCyclesPerSecond(1));
      pipelined.push(await benchmarkCyclesPerSecond(IN_FLIGHT));
      bare.push(await bareCyclesPerSecond("bare-saturation.mjs"));
    }
    const against = (others: number[]) => median(ours) / median(others);
    const perSecond = (values: number[]) => formatCycles(median(values));
    return [
      {
        name: "acquire and release",
        measured: perSecond(ours),
        peer: `redis-benchmark ${perSecond(peer)}`,
        ratio: against(peer),
        goal: { atLeast: 2 },
      },
      {
        name: "against the ceiling",
        measured: perSecond(ours),
        peer: `redis-benchmark -P 16 ${perSecond(pipelined)}`,
        ratio: against(pipelined),
        goal: { atLeast: 0.5 },
      },
      {
        name: "the same",
        measured: perSecond(ours),
        peer: `bare ioredis ${perSecond(bare)}`,
        ratio: against(bare),
        goal: { atLeast: 1 },
      },
    ];
  },
};

/** Checks that `--call` measures a user's lock at its own speed. */
export const saturationThroughCall: Benchmark = {
  name: "saturation through --call",
  method:
    "`--rate max` with 4 warm workers on a user's module, medians of 5 turns. The peer calls it in a warm loop, with equally long keys",
  async run() {
    const ours: number[] = [];
    const bare: number[] = [];
    for (let turn = 0; turn < TURNS; turn += 1) {
      ours.push(await harnessCyclesPerSecond(["--lock", AS_WRITTEN, "--call", CALL]));
      bare.push(await bareCyclesPerSecond("bare-call.mjs"));
    }
    return [
      {
        name: "acquire and release",
        measured: formatCycles(median(ours)),
        peer: `bare loop ${formatCycles(median(bare))}`,
        ratio: median(ours) / median(bare),
        goal: { atLeast: 0.9 },
      },
    ];
  },
};

const formatCycles = (perSecond: number): string => `${Math.round(perSecond).toLocaleString("en")} cycles/s`;

async function harnessCyclesPerSecond(lock: string[]): Promise<number> {
  const result = await harnessLock(["--rate", "max", "--duration", `${SATURATION_SECONDS}s`, ...lock]);
  return lockArm(result).cyclesPerSecond ?? Number.NaN;
}

/** Checks that the reported acquire latency is that of the lock, and not Holdfast's overhead. */
export const acquireTail: Benchmark = {
  name: "acquire latency",
  method:
    "The latency benchmark of `harness lock --faults none`: 4 workers, 300 acquires/s, 3 runs. The peer is 4 warm ioredis processes on the same schedule",
  async run() {
    const runs = [];
    for (let round = 0; round < ROUNDS; round += 1) {
      const [ours] = (await harnessLock(["--no-control", "--job-time", "20ms"])).latency!;
      runs.push({ ours: ours!.acquire, bare: await bareLatency(ours!.perSecond) });
    }
    return (["p99", "p50"] as const).map((name) => {
      const [ours, bare] = (["ours", "bare"] as const).map((side) =>
        median(runs.map((run) => run[side][`${name}Ms`]!)),
      );
      return {
        name: `acquire ${name}`,
        measured: `${ours!.toFixed(2)} ms`,
        peer: `bare ioredis ${bare!.toFixed(2)} ms`,
        ratio: ours! / bare!,
        goal: { atMost: 1.5 },
      };
    });
  },
};

function bareLatency(perSecond: number): Promise<Latency> {
  return withRedis(async ({ port }) => {
    const startMs = Date.now() + 3_000;
    const start = (worker: number) => {
      const args = [port, startMs + (1_000 * worker) / perSecond, perSecond / WORKERS, sized(7, 1)].map(String);
      return execa(process.execPath, ["test/bench/programs/bare-acquire.mjs", ...args], { detached: true });
    };
    const outputs = await Promise.all(Array.from({ length: WORKERS }, (_, worker) => start(worker)));
    return summariseLatencies(outputs.flatMap(({ stdout }) => JSON.parse(stdout)));
  });
}

export async function harnessLock(args: string[]): Promise<LockResult> {
  const out = mkdtempSync(join(tmpdir(), "holdfast-bench-out-"));
  try {
    const common = [
      "--workers",
      String(WORKERS),
      "--faults",
      "none",
      "--rounds",
      "1",
      "--json",
      "--quiet",
      "--out",
      out,
    ];
    const command = ["dist/harness/cli/bin.js", "lock", ...common, ...args];
    const { stdout, stderr, exitCode } = await execa(process.execPath, command, { reject: false });
    // On a busy machine the verdict may be UNKNOWN (exit code 2), but the result still contains the measurements.
    if (exitCode !== 0 && exitCode !== 2) throw new Error(`harness lock ended with ${exitCode}: ${stderr}`);
    return lockResultSchema.parse(JSON.parse(stdout));
  } finally {
    rmSync(out, { recursive: true, force: true });
  }
}

export function lockArm({ arms }: LockResult) {
  const arm = arms.find(({ role }) => role === "lock");
  if (!arm) throw new Error("the result has no lock arm");
  return arm;
}

interface BareLoad {
  perSecond: number;
  seconds: number;
  holdMs: number;
  /** If true, workers request their next job before they acquire the lock. */
  asksFirst?: boolean;
}

function bareP50Ns({ perSecond, seconds, holdMs, asksFirst = false }: BareLoad): Promise<number> {
  return withRedis(({ port }) =>
    withRedis(async ({ port: effectsPort }) => {
      // Linux shares CPU time between sessions first. Each process of a harness run has its own session, so the bare
      // loop's do too.
      const start = (...args: (string | number)[]) =>
        execa(process.execPath, ["test/bench/programs/bare-loop.mjs", ...args.map(String)], { detached: true });
      const producer = start("producer", port, perSecond, seconds, WORKERS);
      await once(producer.stdout, "data");
      const workers = Array.from({ length: WORKERS }, (_, index) =>
        start("worker", port, effectsPort, index, holdMs, ...(asksFirst ? ["asks-first"] : [])),
      );
      const [, ...outputs] = await Promise.all([producer, ...workers]);
      return median(outputs.filter(({ stdout }) => stdout !== "").map(({ stdout }) => Number(stdout)));
    }),
  );
}

function bareCyclesPerSecond(program: string): Promise<number> {
  return withRedis(async ({ port }) => {
    const args = [
      `test/bench/programs/${program}`,
      String(port),
      String(IN_FLIGHT),
      String(SATURATION_SECONDS),
      String(WARM_UP_SECONDS),
    ];
    // Each process gets a session of its own, as Holdfast's workers do, because Linux shares CPU time between sessions
    // first.
    const start = () => execa(process.execPath, args, { detached: true });
    const outputs = await Promise.all(Array.from({ length: WORKERS }, start));
    return outputs.reduce((sum, { stdout }) => sum + Number(stdout), 0);
  });
}

const RELEASE = 'if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) else return 0 end';

function benchmarkCyclesPerSecond(pipeline: number): Promise<number> {
  return withRedis(async ({ port }, { benchmark, env }) => {
    if (!benchmark) throw new Error("this Redis comes without redis-benchmark");
    const requestsPerSecond = async (command: string[]) => {
      const common = [
        "-p",
        String(port),
        "-c",
        String((WORKERS * IN_FLIGHT) / pipeline),
        "-P",
        String(pipeline),
        "-n",
        sized("150000", "2000"),
        "-r",
        "1000000",
        "--csv",
      ];
      const { stdout } = await execa(benchmark, [...common, ...command], { env });
      const row = stdout.trim().split("\n").at(-1) ?? "";
      return Number(row.split('","')[1]);
    };
    const acquire = await requestsPerSecond(["SET", "lock:__rand_int__", "token", "NX", "PX", "15000"]);
    const release = await requestsPerSecond(["EVAL", RELEASE, "1", "lock:__rand_int__", "token"]);
    return 1 / (1 / acquire + 1 / release);
  });
}
