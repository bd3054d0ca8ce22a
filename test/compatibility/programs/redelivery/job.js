import { Redis } from "ioredis";

const redis = new Redis(process.env.REDIS_URL);
for (;;) {
  const [, id] = await redis.blpop("jobs", 0);
  // Bug: two workers with the same job can both pass this check.
  if (await redis.sismember("seen", id)) continue;
  await redis.sadd("seen", id);
  await redis.incr("total");
}
