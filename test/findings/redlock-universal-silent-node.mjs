// redlock-universal 0.8.5: one unresponsive node out of three makes every acquire fail, although the other two form a
// majority. Acquire waits up to 5 s for every node. With a shorter TTL, the keys on the other nodes have expired by
// then.
import { createServer } from "node:net";
import { Redis } from "ioredis";
import { createRedlock, IoredisAdapter } from "redlock-universal";

const mute = createServer(() => {}).listen(0, "127.0.0.1");
await new Promise((resolve) => mute.once("listening", resolve));
const [db0, db1] = [0, 1].map((db) => new Redis(Number(process.argv[2]), { db }));
const silent = new Redis(mute.address().port, "127.0.0.1", { enableReadyCheck: false });
silent.on("error", () => {});
const adapters = [db0, db1, silent].map((node) => new IoredisAdapter(node));
const lock = createRedlock({ adapters, key: "order-1", ttl: 500, retryAttempts: 0 });
const outcome = await lock.acquire().then(
  () => "granted",
  ({ name }) => name,
);
console.log(JSON.stringify({ outcome }));
process.exit(0);
