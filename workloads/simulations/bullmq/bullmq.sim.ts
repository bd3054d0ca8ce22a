import assert from "node:assert/strict";
import { Queue } from "bullmq";
import { defineSimulation } from "holdfast";

const simulation = (VERSION: string) =>
  defineSimulation(async (sim) => {
    const sent: string[] = [];
    let requests = 0;
    sim.service("mail.example", ({ url, headers }) => {
      // The mail provider's stub fails its first request, so that BullMQ retries that job.
      if (++requests === 1) return new Response(null, { status: 503 });
      const id = url.split("/").at(-1)!;
      if (!headers.has("idempotency-key") || !sent.includes(id)) sent.push(id);
      return new Response(null, { status: 202 });
    });
    sim.always("no mail is sent twice", () =>
      assert.ok(new Set(sent).size === sent.length, `${sent.at(-1)} was sent twice`),
    );

    const queue = new Queue("mail", { connection: { url: sim.redis.url } });
    const retries = { attempts: 10, backoff: { type: "fixed", delay: 500 } };
    await queue.add("welcome", {}, { jobId: "welcome", ...retries });
    await queue.upsertJobScheduler("digest", { every: 10_000 }, { opts: retries });
    sim.spawn("./worker.ts", { count: 2, env: { VERSION } });

    await sim.run("8s");
    await sim.settle("20s");
    assert.ok(sent.includes("welcome"), "the welcome mail was never sent");
    // Check that the digest job is still scheduled. Counting digests would not work: a worker with a fast clock may
    // send them early.
    const { next = 0 } = (await queue.getJobScheduler("digest")) ?? {};
    assert.ok(next > Date.now() - 1_000, "the scheduler has stopped");
  });

export default simulation("correct");
export const broken = simulation("broken");
