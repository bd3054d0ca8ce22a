import { agentOptions } from "../../agents/options.ts";
import { LOCK_SEARCH_FAULTS } from "../../contracts/command-fault.ts";
import { COMMAND_FAULTS, describeRenamedFault } from "../../contracts/search-faults.ts";
import {
  durationParser,
  flag,
  integerParser,
  listOption,
  type OptionTable,
  type OptionValueParser,
  oneOf,
  option,
  seedParser,
  shardParser,
  stringParser,
} from "../../core/config/option.ts";
import { UnitError } from "../../core/config/units.ts";
import { lockOptions } from "../../lock/options.ts";

const verdict = "Verdict";
const runs = "Interleaved runs";

/** A metric's regression threshold, as a fraction: 0.1 for `acquire.p99=10`. */
export interface MetricThreshold {
  metric: string;
  share: number;
}

const metricThreshold: OptionValueParser<MetricThreshold> = {
  argument: "METRIC=PCT",
  parse(written) {
    const [, metric = "", percent = ""] = /^\s*([\w.]+)\s*=\s*(\d+(?:\.\d+)?)\s*%?\s*$/.exec(written) ?? [];
    if (metric === "")
      throw new UnitError(`"${written}" is not a valid threshold; use a value such as acquire.p99=15, in percent.`);
    if (Number(percent) <= 0) throw new UnitError(`${written}: a threshold must be greater than 0.`);
    return { metric, share: Number(percent) / 100 };
  },
};

/** Options of `harness compare`. */
export const compareOptions = {
  threshold: listOption({
    group: verdict,
    type: metricThreshold,
    inFile: { key: "thresholds", map: true },
    whenAbsent:
      "with --run, 5%, or 10% for p90, p99, commands and knee. For stored results, see docs/reference/results.md",
    examples: ["p99=15", "acquire.p50=8"],
    summary:
      "Raises or lowers the slowdown, in percent, above which a metric fails. For harness converge, schedules=N sets the threshold for schedules per second",
  }),
  allowInconclusive: flag({ group: verdict, summary: "Exit with code 0 instead of 2 if the result is inconclusive" }),
  strict: flag({
    group: verdict,
    summary: "For stored results: unclear raw timings also make the result inconclusive",
  }),
  force: flag({ group: verdict, summary: "Compare even if the load, the faults or the versions differ" }),
  gateUnpaired: flag({
    group: verdict,
    summary: "Also compare the raw timings of two stored results. Use this only on a dedicated machine",
  }),

  settle: option({
    group: runs,
    type: stringParser("DIR"),
    examples: ["../base"],
    summary: "If two stored results are unclear, run both again, interleaved: the base in DIR, and the head here",
  }),
  run: flag({
    group: runs,
    summary: "Run BASE and HEAD now, interleaved. This detects smaller slowdowns than comparing stored results",
  }),
  calibrate: flag({
    group: runs,
    summary: "Compare BASE with itself, to measure this machine's noise and suggest thresholds",
  }),
  common: option({
    group: runs,
    type: stringParser("OPTIONS"),
    examples: ["'lock --rate 600 --faults none'", "'converge --crdt document'"],
    summary: "Options for both sides",
  }),
  pairs: option({
    group: runs,
    type: integerParser({ max: 1_000 }),
    default: "12",
    summary: "Number of rounds that BASE and HEAD each run. The first pair is a warm-up, unless there is only one",
  }),
  round: option({
    group: runs,
    type: durationParser(),
    whenAbsent: "5s for lock, 2s for converge, 100ms for each benchmark",
    summary: "How long one round takes",
  }),
  seed: option({
    group: runs,
    type: seedParser,
    whenAbsent: "random",
    summary: "Random seed. In each pair of rounds, BASE and HEAD use the same seed",
  }),
} as const satisfies OptionTable;

const group = "Measurement";

/** Options of `harness bench`. */
export const benchOptions = {
  time: option({ group, type: durationParser(), default: "100ms", summary: "Time for each benchmark in each round" }),
  rounds: option({
    group,
    type: integerParser({ max: 1_000 }),
    default: "10",
    summary: "Number of times that each benchmark is repeated",
  }),
  redisBin: lockOptions.redisBin,
} as const;

