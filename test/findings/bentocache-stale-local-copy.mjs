// bentocache 1.6.1: a Redis reply that arrives after its key was invalidated is stored in the local cache for the whole
// TTL.
//   npm install bentocache@1.6.1 ioredis@5; node bentocache-stale-local-copy.mjs PORT_OF_AN_EMPTY_REDIS
import { setTimeout as sleep } from "node:timers/promises";
import { BentoCache, bentostore } from "bentocache";
import { memoryDriver } from "bentocache/drivers/memory";
import { redisBusDriver, redisDriver } from "bentocache/drivers/redis";
import { startReplyProxy } from "./reply-proxy.mjs";

const port = await startReplyProxy(Number(process.argv[2]), (chunk, client) => {
  if (chunk.includes('"old"')) setTimeout(() => client.write(chunk), 2_000);
  else client.write(chunk);
});

function openCache() {
  const connection = { host: "127.0.0.1", port };
  const store = bentostore()
    .useL1Layer(memoryDriver({}))
    .useL2Layer(redisDriver({ connection }))
    .useBus(redisBusDriver({ connection }));
  return new BentoCache({ default: "prices", ttl: "1h", stores: { prices: store } });
}

const [writer, reader] = [openCache(), openCache()];
await Promise.all([writer.get({ key: "other" }), reader.get({ key: "other" })]);
await writer.set({ key: "price", value: "old" });
await sleep(1_000);
const slowRead = reader.get({ key: "price" });
await sleep(500);
await writer.set({ key: "price", value: "new" });
await slowRead;
await sleep(5_000);
console.log(JSON.stringify({ writer: await writer.get({ key: "price" }), reader: await reader.get({ key: "price" }) }));
process.exit();
