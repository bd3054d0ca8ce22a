import { resolve } from "node:path";
import { setTimeout } from "node:timers/promises";
import { execa } from "execa";
import { resolveDistFile } from "../../../harness/core/folders.ts";
import type { ConvergeResult } from "../../../harness/results/converge-schema.ts";
import { crdtRegistry } from "../../../workloads/crdts/registry.ts";
import { bundleProgram } from "../../bundle.ts";
import { type Benchmark, type Figure, median } from "../figure.ts";
import { isShort, sized } from "../size.ts";
import type { Shrunk } from "./shrink-program.ts";

/**
 * A virtual machine's speed varies by a third from one second to the next. Short time slices expose all sides to this
 * equally.
 */
const TURN_MS = 250;
const SECONDS_EACH = 35;
/** The JIT compiler is still busy in the first seconds, and a single-threaded campaign leaves it a core of its own. */
const WARM_UP_SECONDS = 5;

const YJS_APPLICATION = "./test/fixtures/converge/apps/board.mjs";
const YJS_DEVICES = "./test/fixtures/converge/devices/board.mjs";

/** The path of a built checkout to use as the baseline. */
const BASE = process.env.HOLDFAST_BENCH_BASE;

export const convergeEvents: Benchmark = {
  name: "converge: events",
  method: "`harness converge --crdt document` on one thread, median of 3 runs",
  run: async () => [await measureEvents("document", "document", 60_000, 0.8)],
};

export const convergeYjs: Benchmark = {
  name: "converge: Yjs",
  method: "`harness converge` on a Yjs application of `defineReplicas`, on one thread, median of 3 runs",
  run: async () => [await measureEvents("a Yjs application", YJS_APPLICATION, 1_500, 0.9)],
};

export const convergeDevices: Benchmark = {
  name: "converge: devices",
  method:
    "The same schedules of a board on Yjs with and without `environment`, and the events per second of devices, on one thread, median of 3 runs",
  async run() {
    const limits = ["--seed", "1", "--threads", "1", "--schedules", String(sized(1_500, 30))];
    const measureMs = async (crdt: string) => (await harness("--crdt", crdt, ...limits)).crdts[0]!.elapsedMs;
    const rounds: number[][] = [];
    while (rounds.length < sized(3, 1)) rounds.push([await measureMs(YJS_DEVICES), await measureMs(YJS_APPLICATION)]);
    const [devicesMs = 0, modulesMs = 0] = [0, 1].map((side) => median(rounds.map((round) => round[side]!)));
    const [measured, peer] = [`${Math.round(devicesMs)} ms`, `only modules ${Math.round(modulesMs)} ms`];
    return [
      { name: "a board on Yjs with devices", measured, peer, ratio: devicesMs / modulesMs, goal: { atMost: 2 } },
      await measureEvents("devices with Yjs", YJS_DEVICES, 1_500, 0.85),
      await measureEvents("devices with fetch", "./examples/sync-push-pull/replicas.js(fixed=true)", 600, 0.85),
      await measureEvents("devices with a WebSocket", "./examples/sync-websocket/replicas.js(fixed=true)", 600, 0.85),
    ];
  },
};

async function measureEvents(name: string, crdt: string, schedules: number, atLeast: number): Promise<Figure> {
  const [own, ...args] = commandOf(
    "--crdt",
    crdt,
    "--seed",
    "1",
    "--threads",
    "1",
    "--schedules",
    String(sized(schedules, 100)),
  );
  const builds = [own!, ...(BASE ? [resolve(BASE, "bin/harness.js")] : [])].map((bin) => ({
    bin,
    speeds: [] as number[],
  }));
  for (let round = 0; round < sized(3, 1); round++) {
    for (const { bin, speeds } of builds) {
      const [run] = (JSON.parse((await execa(process.execPath, [bin, ...args])).stdout) as ConvergeResult).crdts;
      speeds.push(Math.round((1_000 * run!.events) / run!.elapsedMs));
    }
  }
  const [head = 0, base] = builds.map(({ speeds }) => median(speeds));
  const figure = { name: `events of ${name}`, measured: `${head.toLocaleString("en")}/s` };
  if (base === undefined) return figure;
  return {
    ...figure,
    peer: `base ${base.toLocaleString("en")}/s`,
    ratio: head / base,
    goal: { atLeast },
    isPeerEarlierBuild: true,
  };
}