const searchFaultParser = oneOf("none", ...COMMAND_FAULTS);

/** Options of `harness explore`. */
export const exploreOptions = {
  lock: option({
    group: "Search",
    type: stringParser("NAME|FILE"),
    default: "set-nx",
    examples: ["set-nx", "./my-lock.ts"],
    summary: "The lock to test: a name, or a module of your own",
  }),
  call: { ...lockOptions.call, group: "Search" },
  renews: { ...lockOptions.renews, group: "Search" },
  check: { ...lockOptions.check, group: "Search" },
  time: option({
    group: "Search",
    type: durationParser(),
    default: "10s",
    summary:
      "CPU time for the search, summed over all cores. By default, a lock gets at least 500 schedules, even if that takes longer",
  }),
  schedules: option({
    group: "Search",
    type: integerParser({ max: 100_000_000 }),
    whenAbsent: "as many as fit into --time",
    summary:
      "Number of schedules. With the same seed, the findings are the same on any machine. For a lock, a fixed set always runs",
  }),
  cores: option({
    alias: "threads",
    group: "Search",
    type: integerParser({ max: 256 }),
    whenAbsent: "one per core, if the search is long enough",
    summary: "Number of processes that run schedules",
  }),
  seed: option({ group: "Search", type: seedParser, whenAbsent: "random", summary: "Seed for all random choices" }),
  faults: listOption({
    group: "Search",
    type: {
      ...searchFaultParser,
      argument: "NAME",
      parse(text) {
        const renamed = describeRenamedFault(text.trim());
        if (renamed) throw new UnitError(`${renamed}.`);
        return searchFaultParser.parse(text);
      },
    },
    whenAbsent: "the faults that the simulation lists, or else all",
    summary: "For a simulation: the faults to inject at its commands",
  }),
  skipFaults: listOption({
    group: "Search",
    type: { ...oneOf(...LOCK_SEARCH_FAULTS), argument: "NAME" },
    examples: ["worker-clock"],
    summary: "For a lock: faults to skip, because it need not survive them. The verdict lists them",
  }),
  shard: option({
    group: "Search",
    type: shardParser,
    examples: ["2/5"],
    summary: "For simulations: split each search into n shards, and run one. Combine the results with harness merge",
  }),
  ...agentOptions,
} as const;

const tested = "Under test";
const course = "Course";

/** Options of `harness matrix`. */
export const matrixOptions = {
  lock: listOption({
    group: tested,
    type: stringParser("NAME|FILE"),
    whenAbsent: "all built-in locks",
    examples: ["set-nx", "./my-lock.ts"],
    summary: "The lock to test: a name, or a module of your own",
  }),
  call: { ...lockOptions.call, group: tested },
  renews: { ...lockOptions.renews, group: tested },
  scenario: listOption({
    variable: "HARNESS_MATRIX_CASE",
    group: tested,
    type: stringParser("NAME"),
    whenAbsent: "every case",
    examples: ["slow-job", "pause-after-grant"],
    summary: "The matrix case to run",
  }),
  selfTest: flag({
    group: tested,
    summary: "Test Holdfast's own checks: they must detect the deliberately broken locks, and pass the correct ones",
  }),
  repeat: option({
    group: course,
    type: integerParser({ max: 1_000 }),
    default: "1",
    summary: "How often each cell runs",
  }),
  seed: option({ group: course, type: seedParser, whenAbsent: "random", summary: "Random seed for the plans" }),
  sideBySide: option({
    group: course,
    type: integerParser({ max: 256 }),
    whenAbsent: "4 for each core",
    summary: "Number of matrix cells (one lock in one failure case) to run in parallel",
  }),
  shard: option({
    group: course,
    type: shardParser,
    examples: ["2/5"],
    summary: "Split the run into n shards, and run one. Combine the results with harness merge",
  }),
  resume: option({
    group: course,
    type: stringParser("DIR"),
    examples: ["harness-results/latest"],
    summary: "Run the missing cells of an interrupted matrix",
  }),
  failOn: listOption({
    group: course,
    type: oneOf("broke", "hung", "unknown"),
    summary: "Also fail if a cell has this verdict, unless its lock is broken on purpose",
  }),
} as const;
