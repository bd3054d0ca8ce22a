import { Redis } from "ioredis";

const redis = new Redis(process.env.REDIS_URL);
await redis.rpush("jobs", process.argv[2]);
redis.disconnect();