export const convergeThreads: Benchmark = {
  name: "converge: threads",
  method: `Schedules relative to one thread, in interleaved slices of ${TURN_MS} ms for ${SECONDS_EACH} s each, without the first ${WARM_UP_SECONDS} s`,
  async run() {
    const warmUp = isShort ? { one: 0, threads: 0, processes: 0 } : await schedulesInTurns(WARM_UP_SECONDS);
    const all = await schedulesInTurns(SECONDS_EACH);
    const ratio = (side: keyof typeof all) => (all[side] - warmUp[side]) / (all.one - warmUp.one);
    return [
      {
        name: "two threads",
        measured: `${ratio("threads").toFixed(2)} x`,
        peer: `one thread 1 x (two processes ${ratio("processes").toFixed(2)} x)`,
        ratio: ratio("threads"),
        goal: { atLeast: 1.8 },
      },
    ];
  },
};

async function schedulesInTurns(secondsEach: number) {
  const sides = [[campaign("1")], [campaign("2")], [campaign("1"), campaign("1")]];
  // With `--short`, campaigns run to completion, because on a busy machine a time slice might end before the first
  // schedule.
  if (!isShort) await runInTurns(sides, secondsEach);
  const [one, threads, processes] = (await Promise.all(sides.map(schedulesOf))) as [number, number, number];
  return { one, threads, processes };
}

async function runInTurns(sides: readonly Campaign[][], secondsEach: number): Promise<void> {
  signal(sides.flat(), "SIGSTOP");
  for (let spentMs = 0; spentMs < secondsEach * 1_000; spentMs += TURN_MS) {
    for (const side of sides) {
      signal(side, "SIGCONT");
      await setTimeout(TURN_MS);
      signal(side, "SIGSTOP");
    }
  }
  signal(sides.flat(), "SIGINT");
  signal(sides.flat(), "SIGCONT");
}

/** Without `--short`, a campaign runs until the benchmark interrupts it. */
const LENGTH = sized(["--time", "10m"], ["--schedules", "50"]);

/**
 * Starts a campaign. If the benchmark exits first, the campaign may be suspended, and only SIGKILL ends a suspended
 * process.
 */
const campaign = (threads: string) =>
  execa(process.execPath, commandOf(...LENGTH, "--seed", "1", "--ops", "20", "--threads", threads), {
    reject: false,
    killSignal: "SIGKILL",
  });

type Campaign = ReturnType<typeof campaign>;

function signal(campaigns: readonly Campaign[], name: NodeJS.Signals): void {
  for (const each of campaigns) each.kill(name);
}

async function schedulesOf(campaigns: readonly Campaign[]): Promise<number> {
  const ended = await Promise.all(campaigns);
  // On a busy machine, the warm-up can end before a campaign has started. Such a campaign has run no schedules and has
  // no output.
  const begun = ended.filter(
    ({ stdout, signal, exitCode }) => stdout !== "" || (signal !== "SIGINT" && exitCode !== 130),
  );
  return sum(begun.map(({ stdout }) => (JSON.parse(stdout) as ConvergeResult).crdts[0]!.schedules));
}

const sum = (numbers: readonly number[]): number => numbers.reduce((total, number) => total + number, 0);

export const convergeZoo: Benchmark = {
  name: "converge: zoo",
  method: "`harness converge --zoo` on two threads, median of 3 runs",
  async run() {
    const runs: ConvergeResult[] = [];
    for (const seed of sized(["1", "2", "3"], ["1"]))
      runs.push(
        await harness("--zoo", ...sized([], ["--crdt", "broken/wall-clock-lww"]), "--threads", "2", "--seed", seed),
      );
    const seconds = median(runs.map(({ durationMs }) => durationMs / 1_000));
    const killed = Math.min(...runs.map(({ crdts }) => crdts.filter(({ mutant }) => mutant?.killed).length));
    const all = runs[0]!.crdts.length;
    return [
      {
        name: "all broken CRDTs",
        measured: `${seconds.toFixed(1)} s`,
      },
      { name: "found", measured: `${killed} of ${all}` },
    ];
  },
};

