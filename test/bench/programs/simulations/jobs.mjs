import { randomUUID } from "node:crypto";
import { Redis } from "ioredis";

const RELEASE = 'if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) else return 0 end';
const key = process.env.HOSTNAME;
const redis = new Redis(6379).on("error", () => {});
for (let job = 0; job < 2; job += 1) {
  const token = randomUUID();
  await redis.set(key, token, "PX", 1_000, "NX");
  await redis.eval(RELEASE, 1, key, token);
}
await redis.quit();
