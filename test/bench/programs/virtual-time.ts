// Runs one workload on just the virtual-time engine and the Redis model, and prints the CPU time per unit of work in
// ms. Usage: virtual-time.mjs jobs|schedules|bullmq COUNT [COUNT_BEFORE]
import { deepStrictEqual, strictEqual } from "node:assert";
import { randomUUID } from "node:crypto";
import { randomStream } from "../../../harness/core/random-stream.ts";
import { VirtualNetwork } from "../../../harness/simulation/net/network.ts";
import { prepareThread } from "../../../harness/simulation/node/replace-globals.ts";
import { SimulatedServer } from "../../../harness/simulation/servers/servers.ts";
import { setSimulation } from "../../../harness/simulation/time/current-simulation.ts";
import { VirtualTime } from "../../../harness/simulation/time/virtual-time.ts";

await prepareThread();
const { Redis } = await import("ioredis");

const PORT = 6379;
const HOUR_MS = 3_600_000;
const RELEASE = 'if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) else return 0 end';
const random = randomStream(1, "simulation").float;

async function inNewSimulation(work: () => Promise<unknown>): Promise<void> {
  const time = new VirtualTime();
  const network = new VirtualNetwork(time, random);
  setSimulation({ time, network, random });
  new SimulatedServer("node:1", time, network, { port: PORT, remembers: false });
  let isOver = false;
  time.at(0, async () => {
    await work();
    isOver = true;
  });
  await time.run(() => isOver);
  strictEqual(isOver, true);
}

async function runClient(key: string, jobs: number): Promise<void> {
  const client = new Redis(PORT);
  for (let job = 0; job < jobs; job += 1) {
    const token = randomUUID();
    await client.set(key, token, "PX", 1_000, "NX");
    strictEqual(await client.eval(RELEASE, 1, key, token), 1);
  }
  await client.quit();
}

const workloads: Record<string, (count: number) => Promise<void>> = {
  jobs: (count) => inNewSimulation(() => runClient("a", count)),
  async schedules(count) {
    for (let schedule = 0; schedule < count; schedule += 1)
      await inNewSimulation(() => Promise.all(["a", "b", "c"].map((key) => runClient(key, 2))));
  },
  async bullmq(hours) {
    const { Queue, Worker } = await import("bullmq");
    const ranAtHours: Record<string, number[]> = { delayed: [], repeated: [] };
    const hourNow = () => Number((performance.now() / HOUR_MS).toFixed(2));
    await inNewSimulation(async () => {
      const connection = { port: PORT };
      const queue = new Queue("jobs", { connection });
      new Worker("jobs", async ({ name }) => ranAtHours[name]?.push(hourNow()), { connection });
      await queue.add("delayed", {}, { delay: 24 * HOUR_MS });
      await queue.upsertJobScheduler("repeated", { every: HOUR_MS });
      await new Promise((resolve) => setTimeout(resolve, hours * HOUR_MS - 1_000));
    });
    deepStrictEqual(ranAtHours, { delayed: [24], repeated: Array.from({ length: hours }, (_, hour) => hour) });
  },
};

const [name = "", count, warmUp] = process.argv.slice(2);
if (warmUp) await workloads[name]!(Number(warmUp));
const before = process.cpuUsage();
await workloads[name]!(Number(count));
const { user, system } = process.cpuUsage(before);
process.stdout.write(`${(user + system) / 1e3 / Number(count)}\n`);
