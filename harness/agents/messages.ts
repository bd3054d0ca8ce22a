import { z } from "zod";

/** What an agent adds to each of its answers. */
export const signatureSchema = z.object({
  agent: z.object({ name: z.string(), cpu: z.string(), cores: z.int() }),
  startedAt: z.iso.datetime(),
});

export type Signature = z.infer<typeof signatureSchema>;

/** The progress that an agent reports while it runs a shard. */
export const shardProgressSchema = z.object({
  agent: z.string(),
  schedules: z.number(),
  schedulesPerSecond: z.number(),
  failed: z.number(),
});

export type ShardProgress = Omit<z.infer<typeof shardProgressSchema>, "agent">;