export const convergeExhaustive: Benchmark = {
  name: "converge: exhaustive",
  method: "`harness converge --exhaustive --depth 5` on two threads",
  async run() {
    const { crdts } = await harness("--exhaustive", "--depth", sized("5", "2"), "--threads", "2");
    const [crdt] = crdts;
    const seconds = crdt!.elapsedMs / 1_000;
    const schedules = crdt!.schedules.toLocaleString("en");
    return [
      {
        name: `${schedules} schedules${crdt!.exhaustive!.exhausted ? "" : ", not exhausted"}`,
        measured: `${seconds.toFixed(1)} s`,
      },
    ];
  },
};

export const convergeShrink: Benchmark = {
  name: "converge: shrinking",
  method: "CPU time for a counterexample of 60 events, of each broken variant of a correct CRDT",
  async run() {
    const program = await bundleProgram("test/bench/converge/shrink-program.ts");
    const refs = crdtRegistry
      .filter(({ family }) => family === "broken")
      .slice(0, sized(undefined, 2))
      .map(({ name, module }) => ({ name, path: resolveDistFile(`workloads/${module}.js`) }));
    const { stdout } = await execa(process.execPath, [program, JSON.stringify(refs)]);
    const shrunk = JSON.parse(stdout) as Shrunk[];
    const slowest = shrunk.toSorted((a, b) => b.cpuMs - a.cpuMs)[0]!;
    const middle = median(shrunk.map(({ cpuMs }) => cpuMs));
    return [
      {
        name: "median",
        measured: `${middle.toFixed(0)} ms`,
      },
      {
        name: "slowest",
        measured: `${slowest.cpuMs.toFixed(0)} ms (${slowest.name})`,
      },
    ];
  },
};

const MEMORY_SCHEDULES = sized(1_000_000, 1_000);

export const convergeMemory: Benchmark = {
  name: "converge: memory",
  method: `The heap after garbage collection, extrapolated from ${MEMORY_SCHEDULES.toLocaleString("en")} warm schedules`,
  async run() {
    const program = await bundleProgram("test/bench/converge/memory-program.ts");
    const measureGrowth = async (inSchedules: number, schedules: number, ...file: string[]) => {
      const { stdout } = await execa(process.execPath, ["--expose-gc", program, String(schedules), ...file]);
      return `${((slope(JSON.parse(stdout) as number[]) * 10 * inSchedules) / schedules).toFixed(2)} MB`;
    };
    const board = resolve("test/fixtures/converge/apps/board.mjs");
    return [
      { name: "growth in 10,000,000 schedules", measured: await measureGrowth(10_000_000, MEMORY_SCHEDULES) },
      {
        name: "defineReplicas on Yjs, growth in 20,000 schedules",
        measured: await measureGrowth(20_000, sized(20_000, 100), board),
      },
      {
        name: "devices with storage and fetch, growth in 5,000 schedules",
        measured: await measureGrowth(5_000, sized(5_000, 20), resolve("examples/sync-push-pull/replicas.js")),
      },
    ];
  },
};

/** Returns the slope of the least-squares line through the values, per step. */
function slope(values: readonly number[]): number {
  const middle = (values.length - 1) / 2;
  const mean = values.reduce((sum, value) => sum + value, 0) / values.length;
  const rise = values.reduce((sum, value, at) => sum + (at - middle) * (value - mean), 0);
  return rise / values.reduce((sum, _, at) => sum + (at - middle) ** 2, 0);
}

function commandOf(...args: string[]): string[] {
  const out = ["--json", "--quiet", "--reporter", "html", "--out", "node_modules/.cache/holdfast-bench/results"];
  return [resolveDistFile("harness/cli/bin.js"), "converge", ...args, ...out];
}

async function harness(...args: string[]): Promise<ConvergeResult> {
  const { stdout } = await execa(process.execPath, commandOf(...args));
  return JSON.parse(stdout) as ConvergeResult;
}
