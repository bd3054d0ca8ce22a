import { z } from "zod";
import { signatureSchema } from "../../agents/messages.ts";
import { COMMAND_FAULTS } from "../../contracts/command-fault.ts";
import { shardSchema } from "../../results/shards.ts";
import { simulationResultSchema } from "../../results/simulation-schema.ts";
import { findingKeySchema } from "../../verdict/finding-key.ts";

export const ORDER_SCHEMA = "harness.simulation-shard/1";

/** The order for an agent: one shard of the search of each simulation. It names files, and carries no code. */
export const simulationOrderSchema = z.object({
  schema: z.literal(ORDER_SCHEMA),
  /** Id of the result of the whole. */
  campaign: z.string(),
  shard: shardSchema,
  /** Paths from the working folder, with the hash of the file. A shipped simulation has none. */
  simulations: z.array(z.object({ name: z.string(), sha256: z.string().optional() })).min(1),
  /** True: the result lists its simulations, also if there is only one. */
  isSuite: z.boolean(),
  search: z.object({
    seed: z.int(),
    timeMs: z.number().positive(),
    isTimeGiven: z.boolean(),
    schedules: z.int().positive().optional(),
    faults: z.array(z.enum(COMMAND_FAULTS)).readonly().optional(),
  }),
  /** The known findings of the machine that gives the order. The agent's own file does not count. */
  accepted: z.array(findingKeySchema.extend({ command: z.literal("explore"), subject: z.string() })).readonly(),
});

export const simulationAnswerSchema = z.object({
  schema: z.literal("harness.simulation-shard-answer/1"),
  ...signatureSchema.shape,
  result: simulationResultSchema,
  /** The texts of the files of its counterexamples, by their paths in the run's folder. */
  files: z.record(z.string(), z.string()),
});

export type SimulationOrder = z.infer<typeof simulationOrderSchema>;
export type SimulationAnswer = z.infer<typeof simulationAnswerSchema>;
