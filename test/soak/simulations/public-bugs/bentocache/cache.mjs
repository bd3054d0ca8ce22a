import { BentoCache, bentostore } from "bentocache";
import { memoryDriver } from "bentocache/drivers/memory";
import { redisBusDriver, redisDriver } from "bentocache/drivers/redis";

const connection = { host: process.env.REDIS_HOST, port: Number(process.env.REDIS_PORT) };
const store = bentostore()
  .useL1Layer(memoryDriver({}))
  .useL2Layer(redisDriver({ connection }))
  .useBus(redisBusDriver({ connection }));
const cache = new BentoCache({ default: "prices", ttl: "1h", stores: { prices: store } });

process.on("message", async ({ set }) => {
  if (set) await cache.set({ key: "price", value: set });
  else process.send(await cache.get({ key: "price" }));
});
