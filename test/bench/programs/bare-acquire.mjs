// Acquires and releases uncontended locks at a fixed rate, and prints each acquire's latency in ns.
// Arguments: PORT START_MS PER_SECOND SECONDS. It warms up until shortly before START_MS.
import { randomUUID } from "node:crypto";
import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";

const [port, startMs, perSecond, seconds] = process.argv.slice(2).map(Number);
const lua = 'if redis.call("GET", KEYS[1]) == ARGV[1] then return redis.call("DEL", KEYS[1]) end';
const redis = new Redis({ port, host: "127.0.0.1", scripts: { unlock: { lua, numberOfKeys: 1 } } });
let keys = 0;

async function cycle() {
  const key = `bare:${process.pid}:${keys++}`;
  const calledNs = process.hrtime.bigint();
  const token = randomUUID();
  await redis.set(key, token, "PX", 15_000, "NX");
  const tookNs = Number(process.hrtime.bigint() - calledNs);
  await redis.unlock(key, token);
  return tookNs;
}

while (Date.now() < startMs - 500) await cycle();
const latenciesNs = [];
for (let call = 0; call < perSecond * seconds; call += 1) {
  await sleep(Math.max(0, startMs + (1_000 * call) / perSecond - Date.now()));
  latenciesNs.push(await cycle());
}
console.log(JSON.stringify(latenciesNs));
redis.disconnect();
