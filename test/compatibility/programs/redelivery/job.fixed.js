import { Redis } from "ioredis";

const redis = new Redis(process.env.REDIS_URL);
for (;;) {
  const [, id] = await redis.blpop("jobs", 0);
  // SADD returns 1 to only one of the workers.
  const isNew = await redis.sadd("seen", id);
  if (isNew) await redis.incr("total");
}
