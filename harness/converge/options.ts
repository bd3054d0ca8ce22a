import { availableParallelism } from "node:os";
import { agentOptions } from "../agents/options.ts";
import {
  durationParser,
  flag,
  integerParser,
  listOption,
  type OptionValueParser,
  oneOf,
  option,
  seedParser,
  shardParser,
  stringParser,
} from "../core/config/option.ts";
import { formatDurationMs, UnitError } from "../core/config/units.ts";
import { messageOf } from "../core/errors.ts";
import { parseWrittenJson } from "../core/text-file.ts";
import { MAX_DEFAULT_SEARCH_MS, MIN_SCHEDULES } from "../search/minimum-depth.ts";
import { assertionParser } from "./assertions.ts";
import { findRegionNameError } from "./region-names.ts";

/** The allowed ranges of the numeric options of `harness converge`. */
export const convergeBounds = {
  regions: { min: 2, max: 9 },
  ops: { min: 1, max: 1_000 },
  threads: { min: 0, max: 256 },
  depth: { min: 1, max: 64 },
} as const;

/** The default option values of `harness converge`. */
export const convergeDefaults = {
  ops: 60,
  threads: availableParallelism(),
  timeMs: 10_000,
  stepDeadlineMs: 5_000,
  depth: 4,
  exhaustiveRegions: 3,
  zooSchedules: 100_000,
} as const;

const tested = "Under test";
const campaign = "Campaign";
const search = "Exhaustive search";

/** Parses `--crdt-args`, which must be a JSON object. */
const crdtArguments: OptionValueParser<Readonly<Record<string, unknown>>> = {
  argument: "JSON",
  parse(written) {
    let value: unknown;
    let problem = "";
    try {
      value = parseWrittenJson(written);
    } catch (error) {
      problem = `: ${messageOf(error)}`;
    }
    if (typeof value === "object" && value !== null && !Array.isArray(value)) return value as Record<string, unknown>;
    throw new UnitError(`${written} is not a JSON object${problem}; use a value such as '{"maxDriftMs":300000}'.`);
  },
};

/** Parses `--regions`: either a count, or comma-separated region names. */
const regions: OptionValueParser<number | { names: string[] }> = {
  argument: "N|NAMES",
  parse(written) {
    if (!/^\s*\p{L}|,.*\p{L}/u.test(written)) return integerParser(convergeBounds.regions).parse(written);
    const names = written.split(",").map((name) => name.trim());
    const { min, max } = convergeBounds.regions;
    if (names.length < min || names.length > max)
      throw new UnitError(`give a number, or ${min} to ${max} names such as cairo,frankfurt.`);
    const flaw = findRegionNameError(names);
    if (flaw !== undefined) throw new UnitError(flaw);
    return { names };
  },
};

/** Options of `harness converge`. */
export const convergeOptions = {
  crdt: listOption({
    group: tested,
    type: stringParser("NAME|FILE"),
    split: false,
    default: ["document"],
    examples: ["document", "yjs", "./my-crdt.ts"],
    summary:
      "The replicated data type to test: a name, a specific library version (yjs@13.5.0), or a module of your own",
  }),
  crdtArgs: option({
    group: tested,
    type: crdtArguments,
    examples: [`'{"maxDriftMs":300000}'`],
    summary: "Options for the data types, as a JSON object",
  }),
  regions: option({
    group: tested,
    type: regions,
    examples: ["3", "cairo,frankfurt"],
    whenAbsent: `2 to 5, different in each schedule; ${convergeDefaults.exhaustiveRegions} with --exhaustive`,
    summary: `Number of replicas, up to ${convergeBounds.regions.max}, or their names`,
  }),
  zoo: flag({
    group: tested,
    summary: "Test Holdfast's own checks (oracles) with deliberately broken data types",
  }),
  oracles: option({
    group: tested,
    type: oneOf("tiers", "all"),
    default: "tiers",
    summary:
      "How often the checks (oracles) run. tiers: slow ones only in some schedules. all: every one after every step",
  }),

  ops: option({
    group: campaign,
    type: integerParser(convergeBounds.ops),
    default: String(convergeDefaults.ops),
    summary: "Average number of events in a schedule",
  }),
  assert: listOption({
    group: campaign,
    type: assertionParser,
    split: false,
    examples: ["'state.bytes<10kB'", "'merge.growth<8'"],
    summary: "Fail unless a cost of the replicas stays within this limit",
  }),
  copies: flag({
    group: campaign,
    summary:
      "Also load a saved state under a new id while the original keeps running, as when a document is copied to another device",
  }),
  overlap: flag({
    group: campaign,
    summary:
      "Let a replica receive a message while another of its asynchronous calls is still under way. Not needed with defineReplicas",
  }),
  schedules: option({
    group: campaign,
    type: integerParser(),
    whenAbsent: "as many as fit into --time",
    summary: "Number of schedules to run for each data type",
  }),
  time: option({
    group: campaign,
    type: durationParser(),
    whenAbsent: `${formatDurationMs(convergeDefaults.timeMs)}, up to ${formatDurationMs(MAX_DEFAULT_SEARCH_MS)} to reach ${MIN_SCHEDULES.replicas} schedules, and longer on a busy machine, unless --schedules is given`,
    summary: "Time to spend on testing each data type",
  }),
  threads: option({
    alias: "cores",
    group: campaign,
    type: integerParser(convergeBounds.threads),
    whenAbsent: "one for each core",
    summary: "Number of threads. For debugging, 0 runs everything in the main thread without time limits",
  }),
  seed: option({ group: campaign, type: seedParser, whenAbsent: "random", summary: "Seed for all random choices" }),
  index: option({
    group: campaign,
    type: integerParser({ min: 0 }),
    summary: "Run only the schedule with this number",
  }),
  shard: option({
    group: campaign,
    type: shardParser,
    examples: ["2/5"],
    summary: "Split the run into n shards, and run one. Combine the results with harness merge",
  }),
  journal: option({
    group: campaign,
    type: stringParser("FILE"),
    summary: "Write each step to this file before it runs, to find a step that crashes the whole process",
  }),

  stepDeadline: option({
    group: campaign,
    type: durationParser(),
    whenAbsent: formatDurationMs(convergeDefaults.stepDeadlineMs),
    summary: "Timeout for each step of a schedule. A slower step fails the test",
  }),
  emitTest: option({
    group: campaign,
    type: stringParser("FILE"),
    examples: ["test/my-crdt.converge.test.ts"],
    summary: "Write the first counterexample for each failed check and field as a test for vitest, jest or node:test",
  }),

  ...agentOptions,

  exhaustive: flag({
    group: search,
    summary: "Run every possible schedule up to --depth events, instead of random ones",
  }),
  depth: option({
    group: search,
    type: integerParser(convergeBounds.depth),
    whenAbsent: String(convergeDefaults.depth),
    summary: "Number of events in the longest schedules",
  }),
  alphabet: option({
    group: search,
    type: oneOf("standard", "full"),
    whenAbsent: "standard",
    summary: "Which events the schedules use",
  }),
  symmetry: flag({
    group: search,
    default: "true",
    summary: "Also run schedules that are identical except that regions swap roles",
  }),
} as const;
