import { agentsUrlParser, integerParser, nameParser, option } from "../core/config/option.ts";

export const DEFAULT_SHARDS = 16;

const group = "Agents on other machines";

/** Options of the commands that agents can work for. */
export const agentOptions = {
  agents: option({
    group,
    type: agentsUrlParser,
    examples: ["redis://queue.example:6379/3"],
    summary:
      "Let agents on other machines run the schedules. Takes the URL of the Redis server that has their queue (see harness agent)",
  }),
  shards: option({
    group,
    type: integerParser({ max: 10_000 }),
    whenAbsent: String(DEFAULT_SHARDS),
    summary: "Number of shards to distribute among the agents",
  }),
  agentQueue: option({
    group,
    type: nameParser,
    default: "shards",
    summary: "Name of the agents' work queue. Set it if several teams share one Redis server",
  }),
} as const;
