import { randomUUID } from "node:crypto";
import { Redis } from "ioredis";

const redis = new Redis();
const DELETE_IF_MINE = 'if redis.call("GET", KEYS[1]) == ARGV[1] then return redis.call("DEL", KEYS[1]) end';

export async function withLock(name: string, ttlMs: number, work: () => Promise<void>): Promise<void> {
  const token = randomUUID();
  if ((await redis.set(name, token, "PX", ttlMs, "NX")) !== "OK") return;
  try {
    await work();
  } finally {
    await redis.eval(DELETE_IF_MINE, 1, name, token);
  }
}
