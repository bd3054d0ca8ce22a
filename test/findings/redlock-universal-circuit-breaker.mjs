// redlock-universal 0.8.5: after five acquires fail with a network error, the lock sends no command for a minute,
// even if the server has recovered.
import { Redis } from "ioredis";
import { createLock, IoredisAdapter } from "redlock-universal";

const [admin, redis] = [{}, { commandTimeout: 1_000 }].map((options) => new Redis(Number(process.argv[2]), options));
const lock = createLock({ adapter: new IoredisAdapter(redis), key: "order", ttl: 1_000, retryAttempts: 0 });
const outcome = () =>
  lock.acquire().then(
    () => "granted",
    (error) => error.message.replace(/.*: /, ""),
  );
await admin.ping();
await redis.ping();
await admin.call("CLIENT", "PAUSE", "60000", "WRITE");
const slow = [];
for (let attempt = 0; attempt < 5; attempt++) slow.push(await outcome());
await admin.call("CLIENT", "UNPAUSE");
// Redis runs the paused SET commands when it resumes, so wait until the key that they wrote has expired.
await new Promise((resolve) => setTimeout(resolve, 2_000));
const [ping, free] = [await redis.ping(), (await redis.exists("order")) === 0];
console.log(JSON.stringify({ slow: slow.at(0), ping, free, acquire: await outcome() }));
for (const client of [admin, redis]) client.disconnect();
