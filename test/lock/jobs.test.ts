import { describe, expect, test } from "vitest";
import type { Job } from "../../harness/contracts/job.ts";
import jobs, { jobRegistry } from "../../workloads/jobs.ts";
import { jobExecution, MemoryWitness } from "../fixtures/workloads/job-execution.ts";

describe.each(jobRegistry)("the built-in job $name", ({ name }) => {
  const job: Job = jobs[name as keyof typeof jobs];

  test("records exactly one side effect, after its work", async () => {
    const witness = new MemoryWitness();
    const atWork: number[] = [];
    const work = async () => {
      atWork.push(witness.effects.length);
    };
    await job.perform(jobExecution(witness, { work, fencingToken: 1 }));
    expect(atWork).toEqual([0]);
    expect(witness.effects).toHaveLength(1);
  });

  test("records no side effect if its lock was lost", async () => {
    const witness = new MemoryWitness();
    const lost = AbortSignal.abort(new Error("the lock was lost"));
    await expect(job.perform(jobExecution(witness, { signal: lost, fencingToken: 1 }))).rejects.toThrow("was lost");
    expect(witness.effects).toEqual([]);
  });
});

const { invoice, upsert, "read-modify-write": readModifyWrite } = jobs;

/** Runs two jobs concurrently, so that both start before either finishes. */
async function together(job: Job, witness: MemoryWitness, tokens: [number, number] = [1, 2]) {
  let go = () => {};
  const started = new Promise<void>((resolve) => {
    go = resolve;
  });
  const work = () => started;
  const [a, b] = tokens.map((fencingToken, index) =>
    job.perform(jobExecution(witness, { job: `j${index + 1}`, work, fencingToken })),
  );
  await Promise.resolve();
  go();
  await Promise.all([a, b]);
}

test("the read-modify-write job counts correctly in sequence, and loses an update when run concurrently", async () => {
  const apart = new MemoryWitness();
  await readModifyWrite.perform(jobExecution(apart, { job: "j1" }));
  await readModifyWrite.perform(jobExecution(apart, { job: "j2" }));
  expect(apart.values.get("k1")).toBe(2);
  const overlapping = new MemoryWitness();
  await together(readModifyWrite, overlapping);
  expect(overlapping.values.get("k1")).toBe(1);
  expect(overlapping.versions.get("k1")).toBe(2);
});

test("the upsert job is idempotent, and different jobs write different values", async () => {
  const witness = new MemoryWitness();
  await upsert.perform(jobExecution(witness, { job: "j1", execution: "j1/1@1.1" }));
  const once = new Map(witness.values);
  await upsert.perform(jobExecution(witness, { job: "j1", execution: "j1/2@2.1" }));
  expect(witness.values).toEqual(once);
  await upsert.perform(jobExecution(witness, { job: "j2" }));
  expect(new Set(witness.values.values()).size).toBe(2);
  expect(upsert.idempotent).toBe(true);
});

test("the invoice job fails on a stale fencing token, and still writes if it has no token", async () => {
  const witness = new MemoryWitness();
  await expect(together(invoice, witness, [2, 1])).rejects.toThrow("fencing token 1 is stale");
  expect(witness.versions.get("account k1")).toBe(1);
  await invoice.perform(jobExecution(witness));
  expect(witness.versions.get("account k1")).toBe(2);
  expect(invoice.needsFencing).toBe(true);
});
