// ioredis-lock 4.0.0 and redislock 1.3.0: a lock whose release fails stays in the library's table of acquired locks,
// even after its key has expired.
import { setTimeout as sleep } from "node:timers/promises";
import { Redis } from "ioredis";
import ioredisLock from "ioredis-lock";
import redis3 from "redis3";
import redislock from "redislock";

const port = Number(process.argv[2]);
const admin = new Redis(port);
const [client, callbackClient] = [new Redis(port), redis3.createClient({ port })];

async function countKeptLocks(library, connection) {
  const locks = Array.from({ length: 100 }, () => library.createLock(connection, { timeout: 1_000 }));
  for (const [index, lock] of locks.entries()) await lock.acquire(`order:${index}`);
  await admin.config("SET", "min-replicas-to-write", "1");
  for (const lock of locks) await lock.release().catch(() => {});
  await admin.config("SET", "min-replicas-to-write", "0");
  await sleep(1_500);
  return { keys: (await admin.keys("order:*")).length, kept: library.getAcquiredLocks().length };
}

const results = [await countKeptLocks(ioredisLock, client), await countKeptLocks(redislock, callbackClient)];
console.log(JSON.stringify(results));
callbackClient.end(true);
for (const connection of [admin, client]) connection.disconnect();
