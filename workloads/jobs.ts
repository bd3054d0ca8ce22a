import { createHash } from "node:crypto";
import type { Job } from "../harness/contracts/job.ts";
import type { RegistryEntry } from "../harness/contracts/module-ref.ts";

const jobs = {
  webhook: {
    summary: "Simulates work, then calls a webhook once",
    async perform({ durationMs, signal, work, witness }) {
      await work(durationMs, { signal });
      await witness.record("webhook");
    },
  },

  email: {
    summary: "Simulates work, then sends a welcome e-mail",
    async perform({ durationMs, signal, work, witness }) {
      await work(durationMs, { signal });
      await witness.record("welcome e-mail");
    },
  },

  /** This job does not check whether another job wrote in between. Jobs share a key with `--keys N`. */
  "read-modify-write": {
    summary:
      "Reads a per-key counter, simulates work, and writes the counter back, so concurrent jobs can lose an update",
    async perform({ key, durationMs, signal, work, witness }) {
      const { value } = await witness.read(key);
      await work(durationMs, { signal });
      await witness.write(key, value + 1);
    },
  },

  /** A job like this needs no lock. */
  upsert: {
    summary: "Simulates work, then writes a row idempotently: running the job twice gives the same row",
    idempotent: true,
    async perform({ job, durationMs, signal, work, witness }) {
      await work(durationMs, { signal });
      await witness.write(`row ${job}`, createHash("sha256").update(job).digest().readUInt32BE());
    },
  },

  /**
   * The effect log refuses the number once a later holder has written. The job has failed then, and is tried again. The
   * control has no lock, and writes without a fencing token.
   */
  invoice: {
    summary:
      "Writes the next invoice number of its account with a fencing token, so that writes from former lock holders are rejected",
    needsFencing: true,
    async perform({ key, fencingToken, durationMs, signal, work, witness }) {
      const account = `account ${key}`;
      const { value } = await witness.read(account);
      await work(durationMs, { signal });
      if (fencingToken === undefined) {
        await witness.write(account, value + 1);
        return;
      }
      const { accepted } = await witness.writeFenced(account, value + 1, fencingToken);
      if (!accepted)
        throw new Error(`fencing token ${fencingToken} is stale: a later holder has written to ${account}`);
    },
  },

  "fails-once": {
    summary: "Throws an error at the end of its first delivery, and calls a webhook on redelivery",
    async perform({ job, attempt, durationMs, signal, work, witness }) {
      await work(durationMs, { signal });
      if (attempt === 1) throw new Error(`${job} fails the first time`);
      await witness.record("webhook");
    },
  },
} satisfies Record<string, Job & { summary: string }>;

export default jobs;

/** Every job that ships. */
export const jobRegistry: readonly RegistryEntry[] = Object.entries(jobs).map(([name, { summary }]) => ({
  name,
  summary,
  module: `jobs#${name}`,
}));
