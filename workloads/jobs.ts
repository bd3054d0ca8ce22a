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

  /** An unguarded read-modify-write, which relies on the lock alone. Jobs contend for a key only with `--keys N`. */
  "read-modify-write": {
    summary:
      "Reads a per-key counter, simulates work, and writes the counter back, so concurrent jobs can lose an update",
    async perform({ key, durationMs, signal, work, witness }) {
      const { value } = await witness.read(key);
      await work(durationMs, { signal });
      await witness.write(key, value + 1);
    },
  },

  /** An idempotent job, which is correct even without a lock. */
  upsert: {
    summary: "Simulates work, then writes a row idempotently: running the job twice gives the same row",
    idempotent: true,
    async perform({ job, durationMs, signal, work, witness }) {
      await work(durationMs, { signal });
      await witness.write(`row ${job}`, createHash("sha256").update(job).digest().readUInt32BE());
    },
  },

  /**
   * A job that writes with a fencing token. The write is rejected if a later lock holder has already written, and the
   * job is then retried. The control run has no lock, and so writes without a token.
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

/** The registry of built-in jobs. */
export const jobRegistry: readonly RegistryEntry[] = Object.entries(jobs).map(([name, { summary }]) => ({
  name,
  summary,
  module: `jobs#${name}`,
}));
