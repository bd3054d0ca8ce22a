// @module-tag gate
// @module-tag own-process

import { expect, test } from "vitest";
import { prepareThread } from "../../../harness/simulation/node/replace-globals.ts";
import { currentSimulation } from "../../../harness/simulation/time/current-simulation.ts";

// prepareThread replaces globals. This affects no other test file, because each file runs in its own process.
await prepareThread();
const { SimulatedServer } = await import("../../../harness/simulation/servers/servers.ts");
const { Queue, Worker } = await import("bullmq");

const HOUR_MS = 3_600_000;

test("in virtual time, BullMQ runs a job delayed by 2.5 hours and an hourly job at the right times", async () => {
  const { time, network } = currentSimulation();
  const { port } = new SimulatedServer("node:1", time, network, { port: 6379, remembers: false });
  const done: string[] = [];
  time.at(0, async () => {
    const connection = { port };
    const queue = new Queue("jobs", { connection });
    new Worker("jobs", async ({ name }) => done.push(`${name} ${(time.nowMs / HOUR_MS).toFixed(2)}`), { connection });
    await queue.add("delayed", {}, { delay: 2.5 * HOUR_MS });
    await queue.upsertJobScheduler("repeated", { every: HOUR_MS });
  });
  await time.run(() => time.nowMs > 2.6 * HOUR_MS);
  expect(done).toEqual(["repeated 0.00", "repeated 1.00", "repeated 2.00", "delayed 2.50"]);
});
