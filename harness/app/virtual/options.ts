import { duration, flag, option, shard, whole } from "../../core/config/option.ts";

const group = "Virtual time and searches";

export const virtualOptions = {
  virtual: flag({
    group,
    summary: "Run a Node program in virtual time, and inject faults at each of its commands. Needs no Redis",
  }),
  time: option({
    group,
    type: duration(),
    whenAbsent: "10 s, or until each kind of command has had each fault",
    summary: "Total CPU time for the search, across all cores",
  }),
  schedules: option({
    group,
    type: whole({ max: 100_000_000 }),
    whenAbsent: "as many as fit into --time",
    summary: "Number of schedules. With the same seed, the findings are the same on any machine",
  }),
  cores: option({
    group,
    type: whole({ max: 256 }),
    whenAbsent: "all",
    summary: "Number of processes that run schedules",
  }),
  shard: option({
    group,
    type: shard,
    examples: ["2/5"],
    summary: "Run one of n equal parts of the search. Use harness merge to join the results",
  }),
} as const;
