import { z } from "zod";
import type { AgentWork } from "../agents/agent.ts";
import { signatureSchema } from "../agents/messages.ts";
import { statusSchema } from "../results/common-schema.ts";
import { convergeCrdtSchema } from "../results/converge-schema.ts";
import { warningSchema } from "../verdict/warnings.ts";
import type { ConvergeRun } from "./crdt-run.ts";
import { type CrdtRef, convergePlanSchema } from "./plan.ts";
import { counterexampleText } from "./replay-file.ts";
import type { ConvergeOptions } from "./run-converge.ts";

/** The work order sent to a remote agent: one shard of a distributed search. */
export const shardOrderSchema = z.object({
  schema: z.literal("harness.shard/1"),
  /** The result id of the distributed search that this shard belongs to. */
  campaign: z.string(),
  /** The full run plan, including the shard to run. Its file paths refer to the machine that started the search. */
  plan: convergePlanSchema.required({ shard: true }),
  /** The SHA-256 of each user's module, by its name on the command line. */
  modules: z.record(z.string(), z.string()),
});

export type ShardOrder = z.infer<typeof shardOrderSchema>;

const fileName = z.string().regex(/^counterexamples\/[\w.-]+$/, "is not a valid counterexample file name");

export const shardAnswerSchema = z.object({
  schema: z.literal("harness.shard-answer/1"),
  ...signatureSchema.shape,
  run: z.object({
    mode: z.enum(["fuzz", "zoo", "exhaustive"]),
    seed: z.int(),
    threads: z.int(),
    status: statusSchema,
    statusReason: z.string(),
    crdts: z.array(convergeCrdtSchema),
    warnings: z.array(warningSchema),
    durationMs: z.number(),
    files: z.record(fileName, z.string()),
  }),
});

export type ShardAnswer = z.infer<typeof shardAnswerSchema>;

interface Machine {
  threads: number;
  run(options: ConvergeOptions): Promise<ConvergeRun>;
  /**
   * Resolves a CRDT that a work order names to a module on this machine.
   * @param sha256 the expected hash, if it is a user's module
   * @throws HarnessError if the module is missing or has another hash
   */
  find(ref: CrdtRef, sha256: string | undefined): CrdtRef;
}

/**
 * Parses a work order for one shard of a search, and returns the job that runs it.
 * @throws ZodError if the order is invalid
 */
export function readConvergeOrder(data: unknown, { threads, run, find }: Machine): AgentWork {
  const { campaign, plan, modules } = shardOrderSchema.parse(data);
  const { seed, regions, ops, schedules, timeMs, oracles, shard, stepDeadlineMs } = plan;
  return {
    campaign,
    shard,
    async run(signal, onProgress): Promise<Pick<ShardAnswer, "schema" | "run">> {
      const crdts = plan.crdts.map((crdt) => find(crdt, modules[crdt.argument ?? crdt.name]));
      const found = await run({
        crdts,
        seed,
        shard,
        threads,
        signal,
        regions,
        ops,
        schedules,
        timeMs,
        oracles,
        stepDeadlineMs,
        onProgress,
      });
      const files = Object.entries(found.files).map(([path, file]) => [path, counterexampleText(file)]);
      return { schema: "harness.shard-answer/1", run: { ...found, files: Object.fromEntries(files) } };
    },
  };
}
