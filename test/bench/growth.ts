// How the processor time of a command grows when its input is ten times as large. Linear growth is at most 10.
import { ok, strictEqual } from "node:assert";
import { once } from "node:events";
import { mkdtempDisposable, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { execa, type Options, type ResultPromise } from "execa";
import { freePort } from "../../harness/core/ports.ts";
import { type Benchmark, type Figure, median } from "./figure.ts";
import { withRedis } from "./redis.ts";
import { compare } from "./scenarios.ts";
import { childrenMs, harness } from "./simulation.ts";
import { sized } from "./size.ts";
import { RETRIED_RECEIPTS } from "./worker-kill.ts";

const RUNS = sized(3, 1);
const FACTOR = 10;
const BIN = resolve("dist/harness/cli/bin.js");
const ROUNDS_ONLY = ["--no-control", "--skip-tests=plain-handler,trials,search,leaks,benchmarks"];

/** Processor seconds, by the name of what was measured. */
type Costs = Record<string, number>;

/** Alternates between the two sizes, so that a change in the machine's speed affects both. */
async function measureGrowth(
  small: number,
  unit: string,
  measure: (size: number) => Promise<Costs>,
): Promise<Figure[]> {
  const large = FACTOR * small;
  const ofSmall: Costs[] = [];
  const ofLarge: Costs[] = [];
  for (let run = 0; run < RUNS; run += 1) {
    ofSmall.push(await measure(small));
    ofLarge.push(await measure(large));
  }
  const describe = (size: number): string => `${size.toLocaleString("en")} ${unit}`;
  return Object.keys(ofSmall[0]!).map((name) => {
    const medianOf = (costs: readonly Costs[]): number => median(costs.map((cost) => cost[name]!));
    return compare(`${name}, ${describe(large)}`, medianOf(ofLarge), describe(small), medianOf(ofSmall), "s", FACTOR);
  });
}

/** Returns the processor time of the child processes that exit during `action`. */
async function measureCpuSeconds(action: () => Promise<unknown>): Promise<number> {
  const beforeMs = childrenMs();
  await action();
  return (childrenMs() - beforeMs) / 1_000;
}

/** Starts a harness command. It rejects unless the exit code is 0. */
const start = (args: readonly (string | number)[], options: Options = {}): ResultPromise =>
  execa(process.execPath, [BIN, ...args.map(String)], options);

/** Stops a command that runs until a signal, and returns the processor time of its whole life. */
function stopAndMeasure(command: ResultPromise): Promise<number> {
  return measureCpuSeconds(() => {
    command.kill();
    return command;
  });
}

const makeFolder = () => mkdtempDisposable(join(tmpdir(), "holdfast-bench-"));

const workerTest: Benchmark = {
  name: "growth: worker test",
  method: "Processor time of the whole worker test, for a BullMQ job that sends separate INSERTs. Medians of 3",
  installsPackages: true,
  run: () =>
    measureGrowth(100, "INSERTs", async (lineCount) => {
      const database = ["--postgres", "import-lines.sql", "--env", `LINE_COUNT=${lineCount}`];
      const args = ["app", ...RETRIED_RECEIPTS, ...database, "--", "node import-lines.mjs"];
      const { result, cpuMs } = await harness(resolve("test/bench/programs"), args);
      strictEqual(result.status, "passed", result.statusReason);
      return { app: cpuMs / 1_000 };
    }),
};

const proxy: Benchmark = {
  name: "growth: proxy",
  method: "Processor time of `harness proxy`, while it forwards the SETs of redis-benchmark. Medians of 3",
  run: () =>
    withRedis(async (server, redis) => {
      ok(redis.benchmark, "redis-benchmark is not installed");
      const { benchmark } = redis;
      await using folder = await makeFolder();
      const file = join(folder.path, "proxies.json");
      return await measureGrowth(sized(50_000, 500), "commands", async (commands) => {
        const port = await freePort();
        const proxies = [{ name: "redis", listen: `127.0.0.1:${port}`, upstream: `127.0.0.1:${server.port}` }];
        await writeFile(file, JSON.stringify(proxies));
        const running = start(["proxy", "--port", 0, "--proxies", file], { reject: false });
        await Promise.race([once(running.stdout!, "data"), running]);
        await execa(benchmark, ["-p", `${port}`, "-n", `${commands}`, "-t", "set", "-q"], { env: redis.env });
        return { proxy: await stopAndMeasure(running) };
      });
    }),
};

const agent: Benchmark = {
  name: "growth: agent",
  method: "Processor time of one `harness agent`, and of the `harness converge` that gives it shards. Medians of 3",
  run: () =>
    withRedis(async (server) => {
      const url = `redis://127.0.0.1:${server.port}`;
      await using folder = await makeFolder();
      return await measureGrowth(sized(10_000, 50), "schedules", async (schedules) => {
        const running = start(["agent", "--redis", url, "--threads", 1], { reject: false });
        const search = ["converge", "--agents", url, "--schedules", schedules, "--seed", 1, "--out", folder.path];
        const converge = await measureCpuSeconds(() => start(search));
        return { converge, agent: await stopAndMeasure(running) };
      });
    }),
};

const remoteWorkers: Benchmark = {
  name: "growth: remote workers",
  method: "Processor time of `harness lock` and `harness worker`, with two local and two remote workers. Medians of 3",
  async run() {
    await using folder = await makeFolder();
    const options = { cwd: folder.path, env: { HARNESS_JOIN_TOKEN: "token-of-this-benchmark" } };
    const seconds = sized(10, 1);
    return await measureGrowth(20 * seconds, "jobs", async (jobs) => {
      const port = await freePort();
      const remote = ["--workers", 4, "--remote-workers", 2, "--join-host", "127.0.0.1", "--join-port", port];
      const run = () =>
        Promise.all([
          start(["lock", ...remote, ...describeLoad(jobs, seconds)], options),
          start(["worker", "--join", `127.0.0.1:${port}`, "--slots", 2], options),
        ]);
      return { "lock and worker": await measureCpuSeconds(run) };
    });
  },
};

const longRun: Benchmark = {
  name: "growth: long run",
  method: "Processor time of a two-minute `harness lock`, and of `report` and `check` on its result. Medians of 3",
  async run() {
    await using folder = await makeFolder();
    const measure = (args: readonly string[]) => measureCpuSeconds(() => start(args, { cwd: folder.path }));
    const seconds = sized(120, 1);
    return await measureGrowth(20 * seconds, "jobs", async (jobs) => ({
      lock: await measure(["lock", ...describeLoad(jobs, seconds)]),
      report: await measure(["report"]),
      check: await measureCpuSeconds(async () => {
        const { exitCode, all } = await start(["check"], { cwd: folder.path, reject: false, all: true });
        // A long run keeps the history of only its last round, so `check` is UNKNOWN about the others.
        strictEqual(exitCode, sized(2, 0), String(all));
      }),
    }));
  },
};

const trend: Benchmark = {
  name: "growth: trend",
  method: "Processor time of `harness compare`, on the HTML reports of separate lock runs. Medians of 3",
  async run() {
    await using folder = await makeFolder();
    const options = { cwd: folder.path };
    const fewest = 3;
    const reports: string[] = [];
    for (let night = 0; night < FACTOR * fewest; night += 1) {
      await start(["lock", "--workers", 1, ...describeLoad(100, 1), "--rounds", 1, "--out", `night-${night}`], options);
      reports.push(`night-${night}/latest/report.html`);
    }
    return await measureGrowth(fewest, "reports", async (count) => ({
      compare: await measureCpuSeconds(async () => {
        const { stdout } = await start(["compare", ...reports.slice(-count), "--json"], { ...options, reject: false });
        // The timings of such short runs are noise, so any verdict will do.
        ok(JSON.parse(String(stdout)).status);
      }),
    }));
  },
};

/** Options for short jobs without faults, so that the cost is Holdfast's own. */
function describeLoad(jobs: number, seconds: number): string[] {
  const load = ["--rate", `${jobs / seconds}/s`, "--duration", `${seconds}s`, "--job-time", "constant(5ms)"];
  return [...load, "--faults", "none", "--seed", "1", ...ROUNDS_ONLY];
}

export const growth: readonly Benchmark[] = [workerTest, proxy, agent, remoteWorkers, longRun, trend];
