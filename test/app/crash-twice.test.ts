// @module-tag long
// @module-tag build

import { expect, test } from "vitest";
import { startHarness } from "../support/run-harness.ts";
import { IOREDIS, project } from "../support/simulations/project.ts";

const SEND = 'await fetch("https://post.example/labels", { method: "POST", body: id });';
const FILES = {
  "add.mjs": `${IOREDIS} await redis.lpush("parcels", process.argv[2]); process.exit();`,
  // A new worker requeues what a dead one held, but only once for each job.
  "own.mjs": `${IOREDIS}
    const RECOVER = \`for _, id in ipairs(redis.call("LRANGE", "held", 0, -1)) do
      if redis.call("SADD", "stalled", id) == 1 then redis.call("LPUSH", "parcels", id)
      elseif ARGV[1] == "keeps" then redis.call("LPUSH", "given-up", id) end
    end
    redis.call("DEL", "held")\`;
    await redis.eval(RECOVER, 0, process.argv[2]);
    for (;;) {
      const id = await redis.blmove("parcels", "held", "RIGHT", "LEFT", 0);
      ${SEND}
      await redis.multi().lrem("held", 1, id).srem("stalled", id).exec();
    }`,
  "bull.mjs": `import { Worker } from "bullmq";
    new Worker("parcels", async ({ data: { id } }) => { ${SEND} }, { connection: { url: process.env.REDIS_URL } });`,
};

async function crash(...args) {
  const command = ["app", "--json", "--only-faults", "worker-kill", "--workers", "1", ...args];
  const { exitCode, stdout, stderr } = await startHarness(command, project(FILES, ["bullmq"]));
  const { crashSteps, findings, limits, leftOut, statusReason } = JSON.parse(stdout);
  const twice = crashSteps?.otherCrashes?.find(({ kind }) => kind === "twice");
  return { exitCode, twice, findings, limits: JSON.stringify(limits), why: `${statusReason} ${leftOut} ${stderr}` };
}

test("a queue that deletes a job after its second crash fails", async () => {
  const { exitCode, findings, why } = await crash("--start", "node add.mjs {id}", "--", "node", "own.mjs", "deletes");
  expect([exitCode, findings], why).toMatchObject([1, [{ message: "A job is lost if two crashes interrupt it." }]]);
});

test("a queue that keeps a record of that job passes", async () => {
  const { exitCode, twice, why } = await crash("--start", "node add.mjs {id}", "--", "node", "own.mjs", "keeps");
  expect([exitCode, twice?.outcome], why).toEqual([0, "safe"]);
});

test.for([false, true])("BullMQ passes, and removeOnFail is pointed out if it is %s", async (removeOnFail) => {
  const options = ["--bullmq", "parcels", "--job-options", JSON.stringify({ removeOnFail })];
  const { exitCode, twice, limits, why } = await crash(...options, "--", "node", "bull.mjs");
  expect([exitCode, twice?.outcome, limits.includes("removeOnFail")], why).toEqual([0, "safe", removeOnFail]);
});
