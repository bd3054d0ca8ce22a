import { z } from "zod";
import { signatureSchema } from "../../agents/messages.ts";
import { COMMAND_FAULTS } from "../../contracts/search-faults.ts";
import { shardSchema } from "../../results/shards.ts";
import { simulationResultSchema } from "../../results/simulation-schema.ts";
import { findingKeySchema } from "../../verdict/finding-key.ts";

export const SHARD_TASK_SCHEMA_ID = "harness.simulation-shard/1";

/** The message that asks an agent to search one shard of each simulation. It contains file names, never code. */
export const simulationShardTaskSchema = z.object({
  schema: z.literal(SHARD_TASK_SCHEMA_ID),
  /** The id of the run that the shard belongs to. */
  campaign: z.string(),
  shard: shardSchema,
  /** Each simulation's relative path and file hash. Built-in simulations have only a name. */
  simulations: z.array(z.object({ name: z.string(), sha256: z.string().optional() })).min(1),
  /** True if the agent must use the result format for multiple simulations, even if it runs only one. */
  isSuite: z.boolean(),
  search: z.object({
    seed: z.int(),
    timeMs: z.number().positive(),
    isTimeGiven: z.boolean(),
    schedules: z.int().positive().optional(),
    faults: z.array(z.enum(COMMAND_FAULTS)).readonly().optional(),
  }),
  /** The coordinator's known findings. The agent ignores its own known-findings file. */
  accepted: z.array(findingKeySchema.extend({ command: z.literal("explore"), subject: z.string() })).readonly(),
});

export const simulationShardReplySchema = z.object({
  schema: z.literal("harness.simulation-shard-answer/1"),
  ...signatureSchema.shape,
  result: simulationResultSchema,
  /** The contents of the counterexample files, keyed by their paths in the run folder. */
  files: z.record(z.string(), z.string()),
});

export type SimulationShardTask = z.infer<typeof simulationShardTaskSchema>;
export type SimulationShardReply = z.infer<typeof simulationShardReplySchema>;
