// The algorithm of set-nx, as a user would write it for `--call`.
import { randomUUID } from "node:crypto";
import { Redis } from "ioredis";

const lua = `if redis.call("get", KEYS[1]) == ARGV[1] then return redis.call("del", KEYS[1]) else return 0 end`;
const redis = new Redis(process.env.REDIS_URL, { scripts: { releaseIfOwner: { lua, numberOfKeys: 1 } } });

export async function acquire(name, ttlMs) {
  const token = randomUUID();
  return (await redis.set(name, token, "PX", ttlMs, "NX")) === "OK" ? token : null;
}

export const release = (name, token) => redis.releaseIfOwner(name, token);
