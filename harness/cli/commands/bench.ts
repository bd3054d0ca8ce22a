import { BenchServers, benchmarkRegistry, chooseBenchmarks } from "../../commands/bench/benchmarks.ts";
import { type BenchPlan, type MicroBenchmark, runMicroBenchmarks } from "../../commands/bench/run-benchmarks.ts";
import { benchOptions } from "../../commands/config/command-options.ts";
import { commonOptions } from "../../commands/config/common-options.ts";
import { resolveOptionPath } from "../../commands/config/config-file.ts";
import type { CommandIo } from "../../commands/io.ts";
import {
  type CommandRequestContext,
  type ResolvedCommandOptions,
  resolveCommandOptions,
} from "../../commands/request.ts";
import { recordRun, reportRun } from "../../commands/run.ts";
import { type ResolvedOptions, shellQuote } from "../../core/config/option.ts";
import type { Benchmark, BenchResult } from "../../results/bench-schema.ts";
import { serializePlan } from "../../results/store.ts";
import { defineCommand } from "../command.ts";

const benchTable = { ...benchOptions, ...commonOptions } as const;

type BenchFlags = ResolvedOptions<typeof benchTable>;

export const command = defineCommand({
  name: "bench",
  positionals: [
    {
      name: "NAME",
      summary: "Names of benchmarks, or name prefixes, such as lock or crdt/document. Default: all",
      many: true,
    },
  ],
  options: benchTable,
  examples: [
    { command: "bench clock measure", does: "measures Holdfast's clock and latency histogram, in a few seconds" },
    {
      command: "bench lock/set-nx lock/redlock --json > bench.json",
      does: "compares two locks with the plain Redis commands",
    },
  ],
  async run({ options, positionals, file }, io) {
    const request = await makeBenchRequest(options, positionals, { cwd: io.cwd, argv: io.argv, file });
    if (options.values.dryRun) {
      const chosen = chooseBenchmarks(benchmarkRegistry(new BenchServers()), request.names);
      const text = chosen.map(({ name, summary }) => `${name}: ${summary}\n`).join("");
      io.stdout(request.json ? serializePlan(benchPlan(request, chosen)) : text);
      return 0;
    }
    return await runBench(request, io);
  },
});

/** The checked options of `harness bench`. */
interface BenchRequest extends ResolvedCommandOptions {
  /** The names that the user gave. Empty: all benchmarks except those of npm packages. */
  names: readonly string[];
  measurement: BenchPlan;
  redisBin: string | undefined;
}

/** Checks the options. Starts nothing. @throws UsageError */
async function makeBenchRequest(
  options: BenchFlags,
  names: readonly string[],
  context: CommandRequestContext,
): Promise<BenchRequest> {
  const { values, origins } = options;
  const words = ["bench", ...names.map(shellQuote)].join(" ");
  const request = await resolveCommandOptions(words, benchTable, options, context);
  return {
    ...request,
    config: names.length === 0 ? request.config : { ...request.config, names },
    names,
    measurement: { rounds: values.rounds, timeMs: values.time },
    redisBin: resolveOptionPath(values.redisBin, origins.redisBin, context),
  };
}

/** Runs benchmarks in turns, stores the result, and makes the reports. Returns the exit code. */
async function runBench(request: BenchRequest, io: CommandIo): Promise<number> {
  const recorded = await recordRun({ kind: "bench", request, io }, async (run) => {
    const servers = new BenchServers(run, request.redisBin);
    const chosen = chooseBenchmarks(benchmarkRegistry(servers), request.names);
    const { rounds, timeMs } = request.measurement;
    const startedMs = performance.now();
    const resultOf = (benchmarks: Benchmark[], interrupted: string | undefined): BenchResult => ({
      schema: "harness.result/1",
      kind: "bench",
      ...run.envelope(),
      status: interrupted === undefined ? "passed" : "interrupted",
      statusReason: interrupted ?? "Everything was measured. Compare ratios, not absolute times, between machines.",
      seed: 0,
      config: request.config,
      replay: request.replay,
      findings: [],
      benchmarks,
      warnings: [],
    });
    const begin = (figures: () => Benchmark[]) => {
      if (run.hasBegun) return;
      run.folder.writePlan(benchPlan(request, chosen));
      run.begin((reason) => resultOf(figures(), reason));
    };
    try {
      const { benchmarks, warnings } = await runMicroBenchmarks(chosen, {
        ...request.measurement,
        signal: io.signal,
        onProgress({ name, round }, figures) {
          // If a benchmark cannot run, the preparation refuses it. So the folder of the run is made only now.
          begin(figures);
          run.showAndSave({
            phase: `${round === 0 ? "warm-up" : `round ${round} of ${rounds}`}, ${name}`,
            elapsedMs: performance.now() - startedMs,
            totalMs: chosen.length * timeMs * (rounds + 1),
          });
        },
      });
      begin(() => benchmarks);
      const interrupted = run.interruption() && "The run was interrupted, so some rounds are missing.";
      return { ...resultOf(benchmarks, interrupted), warnings };
    } finally {
      await servers.close();
    }
  });
  return await reportRun(recorded, request, io);
}

/** The plan, for --dry-run --json and for plan.json. */
function benchPlan({ measurement }: BenchRequest, chosen: readonly MicroBenchmark[]): object {
  return { schema: "harness.plan/1", kind: "bench", names: chosen.map(({ name }) => name), ...measurement };
}
