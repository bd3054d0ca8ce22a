import { durationParser, flag, integerParser, option, shardParser } from "../../core/config/option.ts";

const group = "Virtual time and searches";

export const virtualOptions = {
  virtual: flag({
    group,
    summary: "Run a Node program in virtual time, and inject faults at each of its commands. Needs no Redis",
  }),
  time: option({
    group,
    type: durationParser(),
    whenAbsent: "10 s, or until each fault has hit each kind of command",
    summary: "Time for the search: CPU time across all cores with --virtual, otherwise wall time",
  }),
  schedules: option({
    group,
    type: integerParser({ max: 100_000_000 }),
    whenAbsent: "as many as fit into --time",
    summary: "Number of schedules. With the same seed, the findings are the same on any machine",
  }),
  cores: option({
    alias: "threads",
    group,
    type: integerParser({ max: 256 }),
    whenAbsent: "all",
    summary: "Number of processes that run schedules",
  }),
  shard: option({
    group,
    type: shardParser,
    examples: ["2/5"],
    summary: "Split the search into n shards, and run one. Combine the results with harness merge",
  }),
} as const;
