// Does the same work as the harness, without its instrumentation. A producer adds jobs to a stream at random times.
// Workers take a job, acquire a lock as set-nx does, check that they still own the delivery, write the job's effect to
// a second server, acknowledge the job and release the lock.
// Each worker prints its median acquire latency in ns. As in the harness, this includes generating the token.
// By default, a worker acquires the lock as soon as it has a job, and then requests the next job. With `asks-first`, it
// requests the next job first, as the harness's workers do, so that this read does not delay the acquire.
// Arguments: `producer` PORT JOBS_PER_SECOND SECONDS WORKERS, or `worker` PORT EFFECTS_PORT NAME HOLD_MS [asks-first].
import { randomBytes } from "node:crypto";
import { Redis } from "ioredis";

const [role, port, ...rest] = process.argv.slice(2);
const release = `if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) else return 0 end`;
const acknowledge = `redis.call("XACK", KEYS[1], ARGV[1], ARGV[2])
return redis.call("XDEL", KEYS[1], ARGV[2])`;
const scripts = {
  releaseIfOwner: { lua: release, numberOfKeys: 1 },
  acknowledge: { lua: acknowledge, numberOfKeys: 1 },
};
const connect = (to = port) => new Redis({ port: to, host: "127.0.0.1", scripts });
const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

if (role === "producer") await produce(...rest.map(Number));
else await work(rest[0], rest[1], Number(rest[2]), rest[3] === "asks-first");

async function produce(perSecond, seconds, workers) {
  const client = connect();
  await client.xgroup("CREATE", "jobs", "workers", "0", "MKSTREAM");
  console.log("ready");
  while (Number(await client.get("ready")) < workers) await sleep(50);
  const end = performance.now() + seconds * 1000;
  for (let job = 0; performance.now() < end; job += 1) {
    await sleep((-Math.log(1 - Math.random()) * 1000) / perSecond);
    void client.xadd("jobs", "*", "job", `j${job}`);
  }
  await client.set("done", 1);
  client.disconnect();
}

async function work(effectsPort, name, holdMs, asksFirst) {
  const [reader, queue, client, effects] = [connect(), connect(), connect(), connect(effectsPort)];
  await Promise.all([reader, queue, client, effects].map((each) => each.ping()));
  const latenciesNs = [];

  async function hold(id, job) {
    if (asksFirst) await undefined;
    const before = process.hrtime.bigint();
    const token = randomBytes(16).toString("hex");
    await client.set(`bare:${job}`, token, "PX", 15_000, "NX");
    latenciesNs.push(Number(process.hrtime.bigint() - before));
    const [entry] = await queue.xpending("jobs", "workers", id, id, 1);
    if (entry?.[1] !== name) throw new Error(`${id} is another's`);
    await sleep(holdMs);
    await effects.xadd("effects", "*", "job", job, "worker", name);
    await queue.acknowledge("jobs", "workers", id);
    await client.releaseIfOwner(`bare:${job}`, token);
  }

  const holds = [];
  await reader.incr("ready");
  for (;;) {
    const read = ["GROUP", "workers", name, "COUNT", 10, "BLOCK", 200, "STREAMS", "jobs", ">"];
    const replies = await reader.xreadgroup(...read);
    if (!replies && (await reader.exists("done"))) break;
    for (const [id, fields] of replies?.[0]?.[1] ?? []) holds.push(hold(id, fields[1]));
  }
  await Promise.all(holds);
  latenciesNs.sort((a, b) => a - b);
  if (latenciesNs.length > 0) console.log(latenciesNs[latenciesNs.length >> 1]);
  for (const each of [reader, queue, client, effects]) each.disconnect();
}
