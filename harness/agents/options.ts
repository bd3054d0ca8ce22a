import { agentsUrl, option, whole, word } from "../core/config/option.ts";

export const DEFAULT_SHARDS = 16;

const group = "Agents on other machines";

/** Options of the commands that agents can work for. */
export const agentOptions = {
  agents: option({
    group,
    type: agentsUrl,
    examples: ["redis://queue.example:6379/3"],
    summary: "Let agents on other machines run the schedules. This is the Redis of their queue (see harness agent)",
  }),
  shards: option({
    group,
    type: whole({ max: 10_000 }),
    whenAbsent: String(DEFAULT_SHARDS),
    summary: "Number of parts for the agents",
  }),
  agentQueue: option({
    group,
    type: word,
    default: "shards",
    summary: "Name of the queue, if several teams use one Redis",
  }),
} as const;
