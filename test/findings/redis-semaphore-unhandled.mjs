// redis-semaphore 6.0.0: a failed renewal crashes the process, even if an onLockLost callback is set.
// The renewal timer calls an async function and does not handle its rejection.
import { Redis } from "ioredis";
import { Mutex } from "redis-semaphore";

const redis = new Redis(Number(process.argv[2]));
const onLockLost = () => console.log(JSON.stringify({ told: true }));
const mutex = new Mutex(redis, "order-1", { lockTimeout: 1_000, refreshInterval: 50, onLockLost });
await mutex.acquire();
redis.disconnect(); // As a connection that was lost and given up.
setTimeout(() => console.log(JSON.stringify({ alive: true })), 1_000);
